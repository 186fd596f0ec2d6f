//! Validates the `[auto]` section.

use super::checker::Checker;
use crate::network::auto::{SHARDS, is_server_name};
use crate::network::error::Item;
use crate::network::model::Auto;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;
use std::collections::BTreeSet;

pub(super) fn check_auto(c: &mut Checker, wire: &v1::Network) -> Option<Auto> {
    let raw = wire.auto.as_ref()?;
    let mut report = |field, message: String| c.fail(Item::Auto, field, message);

    let mut frontends = Vec::new();
    let mut listed = BTreeSet::new();
    for name in &raw.frontends {
        match FrontendId::new(name) {
            Err(error) => report("frontends", error.to_string()),
            Ok(frontend) if !listed.insert(frontend.clone()) => {
                report("frontends", format!("`{name}` is listed twice"));
            }
            Ok(frontend) => frontends.push(frontend),
        }
    }
    if raw.frontends.is_empty() {
        report("frontends", "must list at least one frontend".to_owned());
    }

    if !SHARDS.contains(&raw.shards) || !raw.shards.is_power_of_two() {
        report("shards", "must be 2, 4, 8 or 16".to_owned());
    }
    if raw.buckets() == v1::BucketMode::Unspecified {
        report(
            "buckets",
            "must be `hot-standby` or `load-balancing`".to_owned(),
        );
    }
    if raw.answering() == v1::Answering::Unspecified {
        report("answering", "must be `buckets` or `any`".to_owned());
    }
    if raw.preference > u32::from(u8::MAX) {
        report("preference", "must be from 0 to 255".to_owned());
    }

    for (i, relationship) in wire.relationships.iter().enumerate() {
        if is_server_name(&relationship.name) {
            let message = format!(
                "`{}` is reserved for relationships created by [auto]; choose another name",
                relationship.name
            );
            c.fail(Item::Relationship(i), "name", message);
        }
    }

    Some(Auto {
        frontends,
        shards: raw.shards,
    })
}
