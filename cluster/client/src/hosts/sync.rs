//! `hosts import --sync`: tracks which of the store's hosts belong to the import's source, and which the file lacks.

use std::collections::{BTreeSet, HashMap};

use leasehold_common::exit::Failure;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;

use super::list::for_each;
use crate::StoreAccess;
use crate::model::source_of;

pub struct SyncOptions {
    pub source: String,
    /// Whether a row may replace a host that does not belong to the source.
    pub adopt: bool,
}

pub(super) struct Inventory<'a> {
    options: &'a SyncOptions,
    /// The source's hosts that no row has named yet.
    pub(super) absent: BTreeSet<String>,
    /// The store's other hosts, each with its source, which may be empty.
    others: HashMap<String, String>,
}

impl<'a> Inventory<'a> {
    pub(super) async fn load(
        access: &StoreAccess,
        options: &'a SyncOptions,
    ) -> Result<Self, Failure> {
        FrontendId::new(&options.source)
            .map_err(|error| Failure::usage(format!("--sync: {error}")))?;
        let mut inventory = Self {
            options,
            absent: BTreeSet::new(),
            others: HashMap::new(),
        };
        let visit = |info: v1::HostInfo| {
            match (source_of(&info), info.host) {
                ("store", Some(host)) if host.inventory == options.source => {
                    inventory.absent.insert(host.name);
                }
                ("store", Some(host)) => {
                    inventory.others.insert(host.name, host.inventory);
                }
                _ => {}
            }
            true
        };
        for_each(access, v1::ListHostsRequest::default(), visit).await?;
        Ok(inventory)
    }

    /// Marks a row's host as the source's. Fails if it would replace another host.
    pub(super) fn claim(&mut self, host: &mut v1::Host) -> Result<(), String> {
        if let Some(other) = self.others.get(&host.name)
            && !self.options.adopt
        {
            let owner = if other.is_empty() {
                "was not added by --sync".to_owned()
            } else {
                format!("belongs to `{other}`")
            };
            return Err(format!(
                "a host with this name exists and {owner}; rename the row, or use --adopt"
            ));
        }
        self.absent.remove(&host.name);
        host.inventory.clone_from(&self.options.source);
        Ok(())
    }
}
