//! The final state of another server's leases, as read from its files or tables.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;

use leasehold_common::output::{self, LISTED_MAX, PRINTED_MAX};
use leasehold_config::spreadsheet;
use leasehold_proto::types::{Duid, IaKind, Prefix};
use leasehold_proto::v1;
use leasehold_proto_grpc::files::read_limited;

/// Maximum file size, enough for about ten million leases.
const BYTES_MAX: u64 = 2 << 30;
/// Used for declined addresses, whose client other servers do not record.
const PLACEHOLDER_DUID: [u8; 3] = [0; 3];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::import) enum State {
    Active,
    Declined,
    Ended,
    /// A temporary address, or one that the client generated itself.
    NotLeased,
}

#[derive(Debug)]
pub(in crate::import) struct Lease {
    pub(in crate::import) prefix: Prefix,
    pub(in crate::import) kind: IaKind,
    pub(in crate::import) duid: Vec<u8>,
    /// Empty if it is not known.
    pub(in crate::import) hardware_address: Vec<u8>,
    pub(in crate::import) relay: Option<Box<v1::RelayData>>,
    pub(in crate::import) has_unreadable_relay: bool,
    /// Kea's subnet, after which `import kea` names the link.
    pub(in crate::import) subnet_id: Option<u32>,
    pub(in crate::import) iaid: u32,
    pub(in crate::import) preferred_secs: u32,
    pub(in crate::import) valid_secs: u32,
    /// `i64::MAX` means never.
    pub(in crate::import) ends_unix: i64,
    pub(in crate::import) state: State,
}

/// A source index and a line number.
pub(super) type Location = (usize, usize);

#[derive(Debug, Default)]
pub(crate) struct LeaseSet {
    pub(super) sources: Vec<String>,
    /// Keyed by first address, as in both Kea and dhcpd.
    pub(super) leases: BTreeMap<u128, (Location, Lease)>,
    /// The first unreadable rows.
    pub(super) errors: Vec<(Location, String)>,
    pub(super) error_count: usize,
    /// Whether the first errors are printed as they are found.
    pub(super) prints_errors: bool,
    pub(in crate::import) server_duid: Option<Vec<u8>>,
}

pub(in crate::import) fn read_text(path: &Path) -> Result<String, String> {
    let with_path = |reason| format!("{}: {reason}", path.display());
    let read = File::open(path).and_then(|file| read_limited(file, BYTES_MAX));
    let bytes = read.map_err(|error| match error.kind() {
        ErrorKind::FileTooLarge => with_path(format!(
            "the file exceeds {} GiB; split it and import each part",
            BYTES_MAX >> 30
        )),
        _ => with_path(format!("cannot read the file: {error}")),
    })?;

    spreadsheet::decode(&bytes)
        .map(|(text, _)| text)
        .map_err(with_path)
}

impl LeaseSet {
    /// Attributes subsequent leases to `source`.
    pub(in crate::import) fn start_source(&mut self, source: String) {
        self.sources.push(source);
    }

    /// Whether the address of `lease` is leased to a different IA.
    pub(in crate::import) fn is_leased_to_other(&self, lease: &Lease) -> bool {
        let known = self
            .leases
            .get(&lease.prefix.bits())
            .map(|(_, known)| known);
        known.is_some_and(|known| {
            known.state != State::Ended && (&known.duid, known.iaid) != (&lease.duid, lease.iaid)
        })
    }

    /// Adds a lease, replacing any earlier one for its address, or records a parse error.
    pub(in crate::import) fn add(&mut self, line: usize, lease: Result<Lease, String>) {
        let location = (self.sources.len() - 1, line);
        match lease {
            Ok(lease) => drop(self.leases.insert(lease.prefix.bits(), (location, lease))),
            Err(reason) => {
                self.error_count += 1;
                if self.error_count <= LISTED_MAX {
                    let reason = output::brief(&reason);
                    if self.prints_errors && self.error_count <= PRINTED_MAX {
                        output::eprint(format_args!(
                            "{}:{line}: {reason}",
                            self.sources[location.0]
                        ));
                    }
                    self.errors.push((location, reason));
                }
            }
        }
    }
}

impl Lease {
    /// Converts the lease for the store. `None` if it has expired or its kind is not supported.
    pub(super) fn to_wire(&self, now_unix: i64) -> Option<v1::ImportedLease> {
        let declined = self.state == State::Declined;
        let left_secs = match self.state {
            State::Ended => 0,
            // A previously imported copy may be newer, so let it expire normally.
            _ if self.ends_unix <= now_unix => return None,
            State::NotLeased => return None,
            _ if self.ends_unix == i64::MAX => u32::MAX,
            _ => u32::try_from(self.ends_unix - now_unix)
                .unwrap_or(u32::MAX)
                .min(u32::MAX - 1),
        };

        Some(v1::ImportedLease {
            prefix: Some(self.prefix.into()),
            kind: v1::IaKind::from(self.kind).into(),
            // One byte over the limit is enough for the store to reject it.
            duid: if declined && Duid::new(&self.duid).is_err() {
                PLACEHOLDER_DUID.into()
            } else {
                self.duid.iter().copied().take(131).collect()
            },
            hardware_address: self.hardware_address.clone(),
            relay: self.relay.as_deref().cloned(),
            link: self
                .subnet_id
                .map(|id| format!("subnet-{id}"))
                .unwrap_or_default(),
            iaid: self.iaid,
            preferred_lifetime_secs: self.preferred_secs,
            valid_lifetime_secs: self.valid_secs,
            left_secs,
            declined,
        })
    }
}
