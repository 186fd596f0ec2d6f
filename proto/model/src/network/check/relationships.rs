//! Validates relationships, their partners and pool membership.

use super::checker::{Checker, check_name, id_or_position};
use crate::network::error::Item;
use crate::network::model::Relationship;
use hashbrown::{HashMap, HashSet};
use leasehold_proto::types::{Duid, FrontendId, PoolId, RelationshipId};
use leasehold_proto::v1::{self, Answering, BucketMode};
use std::collections::BTreeSet;

/// Maps pool names to relationships.
pub(super) type PoolOwner<'w> = HashMap<&'w str, RelationshipId>;

pub(super) fn check_relationships<'w>(
    c: &mut Checker,
    wire: &'w v1::Network,
) -> (Vec<Relationship>, PoolOwner<'w>) {
    let mut names = HashSet::with_capacity(wire.relationships.len());
    let mut duids = BTreeSet::new();
    let mut owner = PoolOwner::with_capacity(wire.pools.len());
    let ids: HashMap<&str, u32> = wire
        .pools
        .iter()
        .enumerate()
        .map(|(i, p)| (p.name.as_str(), id_or_position(p.id, i)))
        .collect();

    let mut out: Vec<Relationship> = Vec::new();
    for (i, r) in wire.relationships.iter().enumerate() {
        let item = Item::Relationship(i);
        check_name(c, item, &r.name, &mut names);
        let id = RelationshipId(id_or_position(r.id, i));

        let mut pools = Vec::new();
        for pool in r.pools.iter().map(String::as_str) {
            match ids.get(pool) {
                None => {
                    let known = wire.pools.iter().map(|pool| pool.name.as_str());
                    c.unknown(item, "pools", ("pool", pool), known);
                }
                Some(_) if owner.get(pool) == Some(&id) => {
                    c.fail(item, "pools", format!("pool `{pool}` is listed twice"));
                }
                Some(_) if owner.contains_key(pool) => {
                    c.fail(
                        item,
                        "pools",
                        format!("pool `{pool}` is already in another relationship"),
                    );
                }
                Some(pool_id) => {
                    owner.insert(pool, id);
                    pools.push(PoolId(*pool_id));
                }
            }
        }

        let primary = frontend(c, item, "primary", &r.primary);
        let secondary = if r.secondary.is_empty() {
            None
        } else {
            frontend(c, item, "secondary", &r.secondary)
        };
        if secondary.is_some() && primary == secondary {
            c.fail(
                item,
                "secondary",
                "primary and secondary are the same frontend; omit `secondary` for a standalone frontend",
            );
        }

        if r.buckets() == BucketMode::Unspecified {
            c.fail(item, "buckets", "must be `hot-standby` or `load-balancing`");
        }
        if r.answering() == Answering::Unspecified {
            c.fail(item, "answering", "must be `buckets` or `any`");
        }
        let preference = u8::try_from(r.preference).unwrap_or_else(|_| {
            c.fail(item, "preference", "must be from 0 to 255");
            0
        });
        check_unique_duid(c, item, r, &mut duids);
        let former_server_duids = former_server_duids(c, item, r, &mut duids);

        // Use a placeholder if there is no server DUID yet. The store generates one and validates again.
        let duid_bytes: &[u8] = if r.server_duid.is_empty() {
            &[0, 4, 0]
        } else {
            &r.server_duid
        };
        match (primary, Duid::new(duid_bytes)) {
            (Some(primary), Ok(server_duid)) => out.push(Relationship {
                id,
                name: r.name.clone(),
                server_duid,
                former_server_duids,
                primary,
                secondary,
                pools,
                buckets: r.buckets(),
                answering: r.answering(),
                takeover_after_ms: r.takeover_after_ms,
                preference,
            }),
            (_, Err(e)) => c.fail(item, "server_duid", e.to_string()),
            (None, _) => {}
        }
    }
    (out, owner)
}

pub(super) fn check_unique_duid<'w>(
    c: &mut Checker,
    item: Item,
    relationship: &'w v1::Relationship,
    seen: &mut BTreeSet<&'w [u8]>,
) {
    let duid = relationship.server_duid.as_slice();
    if !duid.is_empty() && !seen.insert(duid) {
        c.fail(
            item,
            "server_duid",
            "already used by another relationship; each needs a unique server DUID",
        );
    }
}

fn former_server_duids<'w>(
    c: &mut Checker,
    item: Item,
    relationship: &'w v1::Relationship,
    seen: &mut BTreeSet<&'w [u8]>,
) -> Vec<Duid> {
    const FIELD: &str = "former_server_duids";
    /// They are compared with each message that names another server.
    const DUIDS_MAX: usize = 16;

    if relationship.former_server_duids.len() > DUIDS_MAX {
        c.fail(
            item,
            FIELD,
            format!("too many DUIDs (the limit is {DUIDS_MAX})"),
        );
        return Vec::new();
    }

    let mut duids = Vec::new();
    for bytes in &relationship.former_server_duids {
        match Duid::new(bytes) {
            Ok(duid) if seen.insert(bytes) => duids.push(duid),
            Ok(duid) => c.fail(
                item,
                FIELD,
                format!("{duid} is already in use; list each server DUID once"),
            ),
            Err(error) => c.fail(item, FIELD, error.to_string()),
        }
    }
    duids
}

fn frontend(c: &mut Checker, item: Item, field: &'static str, name: &str) -> Option<FrontendId> {
    FrontendId::new(name)
        .map_err(|e| c.fail(item, field, e.to_string()))
        .ok()
}
