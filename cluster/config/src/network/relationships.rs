//! Reads `frontends`, `[[relationship]]` and `[auto]`, and assigns the pools that no relationship lists.

use std::collections::BTreeSet;

use leasehold_model::network::keys::{AUTO, RELATIONSHIP};
use leasehold_proto::types::{FrontendId, did_you_mean};
use leasehold_proto::v1;

use super::identity::{former_server_duids, server_duid};
use super::keys::read;
use super::location::Locations;
use super::reader::{NetworkReader, names};
use crate::parser::Table;

/// The relationship that `frontends` implies. Changing this name would change its server DUID.
const IMPLIED: &str = "main";

impl NetworkReader {
    pub(super) fn read_relationship(&mut self, mut table: Table<'_>) {
        self.relationships.push(Locations::new(&table));
        let mut wire = v1::Relationship {
            name: self.name(&mut table, "name", "specify a name for the relationship"),
            primary: self.name(
                &mut table,
                "primary",
                "specify the name of the primary frontend",
            ),
            secondary: table
                .string("secondary")
                .map(|s| s.value)
                .unwrap_or_default(),
            server_duid: server_duid(&mut table),
            former_server_duids: former_server_duids(&mut table),
            pools: names(&mut table, "pools"),
            ..v1::Relationship::default()
        };
        read(&mut table, RELATIONSHIP, &mut wire);
        table.finish();
        self.wire.relationships.push(wire);
    }

    pub(super) fn read_auto(&mut self, mut table: Table<'_>) {
        self.auto = Some(Locations::new(&table));
        let mut wire = v1::Auto {
            frontends: names(&mut table, "frontends"),
            ..v1::Auto::default()
        };
        read(&mut table, AUTO, &mut wire);
        table.finish();
        self.wire.auto = Some(wire);
    }

    /// Expands `frontends` into a relationship, whose index it returns, or into `[auto]` if there are more than two.
    pub(super) fn read_frontends(&mut self, root: &mut Table<'_>) -> Option<usize> {
        let at = root.offset("frontends");

        // Errors in whatever `frontends` expands to are reported at that key.
        let top_level = Locations::new(root);
        let mut locations = Locations::default();
        for field in [
            "name",
            "primary",
            "secondary",
            "pools",
            "frontends",
            "shards",
        ] {
            locations.inherit(field, &top_level, "frontends");
        }

        if root.is_empty_list("frontends") {
            root.problem(at, "frontends", "must list at least one frontend");
        }
        let listed = root.one_or_list("frontends", |name| {
            FrontendId::new(name).map_err(|error| error.to_string())
        });
        let frontends: Vec<String> = listed.iter().map(|name| name.value.to_string()).collect();

        let refuse = |message: &str| root.problem(at, "frontends", message);
        match frontends.as_slice() {
            [] => {}
            _ if self.auto.is_some() => refuse("conflicts with [auto]; list the frontends there"),
            [_, _, _, ..] => {
                self.auto = Some(locations);
                self.wire.auto = Some(v1::Auto {
                    frontends,
                    ..v1::Auto::default()
                });
            }
            _ if self.relationship_index(IMPLIED).is_ok() => {
                refuse(&format!(
                    "conflicts with the [[relationship]] named `{IMPLIED}`; remove one of them"
                ));
            }
            [primary, secondary] if primary == secondary => {
                refuse(&format!("`{primary}` is listed twice"))
            }
            [primary, rest @ ..] => {
                self.relationships.push(locations);
                self.wire.relationships.push(v1::Relationship {
                    name: IMPLIED.to_owned(),
                    primary: primary.clone(),
                    secondary: rest.first().cloned().unwrap_or_default(),
                    ..v1::Relationship::default()
                });
                return Some(self.relationships.len() - 1);
            }
        }
        None
    }

    pub(super) fn relationship_index(&self, name: &str) -> Result<usize, String> {
        let known = || {
            self.wire
                .relationships
                .iter()
                .map(|relationship| relationship.name.as_str())
        };
        let index = known().position(|known| known == name);
        index.ok_or_else(|| {
            format!(
                "unknown relationship `{name}`{}",
                did_you_mean(name, known())
            )
        })
    }

    /// Adds each unlisted pool to its link's relationship, or else the implied one, or else the only one, or
    /// else the only one without `pools`. The rest are left to `[auto]`.
    pub(super) fn assign_pools(&mut self, implied: Option<usize>) {
        let count = self.relationships.len();
        let mut open =
            (0..count).filter(|index| count == 1 || !self.relationships[*index].has("pools"));
        let only_open = match (open.next(), open.next()) {
            (Some(index), None) if self.auto.is_none() => Some(index),
            _ => None,
        };
        let default = implied.or(only_open);

        let mut listed: BTreeSet<String> = self
            .wire
            .relationships
            .iter()
            .flat_map(|r| r.pools.clone())
            .collect();
        for pool in self
            .wire
            .pools
            .iter()
            .filter(|pool| listed.insert(pool.name.clone()))
        {
            if let Some(index) = self.link_relationships.get(&pool.link).copied().or(default) {
                self.wire.relationships[index].pools.push(pool.name.clone());
            }
        }
    }
}
