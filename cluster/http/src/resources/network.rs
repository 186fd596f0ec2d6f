//! The network as a whole: its configuration, its source and its versions.

use std::sync::Arc;

use axum::Json;
use axum::response::{IntoResponse, Response};
use leasehold_client::StoreAccess;
use leasehold_client::network::{
    NetworkChange, NetworkFile, active_network, as_file, fetch_version, printed_version,
    require_valid, source_files, stored_source,
};
use leasehold_config::parser::{Checked, check_upload_size, is_json, uploaded_text};
use leasehold_config::{
    ConfigError, ConfigErrors, NetworkConfig, compare, edit_like, network_view,
};
use leasehold_model::network::Network;
use leasehold_proto::v1;
use schemars::JsonSchema;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::network_change::{
    Draft, PROBLEMS_MAX, Source, Tag, apply, change_route, differences, invalid_file, resolve,
};
use crate::call::{Call, Stale, blocking};
use crate::problem::Problem;
use crate::route::Route;

/// The largest source that the store keeps, with room for JSON's escapes.
const BODY_MAX: usize = 5 << 20;
const NAME_MAX: usize = 255;

pub(super) fn routes() -> Vec<Route> {
    let read = |route: Route| {
        route
            .calls(&["Admin/ShowNetwork"])
            .query::<Stale>()
            .returns::<Map<String, Value>>()
    };
    let upload = |route: Route| {
        route
            .body::<NetworkUpload>()
            .accepts("application/toml")
            .body_max(BODY_MAX)
    };

    vec![
        read(Route::new(
            "GET /v1/network",
            "Returns the network as a JSON network file, with defaults.",
            get,
        )),
        change_route(upload(Route::new(
            "PUT /v1/network",
            "Applies a network file in TOML or JSON.",
            put,
        ))),
        Route::new(
            "GET /v1/network/source",
            "Returns the network's files, with their comments.",
            source,
        )
        .calls(&["Admin/ShowNetworkSource"])
        .query::<SourceQuery>()
        .returns::<NetworkFiles>()
        .produces("text/plain"),
        upload(Route::new(
            "POST /v1/network/check",
            "Lists the errors and warnings in a network file.",
            check,
        ))
        .calls(&["Admin/ShowNetwork"])
        .query::<CheckQuery>()
        .returns::<NetworkCheck>(),
        read(Route::new(
            "GET /v1/network/versions/{version}",
            "Returns a version of the network.",
            get_version,
        )),
        change_route(Route::new(
            "POST /v1/network/versions/{version}/rollback",
            "Reapplies an earlier version.",
            rollback,
        )),
    ]
}

/// A network file. If it uses `include`, an object with only `files` instead.
#[derive(Deserialize, JsonSchema)]
struct NetworkUpload {
    /// The main file, followed by all the files that it includes.
    #[schemars(with = "Option<Vec<NetworkFile>>")]
    files: Option<IgnoredAny>,
}

#[derive(Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
struct NetworkFiles {
    #[serde(default)]
    version: u64,
    /// The main file, followed by all the files that it includes.
    files: Vec<NetworkFile>,
    /// True if this version was not applied from a file, so that the text was generated.
    #[serde(default)]
    generated: bool,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct SourceQuery {
    /// The default, 0, selects the active version.
    version: u64,
    /// Returns the file itself instead of JSON. The network must not use `include`.
    raw: bool,
    /// Allows a possibly outdated answer, which needs no quorum.
    stale: bool,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct CheckQuery {
    /// Also compares the file with the active network.
    diff: bool,
}

#[derive(JsonSchema, Serialize)]
struct NetworkCheck {
    valid: bool,
    /// Errors first, then warnings.
    problems: Vec<FileProblem>,
    /// The number of problems that are not listed.
    more: usize,
    /// One sentence per change, if requested and if there is an active network.
    differences: Option<Vec<String>>,
}

#[derive(JsonSchema, Serialize)]
struct FileProblem {
    file: String,
    /// 0 if the problem concerns the whole file.
    line: usize,
    field: String,
    message: String,
    is_warning: bool,
}

impl From<&ConfigError> for FileProblem {
    fn from(error: &ConfigError) -> Self {
        Self {
            file: error.file.display().to_string(),
            line: error.line,
            field: error.field.clone(),
            message: error.message.clone(),
            is_warning: error.is_warning,
        }
    }
}

async fn get(call: Call) -> Result<Response, Problem> {
    show(&call, 0).await
}

async fn get_version(call: Call) -> Result<Response, Problem> {
    show(&call, version(&call)?).await
}

fn version(call: &Call) -> Result<u64, Problem> {
    let version = call.path().parse().ok().filter(|version| *version > 0);
    version
        .ok_or_else(|| Problem::invalid("the version must be a number from /v1/network/versions"))
}

async fn show(call: &Call, version: u64) -> Result<Response, Problem> {
    let stored = fetch_version(&call.access, version, call.query::<Stale>()?.stale).await?;
    blocking(move || {
        let view = network_view(&require_valid(Network::from_wire(&stored))?);
        let tag = Tag {
            version: stored.version,
            source: None,
        };
        Ok((tag.header(), Json(view)).into_response())
    })
    .await?
}

async fn source(call: Call) -> Result<Response, Problem> {
    let SourceQuery {
        version,
        raw,
        stale,
    } = call.query()?;
    let Source {
        mut files,
        is_generated: generated,
        tag,
    } = Source::fetch(&call.access, version, stale).await?;

    match (raw, files.len()) {
        (true, 1) => Ok((tag.header(), files.remove(0).text).into_response()),
        (true, count) => Err(Problem::refused(format!(
            "the network has {count} files; omit `raw`"
        ))),
        (false, _) => {
            let body = NetworkFiles {
                version: tag.version,
                files: NetworkFile::list(files),
                generated,
            };
            Ok((tag.header(), Json(body)).into_response())
        }
    }
}

/// Validates the body. Its content decides the format, because `curl -T` sends no media type.
async fn read(call: &Call) -> Result<Result<Checked<NetworkConfig>, ConfigErrors>, Problem> {
    let body = call.body.clone();
    blocking(move || {
        let text = uploaded_text(&body).map_err(Problem::invalid)?;
        if !is_json(&text) {
            return Ok(NetworkConfig::check_text("network.toml", &text));
        }
        if !matches!(
            serde_json::from_str(&text),
            Ok(NetworkUpload { files: Some(_) })
        ) {
            return Ok(NetworkConfig::check_text("network.json", &text));
        }

        let NetworkFiles { files, .. } = serde_json::from_str(&text).map_err(Problem::invalid)?;
        check_upload_size(files.iter().map(|file| file.text.as_str())).map_err(Problem::invalid)?;
        // Every error repeats the name.
        if files.iter().any(|file| file.name.len() > NAME_MAX) {
            return Err(Problem::invalid(format!(
                "files: a name exceeds the limit of {NAME_MAX} bytes"
            )));
        }

        let files = files
            .into_iter()
            .map(|NetworkFile { name, text }| v1::SourceFile { name, text });
        Ok(NetworkConfig::check_files(&Vec::from_iter(files)))
    })
    .await?
}

async fn put(call: Call) -> Result<Json<NetworkChange>, Problem> {
    apply(&call, async || {
        let file = read(&call).await?.map_err(invalid_file)?;
        let source = source_files(&file);
        let mut draft = Draft {
            source,
            printed_from: printed_version(&file),
            file,
            origin: v1::VersionOrigin::File,
            note: String::new(),
            edit: None,
            warnings: Vec::new(),
        };

        if matches!(&draft.source[..], [only] if is_json(&only.text))
            && let Some(active) = active_network(&call.access).await?
        {
            draft.origin = v1::VersionOrigin::Json;
            return keep_source(&call.access, active, draft).await;
        }
        Ok(draft)
    })
    .await
}

/// Applies a network in JSON by making the same changes in the stored source. Otherwise, putting back what GET returned
/// would replace a source that has comments.
async fn keep_source(
    access: &StoreAccess,
    active: v1::Network,
    mut draft: Draft,
) -> Result<Draft, Problem> {
    let Some(wanted) = resolve(access, &active, &draft.file, false).await? else {
        return Ok(draft);
    };
    let wanted = Arc::new(wanted);
    let mut reached = require_valid(Network::from_wire(&active))?;

    let base = Source::fetch(access, 0, false).await?;
    let has_comments = !base.is_generated && !base.files.iter().all(|file| is_json(&file.text));
    let mut source = base.files;
    let mut file = None;

    // The JSON has every default. If an edit changes one, such as an MCLT, the next round writes it out.
    for _ in 0..3 {
        let wanted = Arc::clone(&wanted);
        let files = source.clone();
        let round = blocking(move || edit_towards(&files, &reached, &wanted)).await?;

        let (checked, edited) = match (round, file) {
            // Nothing changes, so there is no new source to store.
            (Round::Reached, None) => {
                return Ok(Draft {
                    source: Vec::new(),
                    ..draft
                });
            }
            (Round::Reached, Some(file)) => {
                return Ok(Draft {
                    file,
                    source,
                    ..draft
                });
            }
            (Round::Edited { checked, files }, _) if has_comments => (*checked, files),
            _ => break,
        };

        let Some(result) = resolve(access, &active, &checked, false).await? else {
            break;
        };
        reached = result;
        source = edited;
        file = Some(checked);
    }

    if has_comments {
        draft.warnings.push(format!(
            "this change cannot be made in the network's TOML source, so the JSON replaces it and its comments. To \
             keep them, edit /v1/network/source?version={} and apply that",
            active.version
        ));
    }
    Ok(draft)
}

/// The result of one attempt to edit a source so that it describes the wanted network.
enum Round {
    /// The source already describes that network.
    Reached,
    Edited {
        checked: Box<Checked<NetworkConfig>>,
        files: Vec<v1::SourceFile>,
    },
    /// The edit is impossible, or its result is invalid.
    Failed,
}

/// Edits `files`, which describe `reached`, where that network differs from `wanted`.
fn edit_towards(files: &[v1::SourceFile], reached: &Network, wanted: &Network) -> Round {
    if compare(reached, wanted).is_empty() {
        return Round::Reached;
    }

    let before = json!(network_view(reached));
    let after = json!(network_view(wanted));
    let Ok(files) = edit_like(files, &before, &after) else {
        return Round::Failed;
    };

    match NetworkConfig::check_files(&files) {
        Ok(checked) => Round::Edited {
            checked: Box::new(checked),
            files,
        },
        Err(_) => Round::Failed,
    }
}

async fn rollback(call: Call) -> Result<Json<NetworkChange>, Problem> {
    let version = version(&call)?;
    apply(&call, async || {
        let stored = fetch_version(&call.access, version, false).await?;
        let file = blocking(move || as_file(&stored)).await??;
        let source = stored_source(&call.access, version, false).await?;
        Ok(Draft {
            file,
            source,
            origin: v1::VersionOrigin::Edit,
            printed_from: None,
            note: format!("rollback to version {version}"),
            edit: None,
            warnings: Vec::new(),
        })
    })
    .await
}

async fn check(call: Call) -> Result<Json<NetworkCheck>, Problem> {
    let CheckQuery { diff } = call.query()?;
    let file = read(&call).await?;

    let mut all = match &file {
        Ok(file) => Vec::from_iter(&file.warnings),
        Err(errors) => Vec::from_iter(&errors.0),
    };
    all.sort_by_key(|problem| problem.is_warning);
    let problems = all
        .iter()
        .copied()
        .take(PROBLEMS_MAX)
        .map(FileProblem::from);
    let more = all.len().saturating_sub(PROBLEMS_MAX);
    let mut result = NetworkCheck {
        valid: file.is_ok(),
        problems: problems.collect(),
        more,
        differences: None,
    };

    if diff
        && let Ok(file) = file
        && let Some(active) = active_network(&call.access).await?
    {
        result.differences = differences(&call.access, active, &file, false).await?;
    }
    Ok(Json(result))
}
