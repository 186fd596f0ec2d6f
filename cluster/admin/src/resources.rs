//! The grammar that all resources share: `list` and `show NAME`, under a plural or singular name.
//!
//! A resource's command lists by default. [`add_verbs`] gives it those of the two subcommands that it does not define
//! itself. They still parse as that default, and [`Selection`] says which of its rows to print.

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use leasehold_client::selectors::parse_lease;
use leasehold_common::exit::Failure;
use serde::Serialize;
use serde_json::{Value, json};

/// The argument of `show`.
pub const NAME_ID: &str = "shown";
const LIMIT_ID: &str = "rows";

#[derive(Debug)]
struct Resource {
    command: &'static str,
    noun: &'static str,
    /// The paths of the JSON fields that identify a row. If there are none, no `show` is added.
    keys: &'static [&'static str],
    key_help: &'static str,
}

static RESOURCES: [Resource; 16] = [
    Resource::new("leases", "lease"),
    Resource::new("hosts", "host reservation").by(
        &["name"],
        "Reservation name, or the line or MAC address under which an answer is listed",
    ),
    Resource::new("links", "link").by(&["name"], "Link name"),
    Resource::new("pools", "pool").by(
        &["name"],
        "Pool name. If `auto` has split the pool, its parts are added up",
    ),
    Resource::new("frontends", "frontend").by(&["name"], "Frontend name"),
    Resource::new("nodes", "store node").by(&["name"], "Node name"),
    Resource::new("tokens", "token").by(&["name", "id"], "Token name or ID"),
    Resource::new("hooks", "hook").by(&["name"], "Hook name"),
    Resource::new("lookups", "lookup").by(&["name"], "Lookup name"),
    Resource::new("names", "DNS name").by(&["fqdn", "address"], "DNS name or address"),
    Resource::new("registrations", "registration")
        .by(&["registration/address"], "Registered address"),
    Resource::new("ranges", "range").by(&["first"], "First address of the range"),
    Resource::new("events", "event").by(&["number"], "Event number"),
    Resource::new("conflicts", "conflict").by(&["number"], "Conflict number"),
    Resource::new("audit", "audit record").by(&["number"], "Record number"),
    Resource::new("samples", "sample"),
];

impl Resource {
    const fn new(command: &'static str, noun: &'static str) -> Self {
        Self {
            command,
            noun,
            keys: &[],
            key_help: "",
        }
    }

    const fn by(self, keys: &'static [&'static str], key_help: &'static str) -> Self {
        Self {
            keys,
            key_help,
            ..self
        }
    }

    fn named(name: &str) -> Option<&'static Self> {
        RESOURCES
            .iter()
            .find(|resource| [resource.command, resource.singular()].contains(&name))
    }

    fn singular(&self) -> &'static str {
        self.command.trim_end_matches('s')
    }

    fn show(&self) -> Option<Command> {
        let value_name = match *self.keys.first()? {
            "name" | "fqdn" => "NAME",
            "number" => "NUMBER",
            _ => "ADDRESS",
        };
        let name = Arg::new(NAME_ID)
            .value_name(value_name)
            .help(self.key_help)
            .required(true);
        Some(
            Command::new("show")
                .about(format!("Show one {}", self.noun))
                .arg(name),
        )
    }
}

/// Completes a resource's command. Other commands are returned unchanged.
pub(crate) fn add_verbs(mut command: Command) -> Command {
    let Some(resource) = Resource::named(command.get_name()) else {
        return command;
    };
    // These are commands of their own.
    if !["lease", "frontend", "audit"].contains(&resource.singular()) {
        command = command.alias(resource.singular());
    }

    if command.find_subcommand("list").is_none() {
        // clap copies the values of global options up to the parent, which is what parses them.
        let filters = command
            .get_arguments()
            .map(|filter| filter.clone().global(true));
        let about = format!("List {}s (the default)", resource.noun);
        let list = Command::new("list").about(about).args(filters);
        command = command.subcommand(list);
    }

    let has_limit = |list: &Command| list.get_arguments().any(|own| own.get_id() == "limit");
    if !command.find_subcommand("list").is_some_and(has_limit) {
        let limit = Arg::new(LIMIT_ID)
            .long("limit")
            .value_name("N")
            .value_parser(clap::value_parser!(usize))
            .help("List only the first N [default: no limit]");
        command = command
            .arg(limit.clone())
            .mut_subcommand("list", |list| list.arg(limit.global(true)));
    }

    command
        .subcommands(resource.show())
        .mut_subcommands(|verb| {
            let order = match verb.get_name() {
                "list" => 0,
                "show" => 1,
                _ => verb.get_display_order() + 2,
            };
            verb.display_order(order)
        })
}

/// The values of the arguments that [`add_verbs`] has added.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    shown: Option<(&'static Resource, String)>,
    pub(crate) limit: Option<usize>,
}

impl Selection {
    /// The argument of `show`.
    pub(crate) fn name(&self) -> Option<&str> {
        self.shown.as_ref().map(|(_, name)| name.as_str())
    }

    pub(crate) fn matches(&self, row: &impl Serialize) -> bool {
        let Some((resource, name)) = &self.shown else {
            return true;
        };

        let row = json!(row);
        resource
            .keys
            .iter()
            .any(|key| match row.pointer(&format!("/{key}")) {
                Some(Value::String(text)) => canonical(text) == canonical(name),
                Some(Value::Number(number)) => number.as_u64() == name.parse().ok(),
                _ => false,
            })
    }

    /// The row to show, of those that match.
    pub(crate) fn only<'r, R>(&self, rows: &'r [R]) -> Result<&'r R, Failure> {
        let Some((Resource { command, noun, .. }, name)) = &self.shown else {
            return Err(Failure::usage("expected `show NAME`"));
        };

        let problem = match rows {
            [row] => return Ok(row),
            [] => format!("there is no {noun} `{name}`"),
            _ => format!("several {noun}s match `{name}`"),
        };
        Err(Failure::other(format!(
            "{problem}; see `leasehold {command} list`"
        )))
    }
}

/// Addresses and DNS names have several spellings.
fn canonical(name: &str) -> String {
    match parse_lease(name) {
        Ok(address) => address.to_string(),
        Err(_) => name.trim_end_matches('.').to_lowercase(),
    }
}

impl FromArgMatches for Selection {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let Some((command, matches)) = matches.subcommand() else {
            return Ok(Self::default());
        };

        let verb = matches.subcommand().map(|(_, verb)| verb);
        let name = verb.and_then(|verb| verb.try_get_one::<String>(NAME_ID).ok()?);
        let limit = matches.try_get_one::<usize>(LIMIT_ID).ok().flatten();
        Ok(Self {
            shown: Resource::named(command).zip(name.cloned()),
            limit: limit.copied().filter(|limit| *limit > 0),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Adds nothing, because the arguments belong to the resources' subcommands.
impl Args for Selection {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
