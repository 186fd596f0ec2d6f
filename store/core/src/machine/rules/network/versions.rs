//! Retains the configurations that operators applied, for `leasehold network history` and related commands, and detects
//! concurrent changes.
//!
//! Automatic changes (`rebalance`) also increment the version, but are not retained.

use super::forms::clear_ids;
use crate::machine::outcome::{NetworkRefusal, Outcome};
use crate::machine::tables::{Cluster, RowKey};
use bytes::Bytes;
use hashbrown::HashSet;
use leasehold_model::network::{Network, difference};
use leasehold_proto::v1;
use prost::Message;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

const VERSIONS_MAX: usize = 100;

/// Maximum total size of the retained versions. The latest two are always retained, so that a change can be rolled back.
const BYTES_MAX: usize = 16 << 20;

/// Maximum size of one version's source files.
pub const SOURCE_BYTES_MAX: usize = 4 << 20;

/// Sources have a separate limit, so that comments never shorten the rollback history.
const ALL_SOURCES_BYTES_MAX: usize = 16 << 20;

/// Stores the configuration as written if it has `[auto]`. Otherwise it equals the active one, and `written` is `None`.
pub(crate) fn save_written(cluster: &mut Cluster, written: Option<Arc<v1::Network>>) {
    if cluster.written != written {
        cluster.written = written;
        cluster.touch(RowKey::Written);
    }
}

/// The parts of a configuration as written that the expansion of `[auto]` replaces.
pub(crate) fn unexpanded(written: &v1::Network) -> Option<v1::Unexpanded> {
    let pools = written.pools.iter().map(|pool| v1::Pool {
        id: 0,
        ..pool.clone()
    });
    written.auto.is_some().then(|| v1::Unexpanded {
        auto: written.auto.clone(),
        pools: pools.collect(),
    })
}

/// The active configuration. It can be read without the state machine's lock.
#[derive(Debug)]
pub struct ActiveNetwork {
    pub(super) concrete: Arc<Network>,
    written: Option<Arc<v1::Network>>,
}

impl PartialEq for ActiveNetwork {
    /// Both parts are replaced together.
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.concrete, &other.concrete)
    }
}

impl ActiveNetwork {
    pub(crate) fn of(cluster: &Cluster) -> Option<Self> {
        Some(Self {
            concrete: cluster.network.clone()?,
            written: cluster.written.clone(),
        })
    }

    #[must_use]
    pub fn version(&self) -> u64 {
        self.concrete.version
    }

    /// The configuration as written. It may have ids.
    pub(super) fn written(&self) -> &v1::Network {
        self.written.as_deref().unwrap_or(self.concrete.to_wire())
    }

    /// The configuration as written, with the ids and server DUIDs that the store assigned.
    #[must_use]
    pub fn to_written(&self) -> v1::Network {
        self.as_written().into_owned()
    }

    /// Like [`Self::to_written`], but makes a copy only if there is an `[auto]` section.
    #[must_use]
    pub fn as_written(&self) -> Cow<'_, v1::Network> {
        let concrete = self.concrete.to_wire();
        match &self.written {
            Some(written) => Cow::Owned(with_ids_of(concrete, written)),
            None => Cow::Borrowed(concrete),
        }
    }

    fn encode(&self) -> Bytes {
        encode_version(&self.concrete, self.written.as_deref())
    }

    /// Like [`Self::to_written`], with only some links and their pools, and without hosts.
    #[must_use]
    pub fn to_written_part(&self, selection: &v1::LinkSelection) -> v1::Network {
        let written = self.written();
        let names = selected_names(written, selection);
        let is_selected = |name: &str| names.contains(name);

        let mut part = difference::without_lists(written);
        let links = written.links.iter().filter(|link| is_selected(&link.name));
        part.links = links.cloned().collect();
        let pools = written.pools.iter().filter(|pool| is_selected(&pool.link));
        part.pools = pools.cloned().collect();

        let pool_names: HashSet<&String> = part.pools.iter().map(|pool| &pool.name).collect();
        for (own, whole) in part.relationships.iter_mut().zip(&written.relationships) {
            let pools = whole.pools.iter().filter(|name| pool_names.contains(name));
            own.pools = pools.cloned().collect();
        }
        drop(pool_names);

        match &self.written {
            Some(_) => with_ids_of(self.concrete.to_wire(), &part),
            None => part,
        }
    }
}

fn selected_names<'a>(
    network: &'a v1::Network,
    selection: &'a v1::LinkSelection,
) -> HashSet<&'a str> {
    let all = network.links.iter().map(|link| link.name.as_str());
    let mut page = Vec::from_iter(all.filter(|name| *name >= selection.from_name.as_str()));

    let limit = selection.limit as usize;
    if limit < page.len() {
        page.select_nth_unstable(limit);
        page.truncate(limit);
    }

    let named = selection.names.iter().map(String::as_str);
    named.chain(page).collect()
}

fn with_ids_of(concrete: &v1::Network, written: &v1::Network) -> v1::Network {
    let mut out = v1::Network::clone(written);
    out.version = concrete.version;

    let links: BTreeMap<&str, u32> = concrete
        .links
        .iter()
        .map(|l| (l.name.as_str(), l.id))
        .collect();
    for link in &mut out.links {
        link.id = links.get(link.name.as_str()).copied().unwrap_or(0);
    }

    let pools: BTreeMap<&str, u32> = concrete
        .pools
        .iter()
        .map(|p| (p.name.as_str(), p.id))
        .collect();
    for pool in &mut out.pools {
        pool.id = pools.get(pool.name.as_str()).copied().unwrap_or(0);
    }

    with_server_ids(concrete, out)
}

fn with_server_ids(concrete: &v1::Network, mut written: v1::Network) -> v1::Network {
    for relationship in &mut written.relationships {
        if let Some(numbered) = concrete
            .relationships
            .iter()
            .find(|r| r.name == relationship.name)
        {
            relationship.id = numbered.id;
            relationship.server_duid.clone_from(&numbered.server_duid);
        }
    }
    written
}

/// The form in which the history keeps a version: as written, with its number and server DUIDs.
pub(super) fn encode_version(concrete: &Network, written: Option<&v1::Network>) -> Bytes {
    let concrete = concrete.to_wire();
    let mut wire = with_server_ids(concrete, written.unwrap_or(concrete).clone());

    wire.version = concrete.version;
    clear_ids(&mut wire);
    wire.encode_to_vec().into()
}

/// Adds a version to the history, dropping the oldest ones beyond the limits. `network` is from [`encode_version`].
pub(crate) fn save_version(
    cluster: &mut Cluster,
    version: u64,
    network: Bytes,
    about: v1::VersionNote,
) {
    if !cluster.format.keeps_versions() {
        return;
    }

    let row = v1::VersionRow {
        about: Some(about),
        network,
        source: None,
    };
    cluster.versions.insert(version, Arc::new(row));

    let len = |row: &Arc<v1::VersionRow>| row.encoded_len() - source_len(row);
    let mut bytes: usize = cluster.versions.values().map(len).sum();
    let fewest = if cluster.format.allows_large_networks() {
        2
    } else {
        1
    };
    while cluster.versions.len() > VERSIONS_MAX
        || (bytes > BYTES_MAX && cluster.versions.len() > fewest)
    {
        let Some(oldest) = cluster.versions.keys().next().copied() else {
            break;
        };
        bytes -= cluster.versions.remove(&oldest).map_or(0, |row| len(&row));
    }
}

fn source_len(row: &v1::VersionRow) -> usize {
    row.source.as_ref().map_or(0, Message::encoded_len)
}

/// Replaces a version's source, dropping the oldest sources beyond the limit.
pub(crate) fn save_source(cluster: &mut Cluster, source: &v1::NetworkSource) -> Outcome {
    if let Some(row) = cluster.versions.get_mut(&source.version) {
        Arc::make_mut(row).source = Some(source.clone());
    }

    let sizes: Vec<_> = cluster
        .versions
        .iter()
        .map(|(number, row)| (*number, source_len(row)))
        .collect();
    let mut bytes = 0;
    for (number, len) in sizes.into_iter().rev().filter(|(_, len)| *len > 0) {
        bytes += len;
        if bytes > ALL_SOURCES_BYTES_MAX
            && let Some(row) = cluster.versions.get_mut(&number)
        {
            Arc::make_mut(row).source = None;
        }
    }
    Outcome::SourceSaved
}

/// Marks a version as one from a file.
pub(crate) fn adopt(cluster: &mut Cluster, version: u64) -> Outcome {
    if let Some(row) = cluster.versions.get_mut(&version) {
        let about = Arc::make_mut(row).about.get_or_insert_default();
        about.set_origin(v1::VersionOrigin::File);
    }
    Outcome::VersionAdopted
}

/// Saves the current configuration, without an author, if an older format retained none. Operators can then roll
/// back their first change.
pub(crate) fn save_initial_version(cluster: &mut Cluster) {
    if cluster.versions.is_empty() {
        save_active_version(cluster, v1::VersionNote::default());
    }
}

pub(crate) fn save_active_version(cluster: &mut Cluster, about: v1::VersionNote) {
    if let Some(active) = ActiveNetwork::of(cluster) {
        save_version(cluster, active.version(), active.encode(), about);
    }
}

/// Checks whether a change that is based on version `expected` may be applied. 0 accepts any version.
pub(crate) fn check_expected(cluster: &Cluster, expected: u64) -> Result<(), NetworkRefusal> {
    let current = cluster.network.as_ref().map_or(0, |n| n.version);
    let applied = cluster
        .versions
        .keys()
        .next_back()
        .copied()
        .unwrap_or(current);

    // Versions after the last one that an operator applied are automatic changes, which do not
    // conflict.
    if expected == 0 || (applied..=current).contains(&expected) {
        return Ok(());
    }
    Err(NetworkRefusal::Version { expected, current })
}
