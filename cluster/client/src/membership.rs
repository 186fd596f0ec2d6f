//! Adds a frontend to the active network configuration, or retires one.
//!
//! The store refuses the edit if another version was applied concurrently. Both changes are safe to rerun after an
//! interruption.

use std::collections::BTreeSet;

use leasehold_common::exit::{ExitKind, Failure};
use leasehold_model::network::add_frontend;
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::services::credentials_client::CredentialsClient;
use schemars::JsonSchema;
use serde::Serialize;

use crate::network::{as_file, fetch_version};
use crate::{StoreAccess, retry_during_election};

/// The outcome of adding or retiring a frontend.
#[derive(Default, JsonSchema, Serialize)]
pub struct FrontendChange {
    pub changed: bool,
    /// What is outstanding. Empty once the change is complete.
    pub waits_for: String,
    pub warnings: Vec<String>,
}

/// Adds a frontend. Returns whether anything changed, and the outcome in words.
pub async fn add(
    access: &StoreAccess,
    name: &str,
    relationships: &[String],
    warn: &mut impl FnMut(String),
) -> Result<(bool, &'static str), Failure> {
    let (version, old) = fetch_active(access).await?;
    let new = with_frontend(old.clone(), name, relationships).map_err(refused)?;
    let is_new = new != old;
    if is_new {
        apply(access, version, new, format!("frontend {name} added"), warn).await?;
    }

    // A frontend stays drained when it is retired.
    let was_drained = set_draining(access, name, false).await?;
    let all = sessions(access).await?;
    let is_up = all
        .iter()
        .any(|session| session.name == name && session.current && session.live);
    if !is_up {
        warn(format!(
            "{name} is not up yet; it will start serving clients once it connects to the store"
        ));
    }

    Ok(match (is_new, was_drained) {
        (true, _) => (true, "added"),
        (false, true) => (true, "back in service"),
        (false, false) => (false, "already added"),
    })
}

/// Whether [`add`] would leave the network configuration unchanged.
pub async fn is_added(
    access: &StoreAccess,
    name: &str,
    relationships: &[String],
) -> Result<bool, Failure> {
    let (_, old) = fetch_active(access).await?;
    Ok(with_frontend(old.clone(), name, relationships).map_err(refused)? == old)
}

/// Fails if the frontend cannot be retired. Returns false if it has left the network already, and then makes
/// sure that it has no access.
pub async fn check_retirement(access: &StoreAccess, name: &str) -> Result<bool, Failure> {
    let (_, old) = fetch_active(access).await?;
    let all = sessions(access).await?;
    let new = without_frontend(old.clone(), name, &all).map_err(refused)?;
    if new == old {
        if all.iter().any(|session| session.name == name) {
            // An earlier attempt may have been interrupted.
            revoke(access, name).await?;
            return Ok(false);
        }
        return Err(refused(format!(
            "there is no frontend `{name}`; see `leasehold frontends`"
        )));
    }

    // The operator role may drain but not change the network, so check with a dry run before draining.
    let dry_run = v1::ApplyNetworkRequest {
        network: Some(new),
        dry_run: true,
        will_apply: true,
        ..Default::default()
    };
    retry_during_election(async || {
        access
            .call(async |mut store| store.apply_network(dry_run.clone()).await)
            .await
    })
    .await?;
    Ok(true)
}

/// Removes the frontend from the network and revokes its credentials, if it has returned its ranges and reported its
/// leases. Otherwise returns what is outstanding.
pub async fn remove_if_drained(
    access: &StoreAccess,
    name: &str,
    allow_down: bool,
    warn: &mut impl FnMut(String),
) -> Result<Option<String>, Failure> {
    let all = sessions(access).await?;
    if let Some(own) = all
        .iter()
        .find(|session| session.name == name && session.current && !session.closed)
        && (own.ranges_granted > 0 || own.dirty_leases > 0)
    {
        if own.live || !allow_down {
            let ranges = own.ranges_granted;
            let dirty = own.dirty_leases;
            return Ok(Some(format!(
                "{name} still has {ranges} ranges and {dirty} unreported leases"
            )));
        }
        warn(format!(
            "warning: {name} is down and has not returned its ranges. Make sure that it is stopped, \
             then run `leasehold frontend remove {name} --i-made-sure`"
        ));
    }

    // A partner may have failed meanwhile.
    let (version, old) = fetch_active(access).await?;
    let new = without_frontend(old, name, &all).map_err(refused)?;
    apply(
        access,
        version,
        new,
        format!("frontend {name} retired"),
        warn,
    )
    .await?;

    revoke(access, name).await?;
    Ok(None)
}

/// Revokes the credentials of a frontend that has left the network.
async fn revoke(access: &StoreAccess, name: &str) -> Result<(), Failure> {
    let request = v1::RevokeCertificatesRequest {
        role: Role::Frontend.to_string(),
        name: name.to_owned(),
    };
    let revoke = async || {
        access
            .call_on(async |node| {
                CredentialsClient::new(node)
                    .revoke_certificates(request.clone())
                    .await
            })
            .await
    };
    retry_during_election(revoke).await?;
    Ok(())
}

/// Adds the frontend as the secondary of `relationships`. If none are given, adds it to `[auto]`, or else to every
/// relationship without a secondary.
fn with_frontend(
    mut network: v1::Network,
    name: &str,
    relationships: &[String],
) -> Result<v1::Network, String> {
    let is_partner = |r: &v1::Relationship| r.primary == name || r.secondary == name;
    for wanted in relationships {
        let Some(found) = network.relationships.iter_mut().find(|r| r.name == *wanted) else {
            return Err(format!(
                "there is no [[relationship]] `{wanted}`; see `leasehold network show`"
            ));
        };
        if is_partner(found) {
            continue;
        }
        if !found.secondary.is_empty() {
            return Err(format!(
                "{wanted} already has two frontends, {} and {}; retire one of them first",
                found.primary, found.secondary
            ));
        }
        name.clone_into(&mut found.secondary);
    }

    if add_frontend(&mut network, name) {
        return Ok(network);
    }
    Err(format!(
        "every relationship already has two frontends; retire one first, or add a [[relationship]] for \
         {name} to the network file"
    ))
}

/// Removes the frontend. Fails if that would leave clients without a server.
fn without_frontend(
    mut network: v1::Network,
    name: &str,
    sessions: &[v1::FrontendInfo],
) -> Result<v1::Network, String> {
    for r in network
        .relationships
        .iter()
        .filter(|r| r.primary == name || r.secondary == name)
    {
        let subject = format!("relationship {}", r.name);
        require_server(
            &subject,
            name,
            &[&r.primary, &r.secondary],
            &links_to_serve(&network, |pool| r.pools.contains(pool)),
            sessions,
        )?;
    }

    if let Some(auto) = network
        .auto
        .as_ref()
        .filter(|auto| auto.frontends.iter().any(|other| other == name))
    {
        let links = links_to_serve(&network, |pool| {
            network
                .relationships
                .iter()
                .all(|r| !r.pools.contains(pool))
        });
        require_server(
            "[auto]",
            name,
            &auto.frontends.iter().collect::<Vec<_>>(),
            &links,
            sessions,
        )?;
    }

    for relationship in &mut network.relationships {
        if relationship.primary == name {
            relationship.primary = std::mem::take(&mut relationship.secondary);
        } else if relationship.secondary == name {
            relationship.secondary.clear();
        }
    }
    if let Some(auto) = &mut network.auto {
        auto.frontends.retain(|other| other != name);
    }
    Ok(network)
}

/// The links of the pools that `has_pool` selects by name, and all links that have no pool.
fn links_to_serve(network: &v1::Network, has_pool: impl Fn(&String) -> bool) -> Vec<&str> {
    let mut links = Vec::new();
    for pool in &network.pools {
        if has_pool(&pool.name) {
            links.push(pool.link.as_str());
        }
    }

    let with_pool: BTreeSet<&String> = network.pools.iter().map(|pool| &pool.link).collect();
    for link in &network.links {
        if !with_pool.contains(&link.name) {
            links.push(link.name.as_str());
        }
    }
    links
}

/// Fails unless each link is served by one of `frontends` other than `leaving`.
fn require_server(
    subject: &str,
    leaving: &str,
    frontends: &[&String],
    links: &[&str],
    sessions: &[v1::FrontendInfo],
) -> Result<(), String> {
    let others: Vec<&str> = frontends
        .iter()
        .map(|name| name.as_str())
        .filter(|name| !name.is_empty() && *name != leaving)
        .collect();
    if others.is_empty() {
        return Err(format!(
            "{leaving} is the only frontend of {subject}, so its clients would have no server; add \
             another with `leasehold frontend add` first"
        ));
    }

    let is_served = |link: &str| {
        sessions
            .iter()
            .any(|session| others.contains(&session.name.as_str()) && is_serving(session, link))
    };
    match links.iter().find(|link| !is_served(link)) {
        None => Ok(()),
        Some(link) => Err(format!(
            "link {link} would have no server: no other frontend of {subject} is serving it. Return {} to \
             service first; see `leasehold frontends`",
            others.join(", ")
        )),
    }
}

fn is_serving(session: &v1::FrontendInfo, link: &str) -> bool {
    // Each entry of `links_down` is `LINK: REASON`.
    let start = format!("{link}: ");
    let is_down = session
        .links_down
        .iter()
        .any(|entry| entry.starts_with(&start));
    session.current && session.live && !session.draining && !is_down
}

/// Returns the active version number and its configuration as if loaded from a file.
async fn fetch_active(access: &StoreAccess) -> Result<(u64, v1::Network), Failure> {
    let stored = retry_during_election(async || fetch_version(access, 0, false).await).await?;
    Ok((stored.version, as_file(&stored)?.config.to_wire()))
}

async fn sessions(access: &StoreAccess) -> Result<Vec<v1::FrontendInfo>, Failure> {
    let request = v1::ListFrontendsRequest {
        stale: false,
        latest: false,
    };
    let list = async || {
        access
            .call(async |mut store| store.list_frontends(request).await)
            .await
    };
    Ok(retry_during_election(list).await?.frontends)
}

/// Returns whether the state changed.
pub async fn set_draining(access: &StoreAccess, name: &str, on: bool) -> Result<bool, Failure> {
    let request = v1::DrainFrontendRequest {
        frontend: name.to_owned(),
        on,
    };
    let drain = async || {
        access
            .call(async |mut store| store.drain_frontend(request.clone()).await)
            .await
    };
    Ok(retry_during_election(drain).await?.changed)
}

async fn apply(
    access: &StoreAccess,
    version: u64,
    network: v1::Network,
    note: String,
    warn: &mut impl FnMut(String),
) -> Result<(), Failure> {
    let request = v1::ApplyNetworkRequest {
        network: Some(network),
        expected_version: version,
        note,
        origin: v1::VersionOrigin::Edit.into(),
        ..Default::default()
    };
    let apply = async || {
        access
            .call(async |mut store| store.apply_network(request.clone()).await)
            .await
    };
    let response = retry_during_election(apply).await?;

    for warning in response.warnings {
        warn(warning);
    }
    warn(format!(
        "Network version {} is active. Update your network file to match before you apply it again; \
         `leasehold network diff FILE` shows the differences.",
        response.version
    ));
    Ok(())
}

fn refused(why: String) -> Failure {
    Failure::new(ExitKind::Refused, why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_config::NetworkConfig;

    #[test]
    fn auto_frontend_is_added_and_removed_unless_link_needs_it() {
        let text = "link = [{ name = 'lan', prefixes = ['2001:db8::/64'] }]\n\
                    pool = [{ name = 'p', link = 'lan', addresses = '2001:db8::/64' }]\n\
                    auto.frontends = ['fe-a', 'fe-b']";
        let old = NetworkConfig::check_text("n", text)
            .unwrap()
            .config
            .to_wire();
        let new = with_frontend(old.clone(), "fe-c", &[]).unwrap();
        assert_eq!(
            new.auto.as_ref().unwrap().frontends,
            ["fe-a", "fe-b", "fe-c"]
        );
        assert_eq!(with_frontend(new.clone(), "fe-c", &[]).unwrap(), new);
        let mut other = v1::FrontendInfo {
            name: "fe-b".into(),
            current: true,
            live: true,
            ..Default::default()
        };
        assert_eq!(
            without_frontend(new.clone(), "fe-c", &[other.clone()]).unwrap(),
            old
        );
        other.links_down.push("lan: no carrier".into());
        assert!(
            without_frontend(new, "fe-c", &[other])
                .unwrap_err()
                .starts_with("link lan would have no server")
        );
    }
}
