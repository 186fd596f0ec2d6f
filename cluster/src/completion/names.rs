//! Completion candidates: context names, and names fetched from the cluster that the command line selects.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{CommandFactory, Parser};
use leasehold_admin::connection::StoreArguments;
use leasehold_client::{AdminError, Contexts, StoreAccess};
use leasehold_common::runtime;
use leasehold_proto::v1;

/// How long a completion waits for the cluster.
const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub(super) enum NameKind {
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

/// Returns the candidates, or `None` on any error.
pub(super) fn find(kind: NameKind, words: &[String]) -> Option<BTreeSet<String>> {
    if matches!(kind, NameKind::Context) {
        return Some(Contexts::for_user().ok()?.names().into_iter().collect());
    }

    let access = StoreOptions::try_parse_from(store_options(words))
        .ok()?
        .store
        .access()
        .ok()?;
    let runtime = runtime().ok()?;
    let names = runtime
        .block_on(async { tokio::time::timeout(TIMEOUT, fetch(kind, &access.sticky())).await });

    // Do not wait for a pending DNS lookup.
    runtime.shutdown_background();
    names.ok()?.ok()
}

/// Uses stale reads, which any node can serve without a quorum.
async fn fetch(kind: NameKind, access: &StoreAccess) -> Result<BTreeSet<String>, AdminError> {
    let stale = true;
    let network = async || {
        let request = v1::ShowNetworkRequest {
            stale,
            ..Default::default()
        };
        access
            .call(async |mut store| store.show_network(request.clone()).await)
            .await
    };

    Ok(match kind {
        NameKind::Context => BTreeSet::new(),
        NameKind::Link => network()
            .await?
            .links
            .into_iter()
            .map(|link| link.name)
            .collect(),
        NameKind::Relationship => network()
            .await?
            .relationships
            .into_iter()
            .map(|pair| pair.name)
            .collect(),
        NameKind::Pool => {
            let response = access.call(async |mut store| {
                store
                    .list_pools(v1::ListPoolsRequest {
                        stale,
                        ..Default::default()
                    })
                    .await
            });
            let parts: Vec<String> = response
                .await?
                .pools
                .into_iter()
                .map(|pool| pool.name)
                .collect();
            // For a shard such as `lan#0`, also offer the pool's base name.
            let base_names = parts
                .iter()
                .filter_map(|name| Some(name.split_once('#')?.0.to_owned()));
            base_names.chain(parts.iter().cloned()).collect()
        }
        NameKind::Frontend => {
            let request = v1::ListFrontendsRequest {
                stale,
                latest: false,
            };
            let response = access
                .call(async |mut store| store.list_frontends(request).await)
                .await?;
            response
                .frontends
                .into_iter()
                .map(|frontend| frontend.name)
                .collect()
        }
        NameKind::Node => {
            let request = v1::ListStoreNodesRequest { stale };
            let response = access
                .call(async |mut store| store.list_store_nodes(request).await)
                .await?;
            response.nodes.into_iter().map(|node| node.name).collect()
        }
    })
}

/// Builds an argument list with only the store connection options from `words`.
fn store_options(words: &[String]) -> Vec<String> {
    let known = StoreOptions::command();
    let mut kept = vec!["leasehold".to_owned()];
    let mut words = words.iter();

    while let Some(word) = words.next() {
        let (option, value) = match word.strip_prefix("-c") {
            Some(value) => (
                "--config",
                Some(value.trim_start_matches('=')).filter(|value| !value.is_empty()),
            ),
            None => match word.split_once('=') {
                Some((option, value)) => (option, Some(value)),
                None => (word.as_str(), None),
            },
        };

        let long = option.strip_prefix("--");
        let Some(argument) = known
            .get_arguments()
            .find(|known| long.is_some() && known.get_long() == long)
        else {
            continue;
        };

        kept.push(option.to_owned());
        if argument.get_action().takes_values() {
            kept.extend(
                value
                    .or_else(|| words.next().map(String::as_str))
                    .map(expand_home),
            );
        }
    }
    kept
}

/// Expands `~` and `$HOME`, since the shell passes the line unexpanded.
fn expand_home(value: &str) -> String {
    let inside = ["~/", "$HOME/", "${HOME}/"]
        .iter()
        .find_map(|home| value.strip_prefix(home));
    let path = inside.and_then(|rest| Some(std::env::home_dir()?.join(rest).display().to_string()));
    path.unwrap_or_else(|| value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extracts_only_store_options() {
        let kept = |line: &str| store_options(&shlex::split(line).unwrap())[1..].join("|");
        assert_eq!(
            kept("leasehold -c 'a b.toml' leases --pool x"),
            "--config|a b.toml"
        );
        assert_eq!(kept("leasehold leases --link -ca.toml"), "--config|a.toml");
        assert_eq!(
            kept("leasehold --output json --context=b pools"),
            "--context|b"
        );
        assert_eq!(
            kept("leasehold --insecure-loopback ranges --store [::1]:7"),
            "--insecure-loopback|--store|[::1]:7"
        );
    }
}
