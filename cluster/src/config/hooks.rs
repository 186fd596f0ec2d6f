//! `[[hook]]` in the file of a store node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use leasehold_config::format_duration;
use leasehold_config::parser::{Located, Source, Table};
use leasehold_config::security::{name, security_text};
use leasehold_store::history::LinesTarget;
use leasehold_store::{StoreConfig, WitnessConfig};
use leasehold_store_hooks::{
    EventType, HookConfig, LookupTarget, ProgramConfig, Target, WebhookConfig,
};
use serde::Serialize;

use super::radius::{self, RadiusText};
use super::secrets::check_not_removed;
use super::target::{check_kind, non_empty, read_http, read_path, read_timeout};

const HOOKS_MAX: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(10);
const QUEUE_BYTES: u64 = 64 << 20;
/// Accounting records cannot be rebuilt from the current leases, so more of them are kept.
const ACCOUNTING_QUEUE_BYTES: u64 = 256 << 20;
const RADIUS_PORT: u16 = 1813;
const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
/// The directories with other roles' keys that `leasehold init` creates next to the node file.
const OTHER_KEYS: [&str; 5] = ["admin", "authority", "frontend", "machines", "viewer"];

pub(super) fn read(root: &mut Table<'_>, source: &Source) -> Vec<HookConfig> {
    let mut hooks: Vec<HookConfig> = Vec::new();
    for mut table in root.tables("hook") {
        match read_hook(&mut table, source) {
            Some(_) if hooks.len() == HOOKS_MAX => {
                root.problem(
                    table.at,
                    "hook",
                    format!("a node can have at most {HOOKS_MAX} hooks"),
                );
                break;
            }
            Some(hook) if hooks.iter().any(|other| other.name == hook.name) => {
                table.problem(
                    table.at,
                    "name",
                    format!("`{}` is used twice; rename one hook", hook.name),
                );
            }
            hook => hooks.extend(hook),
        }
        table.finish();
    }
    hooks
}

fn read_hook(table: &mut Table<'_>, source: &Source) -> Option<HookConfig> {
    let name = table.required(
        "name",
        "name the hook, such as \"billing\"",
        name("hook name"),
    );

    for key in ["events", "links", "pools", "program"] {
        if !table.is_empty_list(key) {
            continue;
        }
        table.problem(
            table.offset(key),
            key,
            "must not be empty; add a value or omit the key",
        );
    }

    let is_accounting = table.has("radius");
    let events = read_events(table, is_accounting);
    let links = values(table.list("links", non_empty));
    let pools = values(table.list("pools", non_empty));

    let timeout = read_timeout(table);
    let concurrency = table
        .number("concurrency", 1, 64)
        .and_then(|it| it.value.try_into().ok());
    let default_bytes = if is_accounting {
        ACCOUNTING_QUEUE_BYTES
    } else {
        QUEUE_BYTES
    };
    let queue_bytes = table
        .parsed("queue_size", parse_queue_size)
        .map_or(default_bytes, |it| it.value);

    let target = read_target(table, source)?;
    Some(HookConfig {
        name: name?.value,
        events,
        links,
        pools,
        timeout: timeout.unwrap_or(TIMEOUT),
        concurrency: concurrency.unwrap_or(match target {
            // Few scripts are safe to run in parallel.
            Target::Program(_) => 1,
            Target::Webhook(_) => 16,
            // Each record that the server cannot store takes a whole timeout.
            Target::Radius(_) => 64,
        }),
        queue_bytes,
        target,
    })
}

/// By default a hook gets all events, except that only accounting gets `renewed`.
fn read_events(table: &mut Table<'_>, is_accounting: bool) -> Vec<EventType> {
    let events_at = table.offset("events");
    let listed = values(table.list("events", parse_event));

    let mut events = EventType::ALL.to_vec();
    if !listed.is_empty() {
        events.retain(|kind| listed.contains(kind));
    } else if !is_accounting {
        events.retain(|kind| *kind != EventType::Renewed);
    }

    if is_accounting
        && EventType::ALL
            .iter()
            .any(|kind| *kind != EventType::Renewed && !events.contains(kind))
    {
        table.problem(
            events_at,
            "events",
            "every accounting session must start and stop; only `renewed` may be left out",
        );
    }
    events
}

fn parse_event(text: &str) -> Result<EventType, String> {
    let valid = EventType::ALL.map(EventType::name).join(", ");
    let found = EventType::ALL.into_iter().find(|kind| kind.name() == text);
    found.ok_or_else(|| format!("unknown event `{text}`; valid events: {valid}"))
}

fn read_target(table: &mut Table<'_>, source: &Source) -> Option<Target> {
    let radius_keys = ["radius", "secret_file", "user_name", "attributes"];
    check_kind(
        table,
        &[
            &["url", "secret_file", "ca"],
            &["program", "read", "write", "kea", "one_lease_per_call"],
            &radius_keys,
        ],
    );

    let secret_file = read_path(table, "secret_file", source);
    let webhook = read_http(table, source, secret_file.clone()).map(Target::Webhook);
    let radius = radius::read(table, RADIUS_PORT, secret_file).map(Target::Radius);

    let path = |text: &str| non_empty(text).map(|text| source.resolve(&text));
    let command = values(table.list("program", |text| non_empty(check_not_removed(text)?)));
    let read = values(table.list("read", path));
    let write = values(table.list("write", path));
    let kea = table.bool("kea").is_some_and(|it| it.value);
    let one_lease_per_call = table.bool("one_lease_per_call").is_some_and(|it| it.value);

    let Some((program, args)) = command.split_first() else {
        return webhook.or(radius);
    };
    Some(Target::Program(ProgramConfig {
        path: source.resolve(program),
        args: args.to_vec(),
        read,
        write,
        kea,
        one_lease_per_call,
        protected: Vec::new(),
    }))
}

fn parse_queue_size(text: &str) -> Result<u64, String> {
    let in_unit = |(unit, bytes): (&str, u64)| {
        bytes.checked_mul(text.strip_suffix(unit)?.trim().parse().ok()?)
    };
    let bytes = UNITS
        .into_iter()
        .find_map(in_unit)
        .filter(|bytes| (64 << 10..=1 << 30).contains(bytes));
    bytes.ok_or_else(|| {
        format!("must be from \"64KiB\" to \"1GiB\", such as \"256MiB\", not `{text}`")
    })
}

fn values<T>(list: Vec<Located<T>>) -> Vec<T> {
    list.into_iter().map(|item| item.value).collect()
}

/// Tells each program's sandbox which paths it must never allow.
pub(super) fn protect(node: &mut StoreConfig, source: &Source, http_key: Option<&Path>) {
    let mut paths = vec![
        source.path.clone(),
        node.data_dir.clone(),
        PathBuf::from("/proc/self"),
    ];

    paths.extend(source.included().iter().map(|file| file.path.clone()));
    paths.extend(OTHER_KEYS.map(|dir| source.resolve(dir)));
    paths.extend(security_text(&node.security).1.map(|tls| tls.key.clone()));
    paths.extend(http_key.map(Path::to_owned));
    paths.extend(node.dns_keys.clone());
    paths.extend(node.witness.clone().map(|witness| match witness {
        WitnessConfig::Directory(dir) => dir,
        WitnessConfig::Bucket(bucket) => bucket.secret_file,
    }));
    paths.extend(node.backup.as_ref().map(|backup| backup.dir.clone()));
    paths.extend(node.history.as_ref().map(|history| history.dir.clone()));
    if let Some(lines) = node
        .history
        .as_ref()
        .and_then(|history| history.lines.as_ref())
    {
        paths.extend(lines.hash_key.clone());
        if let LinesTarget::File(file) = &lines.to {
            paths.push(file.clone());
        }
    }

    for lookup in node.lookups.iter().flat_map(|all| &all.lookups) {
        paths.push(match &lookup.target {
            LookupTarget::Http(http) => http.secret_file.clone(),
            LookupTarget::Radius(radius) => radius.secret_file.clone(),
        });
    }

    let mut programs = Vec::new();
    for hook in &mut node.hooks {
        match &mut hook.target {
            Target::Webhook(webhook) => paths.push(webhook.secret_file.clone()),
            Target::Radius(radius) => paths.push(radius.secret_file.clone()),
            Target::Program(program) => programs.push(program),
        }
    }

    for program in programs {
        program.protected.clone_from(&paths);
    }
}

/// The serialized form. TOML omits `None` fields.
#[derive(Serialize)]
pub(super) struct HookText<'c> {
    name: &'c str,
    #[serde(flatten)]
    target: TargetText<'c>,
    events: Vec<&'static str>,
    links: Option<&'c Vec<String>>,
    pools: Option<&'c Vec<String>>,
    timeout: String,
    concurrency: usize,
    queue_size: Option<String>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum TargetText<'c> {
    Webhook {
        url: String,
        secret_file: &'c Path,
        ca: Option<&'c Path>,
    },
    Program {
        program: Vec<&'c Path>,
        read: &'c [PathBuf],
        write: &'c [PathBuf],
        kea: bool,
        one_lease_per_call: Option<bool>,
    },
    Radius(RadiusText<'c>),
}

impl<'c> HookText<'c> {
    pub(super) fn new(hook: &'c HookConfig) -> Self {
        let target = match &hook.target {
            Target::Webhook(WebhookConfig {
                url,
                secret_file,
                ca,
            }) => TargetText::Webhook {
                url: url.expose(),
                secret_file,
                ca: ca.as_deref(),
            },
            Target::Radius(config) => TargetText::Radius(RadiusText::new(config)),
            Target::Program(ProgramConfig {
                path,
                args,
                read,
                write,
                kea,
                one_lease_per_call,
                ..
            }) => {
                let program = [path.as_path()]
                    .into_iter()
                    .chain(args.iter().map(Path::new))
                    .collect();
                TargetText::Program {
                    program,
                    read,
                    write,
                    kea: *kea,
                    one_lease_per_call: (*kea || *one_lease_per_call)
                        .then_some(*one_lease_per_call),
                }
            }
        };

        let unit = UNITS
            .into_iter()
            .find(|(_, bytes)| hook.queue_bytes.is_multiple_of(*bytes));
        Self {
            name: &hook.name,
            target,
            events: hook.events.iter().map(|kind| kind.name()).collect(),
            links: Some(&hook.links).filter(|names| !names.is_empty()),
            pools: Some(&hook.pools).filter(|names| !names.is_empty()),
            timeout: format_duration(hook.timeout),
            concurrency: hook.concurrency,
            queue_size: unit.map(|(unit, bytes)| format!("{}{unit}", hook.queue_bytes / bytes)),
        }
    }
}
