//! What a running frontend says of itself, on its status socket.

use leasehold_frontend::process::status_socket::BudgetView;

use super::links::RESTART;
use super::port::Holder;
use crate::commands::frontend_status::AskError;
use crate::doctor::report::{Verdict, finding};

/// `asked`: `None` if the frontend's file names no socket.
pub(super) fn judge(asked: Option<&Result<BudgetView, AskError>>, port: &Holder) -> Vec<Verdict> {
    let budget = match asked {
        Some(Ok(budget)) => budget,
        None => {
            return vec![Verdict::Unchecked("its file names no `status_socket` under [frontend]".to_owned())];
        }
        Some(Err(late @ AskError::Late { .. })) if *port == Holder::Own => {
            let remedy = format!("if it was stopped by a signal, send it SIGCONT. Otherwise run {RESTART}");
            return vec![finding(late.to_string(), remedy)];
        }
        Some(Err(error)) => return vec![Verdict::Unchecked(error.to_string())],
    };
    let mut verdicts = vec![Verdict::Well("it has a session with the store".to_owned())];
    if !budget.store.in_reach {
        verdicts.push(finding(
            format!("it has no session with the store. {}", budget.summary),
            "leave it running, since a restarted one serves nobody. Mend what `reach` finds, until a majority of the store nodes answers",
        ));
    }
    if budget.superseded {
        verdicts.push(finding(
            "a newer process has taken its name, so it serves no new clients",
            "stop one of the two (`systemctl stop leasehold-frontend`), or give it another name and certificate",
        ));
    }
    let edit = "edit [[interface]] in its file and restart it while the store is in reach, or edit the network file and run `leasehold admin network apply FILE`";
    verdicts.extend(budget.warnings.iter().map(|warning| finding(warning, edit)));
    verdicts
}
