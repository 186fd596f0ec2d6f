//! The names that completions offer: those of the cluster to which the line would go, and the contexts.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{CommandFactory, Parser};
use leasehold_proto::v1;

use crate::admin::StoreArguments;
use crate::admin::connect::{AdminError, StoreAccess};
use crate::context::Contexts;

/// How long a Tab may wait for the cluster.
const PATIENCE: Duration = Duration::from_secs(1);

/// What an argument names.
#[derive(Clone, Copy, Debug)]
pub(super) enum Named {
    Context,
    Pool,
    Link,
    Relationship,
    Frontend,
    Node,
}

#[derive(Parser)]
struct StoreOptions {
    #[command(flatten)]
    store: StoreArguments,
}

/// The names; none if anything is in the way.
pub(super) fn find(named: Named, words: &[String]) -> Option<BTreeSet<String>> {
    if matches!(named, Named::Context) {
        return Some(Contexts::of_user().ok()?.names().into_iter().collect());
    }
    let access = StoreOptions::try_parse_from(store_options(words)).ok()?.store.access().ok()?;
    let runtime = crate::cli::runtime().ok()?;
    let names =
        runtime.block_on(async { tokio::time::timeout(PATIENCE, ask(named, &access.staying())).await });
    // A look-up in the DNS may still be under way.
    runtime.shutdown_background();
    names.ok()?.ok()
}

/// Any node answers a stale read, also without a majority.
async fn ask(named: Named, access: &StoreAccess) -> Result<BTreeSet<String>, AdminError> {
    let stale = true;
    let network = async || {
        let request = v1::ShowNetworkRequest { stale, ..Default::default() };
        access.call(async |mut store| store.show_network(request).await).await
    };
    Ok(match named {
        Named::Context => BTreeSet::new(),
        Named::Link => network().await?.links.into_iter().map(|link| link.name).collect(),
        Named::Relationship => network().await?.relationships.into_iter().map(|pair| pair.name).collect(),
        Named::Pool => {
            let answer =
                access.call(async |mut store| store.list_pools(v1::ListPoolsRequest { stale }).await);
            let parts: Vec<String> = answer.await?.pools.into_iter().map(|pool| pool.name).collect();
            // A pool that is in force in parts, as `lan#0`, can be named as a whole.
            let wholes = parts.iter().filter_map(|name| Some(name.split_once('#')?.0.to_owned()));
            wholes.chain(parts.iter().cloned()).collect()
        }
        Named::Frontend => {
            let request = v1::ListFrontendsRequest { stale };
            let answer = access.call(async |mut store| store.list_frontends(request).await).await?;
            answer.frontends.into_iter().map(|frontend| frontend.name).collect()
        }
        Named::Node => {
            let request = v1::ListStoreNodesRequest { stale };
            let answer = access.call(async |mut store| store.list_store_nodes(request).await).await?;
            answer.nodes.into_iter().map(|node| node.name).collect()
        }
    })
}

/// The program's name, and the options among the words that say where the store is.
fn store_options(words: &[String]) -> Vec<String> {
    let known = StoreOptions::command();
    let (mut kept, mut words) = (vec!["leasehold".to_owned()], words.iter());
    while let Some(word) = words.next() {
        let (option, value) = match word.strip_prefix("-c") {
            Some(value) => {
                ("--config", Some(value.trim_start_matches('=')).filter(|value| !value.is_empty()))
            }
            None => {
                word.split_once('=').map_or((word.as_str(), None), |(option, value)| (option, Some(value)))
            }
        };
        let long = option.strip_prefix("--");
        let Some(argument) = known.get_arguments().find(|known| long.is_some() && known.get_long() == long)
        else {
            continue;
        };
        kept.push(option.to_owned());
        if argument.get_action().takes_values() {
            kept.extend(value.or_else(|| words.next().map(String::as_str)).map(with_home));
        }
    }
    kept
}

/// The shell has not expanded the line.
fn with_home(value: &str) -> String {
    let inside = ["~/", "$HOME/", "${HOME}/"].iter().find_map(|home| value.strip_prefix(home));
    let path = inside.and_then(|rest| Some(std::env::home_dir()?.join(rest).display().to_string()));
    path.unwrap_or_else(|| value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_options_that_find_the_store_are_taken_from_the_line() {
        let kept = |line: &str| store_options(&shlex::split(line).unwrap())[1..].join("|");
        assert_eq!(kept("leasehold admin -c 'a b.toml' leases --pool x"), "--config|a b.toml");
        assert_eq!(kept("leasehold admin leases --link -ca.toml"), "--config|a.toml");
        assert_eq!(kept("leasehold admin --output json --context=b pools"), "--context|b");
        assert_eq!(
            kept("leasehold admin --insecure-loopback ranges --store [::1]:7"),
            "--insecure-loopback|--store|[::1]:7"
        );
    }
}
