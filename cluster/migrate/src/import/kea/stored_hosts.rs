//! Reads the hosts in Kea's databases and merges them into the parsed configuration as reservations.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use serde_json::{Value, json};

use super::database::{Database, Dialect};
use super::node::{Json, Node, server_of};
use super::subnet_ids;
use crate::import::report::HasVerdict;
use crate::import::values;

/// Reservation keys, indexed by Kea's identifier type.
const IDENTIFIERS: [&str; 5] = ["hw-address", "duid", "circuit-id", "client-id", "flex-id"];

/// Adds each database host to its subnet, or to the global reservations.
pub(super) fn add(root: &mut Node) -> Result<(), String> {
    let server = server_of(root)?;
    let mut by_subnet: BTreeMap<u32, Vec<Node>> = BTreeMap::new();
    for node in server
        .get("hosts-database")
        .into_iter()
        .chain(server.list("hosts-databases"))
    {
        let Some(database) = Database::from_node(node) else {
            continue;
        };

        let name = Rc::from(format!("{}, host_id", database.name()));
        let hosts = read(&database)?;
        node.mark_changed(format!(
            "read {} DHCPv6 host reservations for the CSV file",
            hosts.len()
        ));
        for (id, (subnet, host)) in hosts {
            by_subnet
                .entry(subnet)
                .or_default()
                .push(to_node(host, &name, id));
        }
    }

    let targets = subnet_ids::with_ids(server)
        .into_iter()
        .chain([(0, server)]);
    let mut targets: BTreeMap<*const Node, Vec<Node>> = targets
        .filter_map(|(id, node)| Some((std::ptr::from_ref(node), by_subnet.remove(&id)?)))
        .collect();

    // Hosts of an unknown subnet are attached globally and marked as skipped.
    for (id, hosts) in by_subnet {
        for host in hosts.iter() {
            host.mark_skipped(format!("subnet {id} is not in the Kea configuration"));
        }
        targets
            .entry(std::ptr::from_ref(server))
            .or_default()
            .extend(hosts);
    }

    insert_hosts(root, &mut targets);
    Ok(())
}

/// Visits children first: nodes are identified by address, and growing a node moves its children.
fn insert_hosts(node: &mut Node, targets: &mut BTreeMap<*const Node, Vec<Node>>) {
    let hosts = targets.remove(&std::ptr::from_ref(node));
    let list = to_node(json!([]), &node.file, node.line);
    match &mut node.value {
        Json::Scalar(_) | Json::Bytes(_) => {}
        Json::List(items) => {
            for item in items.iter_mut() {
                insert_hosts(item, targets);
            }
        }
        Json::Map(members) => {
            for (_, member) in members.iter_mut() {
                insert_hosts(member, targets);
            }

            let Some(hosts) = hosts else { return };
            if !members.iter().any(|(key, _)| key == "reservations") {
                members.push(("reservations".to_owned(), list));
            }
            let list = members
                .iter_mut()
                .find(|(key, _)| key == "reservations")
                .map(|(_, list)| &mut list.value);
            if let Some(Json::List(items)) = list {
                items.extend(hosts);
            }
        }
    }
}

fn to_node(value: Value, file: &Rc<str>, line: usize) -> Node {
    let value = match value {
        Value::Array(items) => Json::List(
            items
                .into_iter()
                .map(|item| to_node(item, file, line))
                .collect(),
        ),
        Value::Object(members) => Json::Map(
            members
                .into_iter()
                .map(|(key, value)| (key, to_node(value, file, line)))
                .collect(),
        ),
        scalar => Json::Scalar(scalar),
    };
    Node {
        file: Rc::clone(file),
        line,
        value,
        comments: RefCell::default(),
        verdict: RefCell::default(),
    }
}

fn decode_text(hex: &str) -> String {
    String::from_utf8_lossy(&values::parse_binary(hex).unwrap_or_default()).into_owned()
}

fn push(host: &mut Value, key: &str, item: Value) {
    match &mut host[key] {
        Value::Array(items) => items.push(item),
        none => *none = json!([item]),
    }
}

/// Returns each host's subnet ID and JSON reservation, keyed by host ID.
fn read(database: &Database<'_>) -> Result<BTreeMap<usize, (u32, Value)>, String> {
    let sql = database.dialect;
    let flag = |column| format!("CASE WHEN {column} THEN 1 ELSE 0 END");

    let host_rows = database.query(&format!(
        "SELECT host_id, dhcp6_subnet_id, dhcp_identifier_type, {}, {}, {} FROM hosts WHERE dhcp6_subnet_id IS NOT NULL",
        sql.hex("dhcp_identifier"),
        sql.hex_of_text("hostname"),
        sql.hex_of_text("dhcp6_client_classes"),
    ))?;
    let reserved = database.query(&format!(
        "SELECT host_id, {}, prefix_len, type, {} FROM ipv6_reservations ORDER BY reservation_id",
        sql.address("ipv6_reservations"),
        optional_column(
            database,
            "ipv6_reservations",
            "excluded_prefix_len",
            flag("excluded_prefix_len > 0")
        )?
    ))?;
    let options = database.query(&format!(
        "SELECT host_id, code, {}, {}, {}, {}, {}, {} FROM dhcp6_options WHERE host_id IS NOT NULL ORDER BY option_id",
        sql.hex("value"),
        sql.hex_of_text("formatted_value"),
        sql.hex_of_text("space"),
        flag("persistent"),
        optional_column(database, "dhcp6_options", "cancelled", flag("cancelled"))?,
        optional_column(
database,
            "dhcp6_options",
            "client_classes",
            sql.hex_of_text("client_classes")
        )?,
    ))?;

    let mut hosts: BTreeMap<_, _> = host_rows.lines().filter_map(parse_host).collect();
    for row in reserved.lines().chain(options.lines()) {
        let cells: Vec<&str> = row.split('\t').collect();
        if let Some((_, host)) = cells[0].parse().ok().and_then(|id| hosts.get_mut(&id)) {
            add_detail(host, &cells[1..]);
        }
    }
    Ok(hosts)
}

/// Returns `selected` if the table has the column, or else an empty string. Later releases of Kea have more columns.
fn optional_column(
    database: &Database<'_>,
    table: &str,
    column: &str,
    selected: String,
) -> Result<String, String> {
    let schema = if database.dialect == Dialect::MySql {
        "DATABASE()"
    } else {
        "current_schema()"
    };
    let found = database.query(&format!(
        "SELECT 1 FROM information_schema.columns WHERE table_name = '{table}' AND column_name = '{column}' AND table_schema = {schema}"
    ))?;
    Ok(if found.is_empty() {
        "''".to_owned()
    } else {
        selected
    })
}

/// Turns a row of `hosts` into the host's ID, its subnet ID and its reservation.
fn parse_host(row: &str) -> Option<(usize, (u32, Value))> {
    let [id, subnet, kind, identifier, name, classes] = row.split('\t').collect::<Vec<_>>()[..]
    else {
        return None;
    };

    let kind = kind
        .parse()
        .ok()
        .and_then(|kind: usize| IDENTIFIERS.get(kind))
        .unwrap_or(&"identifier");
    let mut host = json!({ *kind: identifier, "hostname": decode_text(name) });
    for class in decode_text(classes)
        .split(',')
        .map(str::trim)
        .filter(|class| !class.is_empty())
    {
        push(&mut host, "client-classes", class.into());
    }

    // The PostgreSQL column is signed in older schemas.
    let subnet = subnet
        .parse()
        .or_else(|_| subnet.parse().map(i32::cast_unsigned));
    Some((id.parse().ok()?, (subnet.ok()?, host)))
}

/// Adds a row of `ipv6_reservations` or `dhcp6_options`, without its host ID. They differ in their number of cells.
fn add_detail(host: &mut Value, cells: &[&str]) {
    match *cells {
        [address, length, "2", excludes] => {
            push(host, "prefixes", format!("{address}/{length}").into());
            if excludes == "1" {
                push(host, "excluded-prefixes", address.into());
            }
        }
        [address, _, _, _] => push(host, "ip-addresses", address.into()),
        [code, bytes, formatted, space, always, never, classes] => {
            let data = if formatted.is_empty() {
                bytes.to_owned()
            } else {
                decode_text(formatted)
            };
            let option = json!({
                "code": code.parse::<u32>().unwrap_or(0), "space": decode_text(space), "csv-format": !formatted.is_empty(),
                "data": data, "always-send": always == "1", "never-send": never == "1",
                "client-classes": serde_json::from_str::<Value>(&decode_text(classes)).unwrap_or(json!([])),
            });
            push(host, "option-data", option);
        }
        _ => {}
    }
}
