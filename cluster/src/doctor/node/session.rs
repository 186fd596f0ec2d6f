//! Checks the status that a running frontend reports on its status socket.

use leasehold_frontend::process::status_socket::BudgetView;

use super::links::RESTART;
use super::port::PortOwner;
use crate::commands::frontend_status::QueryError;
use crate::doctor::report::{Verdict, finding};

/// `response` is `None` if no status socket is configured.
pub(super) fn check(
    response: Option<&Result<BudgetView, QueryError>>,
    port: &PortOwner,
) -> Vec<Verdict> {
    let budget = match response {
        Some(Ok(budget)) => budget,
        None => {
            return vec![Verdict::Unchecked(
                "`status_socket` is not set under [frontend]".to_owned(),
            )];
        }
        Some(Err(timeout @ QueryError::Timeout { .. })) if *port == PortOwner::ThisNode => {
            let remedy =
                format!("if it was stopped by a signal, send it SIGCONT. Otherwise run {RESTART}");
            return vec![finding(timeout.to_string(), remedy)];
        }
        Some(Err(error)) => return vec![Verdict::Unchecked(error.to_string())],
    };

    let mut verdicts = vec![Verdict::Pass("connected to the store".to_owned())];
    if !budget.store.in_reach {
        verdicts.push(finding(
            format!("not connected to the store. {}", budget.summary),
            "do not restart the frontend: it cannot start serving without the store. Fix the `reach` \
             problems to restore quorum, or run `leasehold recover` if the store has lost data",
        ));
    }
    if budget.superseded {
        verdicts.push(finding(
            "superseded by a newer process with the same name; not serving new clients",
            "stop one of the two (`systemctl stop leasehold-frontend`), or give it its own name and \
             certificate",
        ));
    }

    let edit = "edit [[interface]] in its file and restart it while the store is reachable, or edit the network file \
     and run `leasehold network apply FILE`";
    verdicts.extend(budget.warnings.iter().map(|warning| finding(warning, edit)));
    verdicts
}
