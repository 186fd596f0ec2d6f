//! Parses `[[relationship]]`, and `[auto]`, with which the store creates the relationships.

use leasehold_proto::network::keys::{AUTO, RELATIONSHIP};
use leasehold_proto::v1;

use super::identity::server_duid;
use super::keys::read;
use super::location::Locations;
use super::reader::{NetworkReader, names};
use crate::parser::Table;

impl NetworkReader {
    pub(super) fn read_relationship(&mut self, mut table: Table<'_>) {
        self.relationships.push(Locations::new(&table));
        let mut wire = v1::Relationship {
            name: self.name(&mut table, "name", "specify a name for the relationship"),
            primary: self.name(&mut table, "primary", "specify the name of the primary frontend"),
            secondary: table.string("secondary").map(|s| s.value).unwrap_or_default(),
            server_duid: server_duid(&mut table),
            pools: names(&mut table, "pools"),
            ..v1::Relationship::default()
        };
        read(&mut table, RELATIONSHIP, &mut wire);
        table.finish();
        self.wire.relationships.push(wire);
    }

    pub(super) fn read_auto(&mut self, mut table: Table<'_>) {
        self.auto = Some(Locations::new(&table));
        let mut wire = v1::Auto { frontends: names(&mut table, "frontends"), ..v1::Auto::default() };
        read(&mut table, AUTO, &mut wire);
        table.finish();
        self.wire.auto = Some(wire);
    }
}
