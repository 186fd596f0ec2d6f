//! Adds a frontend to the network in force, or retires one.
//!
//! Each is an edit of the version in force, which the store refuses if somebody has applied another one meanwhile. Both
//! can be repeated after they broke off.

use leasehold_proto::v1;

use super::as_file;
use super::version_of;
use crate::admin::confirm;
use crate::admin::connect::StoreAccess;
use crate::admin::patience::{Waiting, through_elections};
use crate::exit::{ExitKind, Failure};
use crate::output;

/// Names a frontend in the network. Returns what was done, in words.
pub(in crate::admin) async fn add(
    access: &StoreAccess,
    name: &str,
    relationships: &[String],
) -> Result<&'static str, Failure> {
    let (version, old) = in_force(access).await?;
    let new = with(old.clone(), name, relationships).map_err(refused)?;
    let is_new = new != old;
    if is_new {
        apply(access, version, new, format!("frontend {name} added")).await?;
    }
    // A frontend stays drained when it is retired.
    let was_drained = set_draining(access, name, false).await?;
    if !sessions(access).await?.iter().any(|session| session.name == name && session.current && session.live)
    {
        output::tell(format_args!(
            "{name} is not up yet; it will start serving clients once it connects to the store"
        ));
    }
    Ok(match (is_new, was_drained) {
        (true, _) => "added",
        (false, true) => "serves again",
        (false, false) => "was added already",
    })
}

/// Drains a frontend, and takes it out of the network. Returns what was done, in words.
pub(in crate::admin) async fn retire(
    access: &StoreAccess,
    name: &str,
    yes: bool,
) -> Result<&'static str, Failure> {
    let ((_, old), all) = (in_force(access).await?, sessions(access).await?);
    let new = without(old.clone(), name, &all).map_err(refused)?;
    if new == old {
        return match all.iter().any(|session| session.name == name) {
            true => Ok("was retired already"),
            false => Err(refused(format!("there is no frontend `{name}`; see `leasehold admin frontends`"))),
        };
    }
    // An operator may drain, and may not change the network. That must show before the frontend is drained.
    let trial = v1::ApplyNetworkRequest { network: Some(new), dry_run: true, ..Default::default() };
    through_elections(async || access.call(async |mut store| store.apply_network(trial.clone()).await).await)
        .await?;
    let plan = format!(
        "{name} will return its ranges, hand its clients over to its partners, and be removed from the \
         network configuration."
    );
    confirm::plan(&plan, yes)?;
    set_draining(access, name, true).await?;
    let taken_out = take_out(access, name).await.map_err(|failure| Failure {
        message: format!("{failure}\n{name} is still drained; run this command again or undrain it"),
        ..failure
    });
    taken_out.map(|()| "retired")
}

/// Waits until a drained frontend has given everything back, and takes it out of the network.
async fn take_out(access: &StoreAccess, name: &str) -> Result<(), Failure> {
    let waiting = Waiting::begin();
    let all = loop {
        let all = sessions(access).await?;
        let Some(own) = all.iter().find(|session| session.name == name && session.current) else { break all };
        let (ranges, dirty) = (own.ranges_granted, own.dirty_leases);
        if own.closed || ranges == 0 && dirty == 0 {
            break all;
        }
        if !own.live && waiting.has_outlasted_an_election() {
            output::tell(format_args!(
                "warning: {name} is down and has not returned its ranges. Make sure that it is stopped, \
                 then run `leasehold admin frontend remove {name} --i-made-sure`"
            ));
            break all;
        }
        waiting.go_on(&format!("{name} still has {ranges} ranges and {dirty} unreported leases")).await?;
    };
    // A partner may have failed meanwhile.
    let (version, old) = in_force(access).await?;
    let new = without(old, name, &all).map_err(refused)?;
    apply(access, version, new, format!("frontend {name} retired")).await
}

/// The network with a frontend as secondary of these relationships. Without any: under `[auto]`, or else wherever a
/// secondary is missing.
fn with(mut network: v1::Network, name: &str, relationships: &[String]) -> Result<v1::Network, String> {
    let is_partner = |r: &v1::Relationship| r.primary == name || r.secondary == name;
    for wanted in relationships {
        let Some(found) = network.relationships.iter_mut().find(|r| r.name == *wanted) else {
            return Err(format!(
                "there is no [[relationship]] `{wanted}`; see `leasehold admin network show`"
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
    let is_in_auto = network.auto.iter().any(|auto| auto.frontends.iter().any(|other| other == name));
    if is_in_auto || network.relationships.iter().any(is_partner) {
        return Ok(network);
    }
    if let Some(auto) = &mut network.auto {
        auto.frontends.push(name.to_owned());
        return Ok(network);
    }
    for alone in network.relationships.iter_mut().filter(|r| r.secondary.is_empty()) {
        name.clone_into(&mut alone.secondary);
    }
    if network.relationships.iter().any(is_partner) {
        return Ok(network);
    }
    Err(format!(
        "every relationship already has two frontends; retire one first, or add a [[relationship]] for \
         {name} to the network file"
    ))
}

/// The network without a frontend, unless that leaves clients without a server.
fn without(
    mut network: v1::Network,
    name: &str,
    sessions: &[v1::FrontendInfo],
) -> Result<v1::Network, String> {
    let links_of = |has_pool: &dyn Fn(&String) -> bool| -> Vec<&str> {
        network.pools.iter().filter(|pool| has_pool(&pool.name)).map(|pool| pool.link.as_str()).collect()
    };
    for r in network.relationships.iter().filter(|r| r.primary == name || r.secondary == name) {
        let subject = format!("relationship {}", r.name);
        need_server(
            &subject,
            name,
            &[&r.primary, &r.secondary],
            &links_of(&|pool| r.pools.contains(pool)),
            sessions,
        )?;
    }
    if let Some(auto) = network.auto.as_ref().filter(|auto| auto.frontends.iter().any(|other| other == name))
    {
        let links = links_of(&|pool| network.relationships.iter().all(|r| !r.pools.contains(pool)));
        need_server("[auto]", name, &auto.frontends.iter().collect::<Vec<_>>(), &links, sessions)?;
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

/// Refuses unless, on each of these links, another one of these frontends serves.
fn need_server(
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
             another with `leasehold admin frontend add` first"
        ));
    }
    let serves = |link: &str| {
        let down = format!("{link}: ");
        sessions.iter().filter(|session| others.contains(&session.name.as_str())).any(|session| {
            let is_down = session.links_down.iter().any(|words| words.starts_with(&down));
            session.current && session.live && !session.draining && !is_down
        })
    };
    match links.iter().find(|link| !serves(link)) {
        None => Ok(()),
        Some(link) => Err(format!(
            "link {link} would have no server: no other frontend of {subject} is serving it. Return {} to \
             service first; see `leasehold admin frontends`",
            others.join(", ")
        )),
    }
}

/// The version in force, and its network as a file would have it.
async fn in_force(access: &StoreAccess) -> Result<(u64, v1::Network), Failure> {
    let stored = through_elections(async || version_of(access, 0, false).await).await?;
    Ok((stored.version, as_file(&stored)?.config.to_wire()))
}

async fn sessions(access: &StoreAccess) -> Result<Vec<v1::FrontendInfo>, Failure> {
    let request = v1::ListFrontendsRequest { stale: false };
    let list = async || access.call(async |mut store| store.list_frontends(request).await).await;
    Ok(through_elections(list).await?.frontends)
}

/// Returns whether that changed anything.
async fn set_draining(access: &StoreAccess, name: &str, on: bool) -> Result<bool, Failure> {
    let request = v1::DrainFrontendRequest { frontend: name.to_owned(), on };
    let drain = async || access.call(async |mut store| store.drain_frontend(request.clone()).await).await;
    Ok(through_elections(drain).await?.changed)
}

async fn apply(
    access: &StoreAccess,
    version: u64,
    network: v1::Network,
    note: String,
) -> Result<(), Failure> {
    let request =
        v1::ApplyNetworkRequest { network: Some(network), expected_version: version, dry_run: false, note };
    let apply = async || access.call(async |mut store| store.apply_network(request.clone()).await).await;
    let answer = through_elections(apply).await?;
    answer.warnings.iter().for_each(output::tell);
    output::tell(format_args!(
        "Network version {} is active. Update your network file to match, or the next `apply` will undo \
         this change; `leasehold admin network diff FILE` shows the differences.",
        answer.version
    ));
    Ok(())
}

fn refused(why: String) -> Failure {
    Failure::new(ExitKind::Refused, why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::NetworkConfig;

    #[test]
    fn under_auto_a_frontend_comes_and_goes_unless_a_link_would_lose_its_server() {
        let text = "link = [{ name = 'lan', prefixes = ['2001:db8::/64'] }]\n\
                    pool = [{ name = 'p', link = 'lan', addresses = '2001:db8::/64' }]\n\
                    auto.frontends = ['fe-a', 'fe-b']";
        let old = NetworkConfig::check_text("n", text).unwrap().config.to_wire();
        let new = with(old.clone(), "fe-c", &[]).unwrap();
        assert_eq!(new.auto.as_ref().unwrap().frontends, ["fe-a", "fe-b", "fe-c"]);
        assert_eq!(with(new.clone(), "fe-c", &[]).unwrap(), new);
        let mut other =
            v1::FrontendInfo { name: "fe-b".into(), current: true, live: true, ..Default::default() };
        assert_eq!(without(new.clone(), "fe-c", &[other.clone()]).unwrap(), old);
        other.links_down.push("lan: no carrier".into());
        assert!(without(new, "fe-c", &[other]).unwrap_err().starts_with("link lan would have no server"));
    }
}
