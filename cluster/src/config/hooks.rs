//! `[[hook]]` in the file of a store node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use leasehold_config::parser::{Located, Shape, Source, Table};
use leasehold_config::security::{name, security_text};
use leasehold_config::{format_duration, parse_duration};
use leasehold_store::StoreConfig;
use leasehold_store::history::LinesTarget;
use leasehold_store_hooks::{EventType, HookConfig, ProgramConfig, Target, Url, WebhookConfig};
use serde::Serialize;

const HOOKS_MAX: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(10);
const TIMEOUT_MAX: Duration = Duration::from_secs(60);
const QUEUE_BYTES: u64 = 64 << 20;
const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
/// The directories with other roles' keys that `leasehold init` creates next to the node file.
const OTHER_KEYS: [&str; 5] = ["admin", "authority", "frontend", "machines", "viewer"];

pub(super) fn read(root: &mut Table<'_>, source: &Source) -> Vec<HookConfig> {
    let mut hooks: Vec<HookConfig> = Vec::new();
    for mut table in root.tables("hook") {
        match read_hook(&mut table, source) {
            Some(_) if hooks.len() == HOOKS_MAX => {
                root.problem(table.at, "hook", format!("a node can have at most {HOOKS_MAX} hooks"));
                break;
            }
            Some(hook) if hooks.iter().any(|other| other.name == hook.name) => {
                table.problem(table.at, "name", format!("`{}` is used twice; rename one hook", hook.name));
            }
            hook => hooks.extend(hook),
        }
        table.finish();
    }
    hooks
}

fn read_hook(table: &mut Table<'_>, source: &Source) -> Option<HookConfig> {
    let name = table.required("name", "name the hook, such as \"billing\"", name("hook name"));
    for key in ["events", "links", "pools", "program"].into_iter().filter(|key| table.is_empty_list(key)) {
        table.problem(table.offset(key), key, "must not be empty; add a value or omit the key");
    }
    let listed = values(table.list("events", |text| {
        let valid = EventType::ALL.map(EventType::name).join(", ");
        let found = EventType::ALL.into_iter().find(|kind| kind.name() == text);
        found.ok_or_else(|| format!("unknown event `{text}`; valid events: {valid}"))
    }));
    let mut events = EventType::ALL.to_vec();
    events.retain(|kind| listed.contains(kind) || listed.is_empty() && *kind != EventType::Renewed);
    let [links, pools] = ["links", "pools"].map(|key| values(table.list(key, non_empty)));
    table.declare("timeout", Shape::Duration(None), false);
    let timeout = table.parsed("timeout", |text| {
        let timeout = Some(parse_duration(text)?).filter(|it| !it.is_zero() && *it <= TIMEOUT_MAX);
        timeout.ok_or_else(|| format!("must be greater than 0 and at most {}", format_duration(TIMEOUT_MAX)))
    });
    let concurrency = table.number("concurrency", 1, 64).and_then(|it| it.value.try_into().ok());
    let queue_bytes = table.parsed("queue_size", parse_queue_size).map_or(QUEUE_BYTES, |it| it.value);
    let target = read_target(table, source)?;
    Some(HookConfig {
        name: name?.value,
        events,
        links,
        pools,
        timeout: timeout.map_or(TIMEOUT, |it| it.value),
        // Few scripts are safe to run in parallel.
        concurrency: concurrency.unwrap_or(if matches!(target, Target::Program(_)) { 1 } else { 16 }),
        queue_bytes,
        target,
    })
}

fn read_target(table: &mut Table<'_>, source: &Source) -> Option<Target> {
    if !table.has("url") && !table.has("program") {
        table.missing("url", "set either `url` or `program`");
    } else if !table.has("program") && !table.has("secret_file") {
        table.missing("secret_file", "specify the file with the secret that signs the requests");
    }
    let (kind, foreign): (_, &[_]) = match table.has("program") {
        true => ("program", &["url", "secret_file", "ca"]),
        false => ("url", &["read", "write", "kea"]),
    };
    for key in foreign.iter().filter(|key| table.has(kind) && table.has(key)) {
        table.problem(
            table.offset(key),
            key,
            format!("cannot be combined with `{kind}`; remove one of them"),
        );
    }
    let path = |text: &str| non_empty(text).map(|text| source.resolve(&text));
    let url = table.parsed("url", str::parse::<Url>);
    let [secret_file, ca] = ["secret_file", "ca"].map(|key| table.parsed(key, path));
    let command = values(table.list("program", non_empty));
    let [read, write] = ["read", "write"].map(|key| values(table.list(key, path)));
    let kea = table.bool("kea").is_some_and(|it| it.value);
    if let Some((program, args)) = command.split_first() {
        let (path, args) = (source.resolve(program), args.to_vec());
        return Some(Target::Program(ProgramConfig { path, args, read, write, kea, protected: Vec::new() }));
    }
    let url = url?.value;
    if let Some(ca) = ca.as_ref().filter(|_| !url.is_https()) {
        table.problem(ca.at, "ca", "requires a `url` that starts with https://");
    }
    Some(Target::Webhook(WebhookConfig { url, secret_file: secret_file?.value, ca: ca.map(|it| it.value) }))
}

fn parse_queue_size(text: &str) -> Result<u64, String> {
    let in_unit =
        |(unit, bytes): (&str, u64)| bytes.checked_mul(text.strip_suffix(unit)?.trim().parse().ok()?);
    let bytes = UNITS.into_iter().find_map(in_unit).filter(|bytes| (64 << 10..=1 << 30).contains(bytes));
    bytes.ok_or_else(|| format!("must be from \"64KiB\" to \"1GiB\", such as \"256MiB\", not `{text}`"))
}

fn non_empty(text: &str) -> Result<String, String> {
    if text.is_empty() { Err("must not be empty".to_owned()) } else { Ok(text.to_owned()) }
}

fn values<T>(list: Vec<Located<T>>) -> Vec<T> {
    list.into_iter().map(|item| item.value).collect()
}

/// Tells each program's sandbox which paths it must never allow.
pub(super) fn protect(node: &mut StoreConfig, source: &Source, http_key: Option<&Path>) {
    let mut paths = vec![source.path.clone(), node.data_dir.clone(), PathBuf::from("/proc/self")];
    paths.extend(OTHER_KEYS.map(|dir| source.resolve(dir)));
    paths.extend(security_text(&node.security).1.map(|tls| tls.key.clone()));
    paths.extend(http_key.map(Path::to_owned));
    paths.extend(node.dns_keys.clone());
    paths.extend(node.history.as_ref().map(|history| history.dir.clone()));
    if let Some(lines) = node.history.as_ref().and_then(|history| history.lines.as_ref()) {
        paths.extend(lines.hash_key.clone());
        if let LinesTarget::File(file) = &lines.to {
            paths.push(file.clone());
        }
    }
    let mut programs = Vec::new();
    for hook in &mut node.hooks {
        match &mut hook.target {
            Target::Webhook(webhook) => paths.push(webhook.secret_file.clone()),
            Target::Program(program) => programs.push(program),
        }
    }
    programs.into_iter().for_each(|program| program.protected.clone_from(&paths));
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
    Webhook { url: String, secret_file: &'c Path, ca: Option<&'c Path> },
    Program { program: Vec<&'c Path>, read: &'c [PathBuf], write: &'c [PathBuf], kea: bool },
}

impl<'c> HookText<'c> {
    pub(super) fn new(hook: &'c HookConfig) -> Self {
        let target = match &hook.target {
            Target::Webhook(WebhookConfig { url, secret_file, ca }) => {
                TargetText::Webhook { url: url.expose(), secret_file, ca: ca.as_deref() }
            }
            Target::Program(ProgramConfig { path, args, read, write, kea, .. }) => {
                let program = [path.as_path()].into_iter().chain(args.iter().map(Path::new)).collect();
                TargetText::Program { program, read, write, kea: *kea }
            }
        };
        let unit = UNITS.into_iter().find(|(_, bytes)| hook.queue_bytes.is_multiple_of(*bytes));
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
