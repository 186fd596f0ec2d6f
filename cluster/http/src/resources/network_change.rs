//! What changes to the network share: the source that they start from, preconditions, and the guard against lease
//! loss.

use axum::Json;
use axum::http::{HeaderName, StatusCode, header};
use leasehold_client::StoreAccess;
use leasehold_client::network::{
    NetworkChange, NetworkFile, Plan, Proposal, active_network, as_text, fetch_version,
    keep_joined, list_versions, stored_source, unless_outdated,
};
use leasehold_config::parser::Checked;
use leasehold_config::{
    ConfigError, ConfigErrors, NetworkConfig, compare, resolve_against, without_file,
};
use leasehold_model::network::Network;
use leasehold_proto::v1;
use prost::Message;
use schemars::JsonSchema;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use tokio::sync::Mutex;

use crate::call::{Call, blocking};
use crate::conditions;
use crate::problem::Problem;
use crate::route::Route;

/// How often a change is tried while other callers keep changing the network.
const ATTEMPTS_MAX: u32 = 20;
/// Later errors often follow from the first ones and would bury them.
pub(super) const PROBLEMS_MAX: usize = 200;

/// The files that describe a version.
pub(super) struct Source {
    pub(super) files: Vec<v1::SourceFile>,
    pub(super) is_generated: bool,
    pub(super) tag: Tag,
}

impl Source {
    /// 0 selects the active version.
    pub(super) async fn fetch(
        access: &StoreAccess,
        version: u64,
        stale: bool,
    ) -> Result<Self, Problem> {
        let network = fetch_version(access, version, stale).await?;
        let mut files = stored_source(access, version, stale).await?;
        let tag = Tag {
            version: network.version,
            source: Some(digest(&files)),
        };

        if files.is_empty() && version == 0 {
            files = earlier_source(access, network.clone(), stale).await?;
        }

        let is_generated = files.is_empty();
        if is_generated {
            let text = blocking(move || as_text(&network)).await??;
            files.push(v1::SourceFile {
                name: "network.toml".to_owned(),
                text,
            });
        }

        Ok(Self {
            files,
            is_generated,
            tag,
        })
    }
}

/// The latest source, if it still describes the network. A frontend that joins creates a version without one.
async fn earlier_source(
    access: &StoreAccess,
    active: v1::Network,
    stale: bool,
) -> Result<Vec<v1::SourceFile>, Problem> {
    let versions = list_versions(access, stale).await?;
    for info in versions.iter().rev() {
        let files = stored_source(access, info.version, stale).await?;
        if files.is_empty() {
            continue;
        }

        let (Ok(file), files) =
            blocking(move || (NetworkConfig::check_files(&files), files)).await?
        else {
            break;
        };
        let is_current = differences(access, active, &file, stale)
            .await?
            .is_some_and(|all| all.is_empty());
        return Ok(if is_current { files } else { Vec::new() });
    }
    Ok(Vec::new())
}

/// What a file would change, without the dry run that only admins may request. `None` if that cannot be determined.
pub(super) async fn differences(
    access: &StoreAccess,
    active: v1::Network,
    file: &Checked<NetworkConfig>,
    stale: bool,
) -> Result<Option<Vec<String>>, Problem> {
    let new = resolve(access, &active, file, stale).await?;
    blocking(move || {
        let found = compare(&Network::from_wire(&active).ok()?, &new?);
        Some(
            found
                .into_iter()
                .map(|difference| difference.text)
                .collect(),
        )
    })
    .await
}

/// The network that applying a file would create, or `None` if the store would refuse it.
pub(super) async fn resolve(
    access: &StoreAccess,
    active: &v1::Network,
    file: &Checked<NetworkConfig>,
    stale: bool,
) -> Result<Option<Network>, Problem> {
    let mut new = file.config.to_wire_after(Some(active));
    let active = active.clone();
    keep_joined(access, &mut new, Some(&active), stale).await?;
    blocking(move || resolve_against(&active, new).ok()).await
}

/// An entity tag.
pub(super) struct Tag {
    pub(super) version: u64,
    /// A digest of the stored source, since editing comments creates no version.
    pub(super) source: Option<String>,
}

impl Tag {
    pub(super) fn header(&self) -> [(HeaderName, String); 1] {
        let source = self
            .source
            .as_ref()
            .map(|digest| format!("-{digest}"))
            .unwrap_or_default();
        [(header::ETAG, format!("\"{}{source}\"", self.version))]
    }

    fn parse(text: &str) -> Option<Self> {
        let (version, source) = match text.split_once('-') {
            Some((version, source)) => (version, Some(source.to_owned())),
            None => (text, None),
        };
        Some(Self {
            version: version.parse().ok().filter(|version| *version > 0)?,
            source,
        })
    }

    /// The first tag in a header that describes the active network.
    async fn active_in(call: &Call, name: HeaderName) -> Result<Option<Self>, Problem> {
        let given: Vec<_> = conditions::tags(&call.headers, name)
            .into_iter()
            .filter_map(Self::parse)
            .collect();
        if given.is_empty() {
            return Ok(None);
        }

        let Some(active) = active_network(&call.access).await? else {
            return Ok(None);
        };

        let source = digest(&stored_source(&call.access, 0, false).await?);
        let is_active = |tag: &Self| {
            tag.version == active.version && tag.source.as_ref().is_none_or(|own| *own == source)
        };
        Ok(given.into_iter().find(is_active))
    }

    /// Checks the tags of a request, and returns the one that must still be active when the change is committed.
    async fn required(call: &Call) -> Result<Option<Self>, Problem> {
        if Self::active_in(call, header::IF_NONE_MATCH)
            .await?
            .is_some()
        {
            return Err(Problem::precondition_failed(
                "the network matches If-None-Match",
            ));
        }

        if !call.headers.contains_key(header::IF_MATCH) || is_any(call, header::IF_MATCH) {
            return Ok(None);
        }
        Self::active_in(call, header::IF_MATCH)
            .await?
            .map(Some)
            .ok_or_else(changed)
    }
}

/// Whether a header has the tag `*`.
fn is_any(call: &Call, name: HeaderName) -> bool {
    conditions::matches(&call.headers, name, None)
}

fn changed() -> Problem {
    Problem::precondition_failed(
        "the network has changed since you read it; read it again and repeat your edit",
    )
}

fn digest(files: &[v1::SourceFile]) -> String {
    let mut hash = Sha256::new();
    for file in files.iter() {
        hash.update(file.encode_length_delimited_to_vec());
    }
    data_encoding::HEXLOWER.encode(&hash.finalize()[..8])
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct ChangeQuery {
    /// Reports the differences and their effects without changing anything.
    dry_run: bool,
    /// Allows a change through which clients lose their leases or their server.
    allow_lease_loss: bool,
    /// Fails if a later version has been applied, and lets a file overwrite the edits up to this one.
    expected_version: Option<u64>,
    /// The reason for the change, shown in the list of versions.
    note: Option<String>,
    /// Applies only the changes for this relationship.
    only: Option<String>,
}

/// A valid network that a request wants to apply.
pub(super) struct Draft {
    pub(super) file: Checked<NetworkConfig>,
    pub(super) source: Vec<v1::SourceFile>,
    /// With `If-Match`, every change is an edit instead.
    pub(super) origin: v1::VersionOrigin,
    /// The version that a body in JSON names.
    pub(super) printed_from: Option<u64>,
    /// Used if the request has no note.
    pub(super) note: String,
    pub(super) edit: Option<Edit>,
    pub(super) warnings: Vec<String>,
}

impl Draft {
    /// Validates an edited source. The caller sent no file, so errors and warnings name none.
    pub(super) fn edited(
        source: Vec<v1::SourceFile>,
        note: String,
        edit: Edit,
    ) -> Result<Self, Problem> {
        let describe = |found: &[ConfigError]| without_file(&source, edit.link.as_deref(), found);
        let mut file = NetworkConfig::check_files(&source).map_err(|mut errors| {
            errors.0.retain(|error| !error.is_warning);
            Problem::invalid(describe(&errors.0).join("\n"))
        })?;

        let mut warnings = describe(&std::mem::take(&mut file.warnings));
        warnings.truncate(PROBLEMS_MAX);
        Ok(Self {
            file,
            source,
            origin: v1::VersionOrigin::Edit,
            printed_from: None,
            note,
            edit: Some(edit),
            warnings,
        })
    }
}

/// What an edit of a link or of the options started from.
pub(super) struct Edit {
    pub(super) base: Source,
    pub(super) link: Option<String>,
    pub(super) existed: bool,
}

/// Describes a route whose handler calls [`apply`].
pub(super) fn change_route(route: Route) -> Route {
    route
        .calls(&["Admin/ApplyNetwork"])
        .query::<ChangeQuery>()
        .returns::<NetworkChange>()
        .conditional()
}

/// Applies a draft. If another change gets in between, starts again, unless the caller requires a version.
pub(super) async fn apply(
    call: &Call,
    draft: impl AsyncFn() -> Result<Draft, Problem>,
) -> Result<Json<NetworkChange>, Problem> {
    // Concurrent changes would only make each other start again, and each holds several copies of the network.
    static TURN: Mutex<()> = Mutex::const_new(());
    let query: ChangeQuery = call.query()?;

    let _turn = TURN.lock().await;
    let required = Tag::required(call).await?;

    for _ in 0..ATTEMPTS_MAX {
        if let Some(change) = attempt(call, &query, required.as_ref(), draft().await?).await? {
            return Ok(Json(change));
        }
        if required.is_some() || query.expected_version.is_some() {
            return Err(changed());
        }
    }

    Err(Problem::refused(
        "other callers keep changing the network; try again",
    ))
}

/// Returns `None` if the network is not the expected one.
async fn attempt(
    call: &Call,
    query: &ChangeQuery,
    required: Option<&Tag>,
    draft: Draft,
) -> Result<Option<NetworkChange>, Problem> {
    let access = &call.access;
    let Draft {
        file,
        mut source,
        origin,
        printed_from,
        note,
        edit,
        mut warnings,
    } = draft;

    if let Some(edit) = &edit {
        let subject = match &edit.link {
            Some(name) => format!("link `{name}`"),
            None => "the network".to_owned(),
        };
        check_existence(call, &subject, edit.existed)?;
    }

    let base = edit.as_ref().map(|edit| &edit.base);
    let files = (query.dry_run && edit.is_some()).then(|| NetworkFile::list(source.clone()));
    match base {
        Some(base) if base.files == source => source.clear(),
        Some(base) if base.is_generated => warnings.push(format!(
            "version {} was not applied from a file, so its source was generated without comments",
            base.tag.version
        )),
        _ => {}
    }

    // The active network must still match both the caller's tag and the source that was edited.
    let tags = || required.into_iter().chain(base.map(|base| &base.tag));
    let version = tags().next().map_or(0, |tag| tag.version);
    let proposal = Proposal {
        file: &file,
        source,
        origin: required.map_or(origin, |_| v1::VersionOrigin::Edit),
        expected_version: query.expected_version.unwrap_or(version),
        copy_of: None,
        printed_from,
        is_dry_run: query.dry_run,
        only: query.only.as_deref(),
        note: query.note.clone().unwrap_or(note),
    };
    let Some(mut plan) = unless_outdated(Plan::new(access, proposal).await)? else {
        return Ok(None);
    };

    // The store saves a source after its version. The plan's dry run has waited for that.
    for expected in tags().filter_map(|tag| tag.source.as_ref()) {
        if digest(&stored_source(access, 0, false).await?) != *expected {
            return Ok(None);
        }
    }

    if edit.is_none() {
        check_existence(call, "the network", plan.change.based_on > 0)?;
    }

    warnings.extend(plan.change.warnings.drain(..).take(PROBLEMS_MAX));
    plan.change.warnings = warnings;
    plan.change.files = files;
    carry_out(access, query, plan).await
}

/// Returns `None` if the network has changed since the plan was made.
async fn carry_out(
    access: &StoreAccess,
    query: &ChangeQuery,
    plan: Plan,
) -> Result<Option<NetworkChange>, Problem> {
    if query.dry_run {
        return Ok(Some(plan.change));
    }
    if !plan.change.undone.is_empty() {
        let detail = format!(
            "this file would undo edits from the console or the API. Nothing was changed; make your change in \
             /v1/network/source and send it with If-Match, or add expected_version={} to overwrite them",
            plan.change.based_on
        );
        return Err(Problem::new(StatusCode::CONFLICT, "undoes_edits", detail)
            .with("undone", plan.change.undone));
    }
    if plan.change.disruptive && !query.allow_lease_loss {
        let detail = "clients would lose their leases or their server. Nothing was changed; review the \
                      effects, and allow them if they are intended";
        return Err(Problem::lease_loss(detail).with("effects", plan.change.effects));
    }

    let applied = plan.apply(access, !query.allow_lease_loss).await;
    Ok(unless_outdated(applied)?.map(|applied| applied.change))
}

/// Omits the warnings, which would hide the reason for the refusal.
pub(super) fn invalid_file(mut errors: ConfigErrors) -> Problem {
    errors.0.retain(|error| !error.is_warning);
    Problem::invalid(errors)
}

fn check_existence(call: &Call, subject: &str, exists: bool) -> Result<(), Problem> {
    if exists && is_any(call, header::IF_NONE_MATCH) {
        return Err(Problem::precondition_failed(format!(
            "{subject} exists already"
        )));
    }
    // An ETag covers the whole network, so it can also guard the creation of a link.
    if !exists && is_any(call, header::IF_MATCH) {
        return Err(Problem::precondition_failed(format!(
            "{subject} does not exist; omit If-Match to create it"
        )));
    }
    Ok(())
}
