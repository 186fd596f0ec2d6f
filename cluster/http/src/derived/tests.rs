use leasehold_client::json::field::{Form, NEVER, fields};
use leasehold_client::json::{DESCRIPTORS, output, schema};
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};
use serde_json::{Value, json};

use super::grpc::method;
use super::{input, table};

#[test]
fn every_administrative_rpc_has_a_route() {
    // These belong to nodes, or to one node's files, and the store refuses to take them from a gateway.
    let not_forwarded = [
        "Raft",
        "FrontendSession",
        "Recovery",
        "Renew",
        "InstallSigner",
        "CheckToken",
        "MergeCredentials",
    ];
    let in_server = ["CreateSession", "DeleteSession"];
    let is_exempt = |name: &str| not_forwarded.contains(&name) || in_server.contains(&name);
    let routes = table::routes()
        .into_iter()
        .chain(crate::resources::routes());
    let covered: Vec<_> = routes
        .flat_map(|route| route.rpcs)
        .map(|name| method(name).expect(name))
        .collect();
    for service in DESCRIPTORS
        .services()
        .filter(|service| !is_exempt(service.name()))
    {
        for rpc in service.methods().filter(|rpc| !is_exempt(rpc.name())) {
            assert!(
                covered.contains(&rpc),
                "add {} to derived/table.rs",
                rpc.full_name()
            );
        }
    }
}

/// A new timestamp that is not declared would silently be a plain number.
#[test]
fn forms_agree_with_the_comments() {
    fn check(message: &MessageDescriptor, has_clock: bool) {
        for field in fields(message)
            .iter()
            .filter(|field| !["after", "next"].contains(&&*field.name))
        {
            let comment = schema::comment(&field.proto.parent_file(), field.proto.path());
            let is_right = match &field.form {
                Form::Message(inner) => {
                    check(inner, has_clock);
                    inner.name() != "ReconfigureSecret" && !field.proto.is_map()
                }
                Form::ClusterTime => has_clock && comment.contains("cluster time"),
                Form::Address => comment.contains("16 bytes"),
                Form::Hex => ["relay_chain", "relay_id"].contains(&&*field.name),
                Form::Number => {
                    matches!(field.proto.kind(), Kind::Uint32 | Kind::Uint64)
                        && !comment.contains("cluster time")
                        && !comment.contains("Unix time")
                }
                _ => true,
            };
            assert!(
                is_right,
                "{} is not {:?}; see json/forms.rs",
                field.proto.full_name(),
                field.form
            );
        }
    }
    for name in table::routes().into_iter().flat_map(|route| route.rpcs) {
        let rpc = method(name).unwrap();
        check(&rpc.input(), false);
        if !["Admin/Trace", "Admin/Backup"].contains(&name) {
            check(
                &rpc.output(),
                rpc.output().get_field_by_name("cluster_time_ms").is_some(),
            );
        }
    }
}

fn round_trip(change: &Value) -> Result<Value, String> {
    let page = DESCRIPTORS
        .get_message_by_name("leasehold.v1.HistoryPage")
        .unwrap();
    let mut message = DynamicMessage::new(page.clone());
    input::set(&mut message, &fields(&page)[0], &json!([change]))?;
    Ok(output::to_json(&message)["changes"][0].take())
}

#[test]
fn values_are_written_as_people_write_them() {
    let change = json!({
        "at": "2026-03-01T13:30:00.250Z", "since": null, "until": NEVER,
        "index": 7, "place": 0, "kind": "leased", "frontend": "", "is_inherited": true, "delay_ms": 2500,
        "holder": {
            "prefix": "2001:db8:100::/56", "duid": "0003000102005e100001", "kind": "pd", "iaid": 1,
            "link": "lan", "pool": "lan", "client_interface": "18446744073709551615",
            "path": {
                "relay": "2001:db8::1", "link_address": null, "peer_address": "fe80::1",
                "interface_id": "<b>:7", "remote_id": "3561:0x00ff", "subscriber_id": "0x0a",
                "link_layer": "02:00:5e:10:00:01",
            },
        },
    });
    let mut listed = round_trip(&change).unwrap();
    assert_eq!(round_trip(&listed).as_ref(), Ok(&listed));
    assert_eq!(
        listed.as_object_mut().unwrap().remove("resource").unwrap()["address"],
        "2001:db8:100::/56"
    );
    assert_eq!(listed, change);
}

#[test]
fn errors_name_the_field() {
    for (change, expected) in [
        (
            json!({ "holder": { "iaid": 1_u64 << 32 } }),
            "`changes[0]`: `holder`: `iaid`: the maximum",
        ),
        (
            json!({ "holder": { "prefix": "10.0.0.1" } }),
            "is not an IPv6 address",
        ),
        (json!({ "frontent": "fe-a" }), "did you mean `frontend`?"),
        (
            json!({ "at": "2026-03-01 13:30" }),
            "`at`: expected an RFC 3339 time",
        ),
        (json!({ "kind": 1 }), "`kind`: expected leased or renewed"),
        (
            json!({ "index": false }),
            "`index`: expected a whole number",
        ),
    ] {
        let error = round_trip(&change).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
