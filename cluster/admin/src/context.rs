//! `leasehold context`: manages named admin profiles and selects the current one.

use std::io::Write;

use clap::{Args, Subcommand};
use leasehold_client::{CONTEXT_ENV, Contexts};
use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_common::output;
use leasehold_common::table::{table, text};
use leasehold_config::AdminProfile;
use leasehold_proto_grpc::tls::SecurityConfig;
use serde::Serialize;

use crate::connection::{ProfileSource, StoreArguments};

/// Arguments of `leasehold context`.
#[derive(Args, Debug)]
pub struct ContextCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Add a context.
    ///
    /// With -c, the context links to an existing profile and follows later changes to it. With --store, --ca,
    /// --cert and --key, a new profile is created.
    Add {
        /// Context name (lowercase letters, digits, `-` and `.`).
        name: String,
        /// Succeed if the context already exists with the same settings.
        #[arg(long)]
        if_missing: bool,
        #[command(flatten)]
        store: Box<StoreArguments>,
    },
    /// Set the current context.
    ///
    /// The setting applies to all of your shells. LEASEHOLD_CONTEXT and --context override it.
    Use {
        /// Context name.
        #[arg(required_unless_present = "none")]
        context: Option<String>,
        /// Clear the current context and use /etc/leasehold/admin.toml.
        #[arg(long, conflicts_with = "context")]
        none: bool,
    },
    /// List contexts, marking the current one with `*`.
    List {
        /// Output format.
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// Show a context's profile, store nodes and certificate.
    Show {
        /// Context name [default: the current context].
        context: Option<String>,
        /// Output format.
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// Remove a context.
    ///
    /// Certificates and any profile linked with -c are not deleted.
    Remove {
        /// Context name.
        context: String,
    },
}

/// The JSON form, whose field names are stable.
#[derive(Serialize)]
struct ContextView {
    name: String,
    in_use: bool,
    profile: String,
    store: Vec<String>,
    certificate: Option<String>,
    /// Why the profile cannot be read.
    problem: Option<String>,
}

pub fn run(command: &ContextCommand) -> Result<(), Failure> {
    let contexts = Contexts::for_user()?;
    output::print(match &command.action {
        Action::Add {
            name,
            if_missing,
            store,
        } => add(&contexts, name, store, *if_missing)?,
        Action::Use { context, .. } => switch_to(&contexts, context.as_deref())?,
        Action::List { output } => {
            let views: Result<Vec<_>, _> = contexts
                .names()
                .iter()
                .map(|name| view(&contexts, name))
                .collect();
            output.render(&views?, |views| rows(views))?
        }
        Action::Show { context, output } => {
            let none = || Failure::other("no context is in use; see `leasehold context list`");
            let name = context.clone().or(Contexts::selected()?).ok_or_else(none)?;
            output.render(&view(&contexts, &name)?, details)?
        }
        Action::Remove { context } => {
            contexts.remove(context)?;
            if contexts.current()?.as_ref() == Some(context) {
                format!("Removed context {context}. {}", switch_to(&contexts, None)?)
            } else {
                format!("Removed context {context}.")
            }
        }
    })
}

fn add(
    contexts: &Contexts,
    name: &str,
    store: &StoreArguments,
    if_missing: bool,
) -> Result<String, Failure> {
    let Some(source) = store.explicit_source() else {
        let message = "no cluster specified; pass a profile with -c FILE, or --store with --ca, --cert and --key";
        return Err(Failure::usage(message));
    };

    // Validate the profile and certificate now rather than on first use.
    store.access()?;

    let existing = contexts.profile(name).ok().filter(|_| if_missing);
    let unchanged = format!("Nothing was changed, because context {name} already exists.");
    if let ProfileSource::File(profile) = source {
        if existing.is_some_and(|file| file.canonicalize().ok() == profile.canonicalize().ok()) {
            return Ok(unchanged);
        }
        contexts.add(name, |file| {
            std::os::unix::fs::symlink(std::path::absolute(profile)?, file)
        })?;
    } else {
        let mut profile = store.profile()?;
        let other = |error: &dyn std::error::Error| Failure::other(error);
        if let SecurityConfig::Tls(files) = &mut profile.security {
            for path in [&mut files.ca, &mut files.cert, &mut files.key]
                .into_iter()
                .chain(&mut files.crl)
            {
                *path = std::path::absolute(&*path).map_err(|error| other(&error))?;
            }
        }
        if existing.is_some_and(|file| AdminProfile::load(&file).is_ok_and(|old| old == profile)) {
            return Ok(unchanged);
        }

        let text = profile.to_toml().map_err(|error| other(&error))?;
        contexts.add(name, |file| {
            std::fs::File::create_new(file)?.write_all(text.as_bytes())
        })?;
    }

    Ok(format!(
        "Added context {name}. To switch to it, run `leasehold context use {name}`."
    ))
}

fn switch_to(contexts: &Contexts, name: Option<&str>) -> Result<String, Failure> {
    if let Some(name) = name {
        // Fails if there is no such context.
        contexts.profile(name)?;
    }
    contexts.set_current(name)?;

    if let Some(other) = Contexts::selected()?.filter(|selected| Some(selected.as_str()) != name) {
        output::eprint(format_args!(
            "warning: this shell will keep using context `{other}` until you unset {CONTEXT_ENV}"
        ));
    }

    Ok(name.map_or_else(
        || "No context is in use.".to_owned(),
        |name| format!("Switched to context {name}."),
    ))
}

fn view(contexts: &Contexts, name: &str) -> Result<ContextView, Failure> {
    let file = contexts.profile(name)?;
    let profile = AdminProfile::load(&file);
    Ok(ContextView {
        name: name.to_owned(),
        in_use: Contexts::selected()?.as_deref() == Some(name),
        profile: file.display().to_string(),
        store: profile
            .as_ref()
            .map(|profile| profile.store.clone())
            .unwrap_or_default(),
        certificate: match &profile {
            Ok(AdminProfile {
                security: SecurityConfig::Tls(files),
                ..
            }) => Some(files.cert.display().to_string()),
            _ => None,
        },
        problem: profile.err().map(|errors| errors.to_string()),
    })
}

fn rows(views: &[ContextView]) -> String {
    let mut rows = table(["", "context", "store", "profile"]);
    for view in views {
        let store = if view.problem.is_some() {
            "(cannot read profile)".to_owned()
        } else {
            view.store.join(" ")
        };
        rows.add_row([
            if view.in_use { "*" } else { "" },
            &view.name,
            &store,
            &view.profile,
        ]);
    }
    text(&rows)
}

fn details(view: &ContextView) -> String {
    let details = [
        (
            "context",
            Some(format!(
                "{}{}",
                view.name,
                if view.in_use { " (in use)" } else { "" }
            )),
        ),
        ("profile", Some(view.profile.clone())),
        (
            "store",
            view.problem.is_none().then(|| view.store.join(" ")),
        ),
        ("certificate", view.certificate.clone()),
        ("problem", view.problem.clone()),
    ];
    let lines = details
        .into_iter()
        .filter_map(|(label, value)| Some(format!(" {label:<11}  {}", value?)));
    lines.collect::<Vec<_>>().join("\n")
}
