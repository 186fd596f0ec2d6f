//! Adds and removes hosts, and reports the results.

use leasehold_client::StoreAccess;
use leasehold_client::hosts::{Changes, Refusal, host_warnings};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::format::Output;
use leasehold_common::output;
use leasehold_common::progress::Counter;
use leasehold_proto::v1;
use leasehold_store_core::machine::HOSTS_PER_COMMAND;

use crate::options::GlobalOptions;

pub(super) async fn add(
    global: &GlobalOptions,
    access: &StoreAccess,
    host: v1::Host,
    replace: bool,
    refuse_lease_loss: bool,
) -> Result<String, Failure> {
    let mut changes = Changes::default();
    let request = || v1::PutHostsRequest {
        hosts: vec![host.clone()],
        replace,
        refuse_lease_loss,
        ..Default::default()
    };
    let response = access
        .call(async |mut store| store.put_hosts(request()).await)
        .await?;
    changes.record(std::slice::from_ref(&host.name), response);

    if changes.accepted() > 0 {
        for warning in host_warnings(access, &host).await {
            output::eprint(format_args!("warning: {warning}"));
        }
    }
    finish(changes, global, access).await
}

/// Reports the result of a change to one host.
pub(crate) async fn report(
    global: &GlobalOptions,
    access: &StoreAccess,
    name: String,
    response: v1::ChangeHostsAnswer,
) -> Result<String, Failure> {
    let mut changes = Changes::for_host(name.clone());
    changes.record(&[name], response);
    finish(changes, global, access).await
}

pub(super) async fn remove(
    global: &GlobalOptions,
    access: &StoreAccess,
    names: &[String],
) -> Result<String, Failure> {
    let mut changes = Changes::default();
    let counter = Counter::new("hosts removed");
    for names in names.chunks(HOSTS_PER_COMMAND) {
        counter.set(changes.removed);
        let response = access
            .call(async |mut store| {
                store
                    .remove_hosts(v1::RemoveHostsRequest {
                        names: names.to_vec(),
                        ..Default::default()
                    })
                    .await
            })
            .await?;
        changes.record(names, response);
    }
    drop(counter);
    finish(changes, global, access).await
}

/// Returns the text to print. If a host was refused, prints the text here and fails with the reasons.
async fn finish(
    mut changes: Changes,
    global: &GlobalOptions,
    access: &StoreAccess,
) -> Result<String, Failure> {
    changes.fetch_waits(access).await;
    let text = global.render(&changes, Changes::summary)?;
    if changes.refused.is_empty() {
        return Ok(text);
    }

    if changes.accepted() > 0 || global.output != Output::Table {
        output::print(text)?;
    }
    let lines: Vec<String> = changes.refused.iter().map(Refusal::text).collect();
    Err(Failure::new(ExitKind::Refused, lines.join("\n")))
}
