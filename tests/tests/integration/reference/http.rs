//! The table of HTTP routes and roles, from a running node's OpenAPI document. `http/routes.rs` tests each cell.

use serde_json::Value;

use super::{expect_current, row, table};
use crate::http::site::{Client, Site};

pub(crate) const ROLES: [&str; 3] = ["admin", "operator", "viewer"];

pub(crate) struct Operation {
    /// The method and the path.
    pub(crate) line: String,
    /// For each of [`ROLES`].
    pub(crate) allowed: [bool; 3],
    pub(crate) needs_confirmation: bool,
    summary: String,
}

/// A role may use a route if the manual's table, which the store's tests check, allows it all of the route's RPCs.
pub(crate) fn operations(api: &Client) -> Vec<Operation> {
    let permissions = read("docs/reference/permissions.md");
    let allows = |rpc: &Value, role: usize| {
        let start = format!("| `{}` |", rpc.as_str().unwrap());
        let cells = permissions
            .lines()
            .find_map(|line| line.strip_prefix(&start))
            .expect(&start);
        cells.split('|').nth(2 + role) == Some(" yes ")
    };
    let mut operations = Vec::new();
    for (path, methods) in api.get("/v1/openapi.json").expect(200)["paths"]
        .as_object()
        .unwrap()
    {
        operations.extend(
            methods
                .as_object()
                .unwrap()
                .iter()
                .map(|(method, operation)| Operation {
                    line: format!("{} {path}", method.to_uppercase()),
                    allowed: [0, 1, 2].map(|role| {
                        operation["x-rpcs"]
                            .as_array()
                            .unwrap()
                            .iter()
                            .all(|rpc| allows(rpc, role))
                    }),
                    needs_confirmation: operation["parameters"]
                        .as_array()
                        .unwrap()
                        .iter()
                        .any(|one| one["name"] == "confirm"),
                    summary: operation["summary"].as_str().unwrap().to_owned(),
                }),
        );
    }
    operations
}

fn read(file: &str) -> String {
    std::fs::read_to_string(format!("{}/../{file}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[test]
fn the_route_table_is_current() {
    let file = "docs/reference/http.md";
    let mark = "<!-- `make reference` generates the rest of this page. -->\n";
    let mut page = read(file).split_inclusive(mark).next().unwrap().to_owned();
    page += &table(&["Route", "Admin", "Operator", "Viewer", "Description"]);
    let site = Site::start_with(1, |_| {});
    for Operation {
        line,
        allowed,
        summary,
        ..
    } in operations(&site.client("viewer"))
    {
        let [admin, operator, viewer] =
            allowed.map(|is_allowed| if is_allowed { "yes" } else { "" });
        page += &row(&[&format!("`{line}`"), admin, operator, viewer, &summary]);
    }
    expect_current(file, &page);
}
