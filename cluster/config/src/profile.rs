//! The admin profile: store addresses and client credentials.

use std::path::Path;

use leasehold_proto_grpc::tls::{SecurityConfig, TlsFiles};
use serde::Serialize;

use crate::address::peer_address;
use crate::error::ConfigErrors;
use crate::parser::{Located, Problems, Source, Table, parse};
use crate::security::{read_security, security_text};

/// A checked profile. Serializes as its `[admin]` table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AdminProfile {
    /// Addresses of store nodes, at least one.
    pub store: Vec<String>,
    #[serde(skip)]
    pub security: SecurityConfig,
}

impl AdminProfile {
    /// Loads and validates a file. Relative paths are resolved against its directory.
    pub fn load(path: &Path) -> Result<Self, ConfigErrors> {
        Self::from_source(&Source::read(path)?)
    }

    pub fn from_source(source: &Source) -> Result<Self, ConfigErrors> {
        let problems = Problems::new(source);
        let document = parse(&problems);
        let profile = document
            .as_ref()
            .and_then(|document| read(Table::root(document, &problems), &problems));
        problems.finish(profile)
    }

    /// Serializes the profile with all defaults. Fails if a path is not UTF-8.
    pub fn to_toml(&self) -> Result<String, toml::ser::Error> {
        let (insecure_loopback, tls) = security_text(&self.security);
        toml::to_string(&ProfileText {
            insecure_loopback,
            admin: self,
            tls,
        })
    }
}

fn read<'d>(mut root: Table<'d>, problems: &'d Problems<'d>) -> Option<AdminProfile> {
    let Some(mut admin) = root.table("admin") else {
        root.missing(
            "admin",
            "add an [admin] table with store = [\"store-1:7547\", …]",
        );
        return None;
    };

    let has_store = admin.has("store");
    let at = admin.offset("store");
    let store = admin.list("store", peer_address);
    if store.is_empty() {
        let what = if has_store {
            "no valid address"
        } else {
            "missing"
        };
        admin.problem(
            at,
            "store",
            format!("{what}; list the store nodes, such as [\"store-1:7547\"]"),
        );
    }

    // `init` and `join` wrote this key until it became the only behaviour.
    admin.discard("refuse_lease_loss");
    admin.finish();

    let addresses: Vec<(String, Located<String>)> = store
        .iter()
        .map(|address| ("admin.store".to_owned(), address.clone()))
        .collect();
    let security = read_security(
        &mut root,
        problems.source,
        &addresses,
        |at, field, message| {
            problems.add(at, field, message);
        },
    );
    root.finish();

    Some(AdminProfile {
        store: store.into_iter().map(|address| address.value).collect(),
        security: security?,
    })
}

#[derive(Serialize)]
struct ProfileText<'c> {
    #[serde(skip_serializing_if = "Option::is_none")]
    insecure_loopback: Option<bool>,
    admin: &'c AdminProfile,
    #[serde(skip_serializing_if = "Option::is_none")]
    tls: Option<&'c TlsFiles>,
}
