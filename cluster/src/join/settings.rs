//! Puts the cluster's shared settings into a new node file, and says what must be added to them on this machine.

use std::path::Path;

use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_proto::v1::{SharedSettings, SharedTable};
use leasehold_proto_grpc::identity::Role;
use toml_edit::{DocumentMut, Item, Key, Value};

use crate::config::shared::{FRONTEND_TABLES, SIGN_ON, STORE_TABLES, missing_files};

/// Returns `defaults`, the text of the new node file `file`, with the cluster's settings in place of its own.
pub(super) fn adopt(
    defaults: &str,
    settings: Option<&SharedSettings>,
    role: Role,
    file: &Path,
) -> Result<String, Failure> {
    let Some(settings) = settings else {
        output::eprint(format_args!(
            "warning: no other {} has reported its settings, so {} has the defaults. If there is one, compare their files.",
            peer(role),
            file.display()
        ));
        return Ok(defaults.to_owned());
    };

    let mut document: DocumentMut = defaults.parse().map_err(Failure::other)?;
    let headers = match role {
        Role::Store => STORE_TABLES,
        _ => FRONTEND_TABLES,
    };
    let has_http = document.contains_key("http");

    let mut added = String::new();
    for table in &settings.tables {
        if headers.contains(&table.header.as_str()) && (has_http || table.header != SIGN_ON) {
            added += &table_text(table, document.get(&table.header))?;
        }
    }
    for header in headers {
        document.remove(header);
    }

    Ok(format!("{document}{added}"))
}

/// Keeps the comment and the directory of the `default` table. A table that lacks a secret is commented out.
fn table_text(table: &SharedTable, default: Option<&Item>) -> Result<String, Failure> {
    let default = default.and_then(Item::as_table);
    let mut text = match table.name.as_str() {
        "" => format!("[{}]\n", table.header),
        name => format!("[[{}]]\nname = {}\n", table.header, Value::from(name)),
    };

    if let Some(folder) = default.and_then(|default| default.get("folder")?.as_str()) {
        text += &format!("folder = {}\n", Value::from(folder));
    }
    for setting in &table.settings {
        let value: Value = setting.value.parse().map_err(Failure::other)?;
        let mark = if setting.is_incomplete {
            " INCOMPLETE"
        } else {
            ""
        };
        text += &format!("{} = {value}{mark}\n", Key::new(&setting.key));
    }

    if incomplete_keys(table).is_empty() {
        let comment = default.and_then(|default| default.decor().prefix()?.as_str());
        return Ok(format!("{}{text}", comment.unwrap_or("\n")));
    }
    let lines: String = text.lines().map(|line| format!("# {line}\n")).collect();
    Ok(format!(
        "\n# Take the incomplete values from another node's file, and uncomment this table.\n{lines}"
    ))
}

fn incomplete_keys(table: &SharedTable) -> Vec<&str> {
    let incomplete = table.settings.iter().filter(|it| it.is_incomplete);
    incomplete.map(|setting| setting.key.as_str()).collect()
}

/// Call this once the credentials are written, because the settings may name those files too.
pub(super) fn report_remaining_steps(settings: &SharedSettings, role: Role, file: &Path) {
    let mut steps = Vec::new();
    for table in &settings.tables {
        let title = table.title();
        for path in missing_files(table, file) {
            steps.push(format!("{title}: copy {}", path.display()));
        }

        let keys = incomplete_keys(table).join("` and `");
        if !keys.is_empty() {
            steps.push(format!(
                "{title}: complete `{keys}` in {}, and uncomment the table",
                file.display()
            ));
        }
    }
    if steps.is_empty() {
        return;
    }

    let steps = Vec::from_iter(steps.iter().map(|step| output::sanitize(step))).join("\n  ");
    output::eprint(format_args!(
        "warning: secrets and programs are not sent to a new node. Take these from another {}:\n  {steps}\n\
         The node runs without these tables until you have done that and restarted it.",
        peer(role)
    ));
}

fn peer(role: Role) -> &'static str {
    match role {
        Role::Store => "store node",
        _ => "frontend",
    }
}
