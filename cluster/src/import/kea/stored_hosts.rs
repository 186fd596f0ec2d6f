//! Reads the hosts in Kea's databases, and puts them among the reservations of its file.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use serde_json::{Value, json};

use super::database::{Database, Dialect};
use super::node::{Json, Node};
use super::{server_of, subnets};
use crate::import::report::Judged;
use crate::import::values;

/// The keys of a reservation for Kea's numbers of identifiers.
const IDENTIFIERS: [&str; 5] = ["hw-address", "duid", "circuit-id", "client-id", "flex-id"];

/// Adds them to the subnets that they name, or to the server.
pub(super) fn add(root: &mut Node) -> Result<(), String> {
    let server = server_of(root)?;
    let mut by_subnet: BTreeMap<u32, Vec<Node>> = BTreeMap::new();
    for node in server.get("hosts-database").into_iter().chain(server.list("hosts-databases")) {
        let Some(database) = Database::of(node) else { continue };
        let (name, hosts) = (Rc::from(format!("{}, host_id", database.name())), read(&database)?);
        node.change(format!("read {} DHCPv6 host reservations for the CSV file", hosts.len()));
        for (id, (subnet, host)) in hosts {
            by_subnet.entry(subnet).or_default().push(node_of(host, &name, id));
        }
    }
    let places = subnets::numbered(server).into_iter().chain([(0, server)]);
    let mut places: BTreeMap<*const Node, Vec<Node>> =
        places.filter_map(|(id, node)| Some((std::ptr::from_ref(node), by_subnet.remove(&id)?))).collect();
    // Those of a subnet that the file lacks are global ones that count as left out.
    for (id, hosts) in by_subnet {
        hosts.iter().for_each(|host| host.leave_out(format!("subnet {id} is not in the Kea configuration")));
        places.entry(std::ptr::from_ref(server)).or_default().extend(hosts);
    }
    put(root, &mut places);
    Ok(())
}

/// Goes to the inner nodes first: one that grows moves those inside it, and they are known by where they lie.
fn put(node: &mut Node, places: &mut BTreeMap<*const Node, Vec<Node>>) {
    let hosts = places.remove(&std::ptr::from_ref(node));
    let list = node_of(json!([]), &node.file, node.line);
    match &mut node.value {
        Json::Scalar(_) => {}
        Json::List(items) => items.iter_mut().for_each(|item| put(item, places)),
        Json::Map(members) => {
            members.iter_mut().for_each(|(_, member)| put(member, places));
            let Some(hosts) = hosts else { return };
            if !members.iter().any(|(key, _)| key == "reservations") {
                members.push(("reservations".to_owned(), list));
            }
            let list =
                members.iter_mut().find(|(key, _)| key == "reservations").map(|(_, list)| &mut list.value);
            if let Some(Json::List(items)) = list {
                items.extend(hosts);
            }
        }
    }
}

fn node_of(value: Value, file: &Rc<str>, line: usize) -> Node {
    let value = match value {
        Value::Array(items) => Json::List(items.into_iter().map(|item| node_of(item, file, line)).collect()),
        Value::Object(members) => {
            Json::Map(members.into_iter().map(|(key, value)| (key, node_of(value, file, line))).collect())
        }
        scalar => Json::Scalar(scalar),
    };
    Node { file: Rc::clone(file), line, value, comments: RefCell::default(), verdict: RefCell::default() }
}

fn text(hex: &str) -> String {
    String::from_utf8_lossy(&values::binary(hex).unwrap_or_default()).into_owned()
}

fn push(host: &mut Value, key: &str, item: Value) {
    match &mut host[key] {
        Value::Array(items) => items.push(item),
        none => *none = json!([item]),
    }
}

/// The hosts by their numbers: the subnet, and the reservation as the file would have it.
fn read(database: &Database<'_>) -> Result<BTreeMap<usize, (u32, Value)>, String> {
    let sql = database.dialect;
    let flag = |column| format!("CASE WHEN {column} THEN 1 ELSE 0 END");
    // Later releases of Kea have more columns.
    let schema = if sql == Dialect::MySql { "DATABASE()" } else { "current_schema()" };
    let if_there = |table: &str, column: &str, selected: String| -> Result<String, String> {
        let found = database.ask(&format!(
            "SELECT 1 FROM information_schema.columns WHERE table_name = '{table}' AND column_name = '{column}' AND table_schema = {schema}"
        ))?;
        Ok(if found.is_empty() { "''".to_owned() } else { selected })
    };
    let of_hosts = database.ask(&format!(
        "SELECT host_id, dhcp6_subnet_id, dhcp_identifier_type, {}, {}, {} FROM hosts WHERE dhcp6_subnet_id IS NOT NULL",
        sql.hex("dhcp_identifier"),
        sql.hex_of_text("hostname"),
        sql.hex_of_text("dhcp6_client_classes"),
    ))?;
    let reserved = database.ask(&format!(
        "SELECT host_id, {}, prefix_len, type, {} FROM ipv6_reservations ORDER BY reservation_id",
        sql.address("ipv6_reservations"),
        if_there("ipv6_reservations", "excluded_prefix_len", flag("excluded_prefix_len > 0"))?
    ))?;
    let options = database.ask(&format!(
        "SELECT host_id, code, {}, {}, {}, {}, {}, {} FROM dhcp6_options WHERE host_id IS NOT NULL ORDER BY option_id",
        sql.hex("value"),
        sql.hex_of_text("formatted_value"),
        sql.hex_of_text("space"),
        flag("persistent"),
        if_there("dhcp6_options", "cancelled", flag("cancelled"))?,
if_there("dhcp6_options", "client_classes", sql.hex_of_text("client_classes"))?,
    ))?;
    let mut hosts = BTreeMap::new();
    for row in of_hosts.lines() {
        let [id, subnet, kind, identifier, name, classes] = row.split('\t').collect::<Vec<_>>()[..] else {
            continue;
        };
        let kind = kind.parse().ok().and_then(|kind: usize| IDENTIFIERS.get(kind)).unwrap_or(&"identifier");
        let mut host = json!({ *kind: identifier, "hostname": text(name) });
        for class in text(classes).split(',').map(str::trim).filter(|class| !class.is_empty()) {
            push(&mut host, "client-classes", class.into());
        }
        // PostgreSQL's column was signed at first.
        let subnet = subnet.parse().or_else(|_| subnet.parse().map(i32::cast_unsigned));
        hosts.extend(id.parse().ok().zip(subnet.ok().map(|subnet| (subnet, host))));
    }
    for row in reserved.lines().chain(options.lines()) {
        let cells: Vec<&str> = row.split('\t').collect();
        let Some((_, host)) = cells[0].parse().ok().and_then(|id| hosts.get_mut(&id)) else { continue };
        match cells[1..] {
            [address, length, "2", excludes] => {
                push(host, "prefixes", format!("{address}/{length}").into());
                if excludes == "1" {
                    push(host, "excluded-prefixes", address.into());
                }
            }
            [address, _, _, _] => push(host, "ip-addresses", address.into()),
            [code, octets, words, space, always, never, classes] => {
                let data = if words.is_empty() { octets.to_owned() } else { text(words) };
                let option = json!({
                    "code": code.parse::<u32>().unwrap_or(0), "space": text(space), "csv-format": !words.is_empty(),
                    "data": data, "always-send": always == "1", "never-send": never == "1",
                    "client-classes": serde_json::from_str::<Value>(&text(classes)).unwrap_or(json!([])),
                });
                push(host, "option-data", option);
            }
            _ => {}
        }
    }
    Ok(hosts)
}
