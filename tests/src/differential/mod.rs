//! Sends the same messages to Leasehold and Kea and compares the responses.
//!
//! Both servers ([`ours`], [`kea`]) use the same configuration ([`site`]). Each of the [`scripts`] runs against both
//! ([`conversation`]), and every difference needs an explanation ([`verdicts`], [`report`]). [`response`] puts responses
//! into a normal form. Each server has its own lab, so neither sees the other's traffic. Add scripts to their group's
//! file, and configuration for both servers to [`site`].

pub mod conversation;
pub mod dhcpd;
pub mod generated;
pub mod hook_calls;
mod kea;
mod ours;
pub mod report;
pub mod response;
pub mod scripts;
pub mod site;
pub mod verdicts;

use anyhow::{Context as _, Result, bail};

use crate::cluster::TIMEOUT;
use crate::netns::{Lab, Proc, Side, wait_until};
use conversation::{Conversation, Sockets, Step};
pub use kea::Release;
use scripts::{Group, Script};

/// A server in its lab, ready to answer.
#[derive(Debug)]
pub struct Server {
    sockets: Sockets,
    server_id: Vec<u8>,
    /// Killed on drop.
    processes: Vec<Proc>,
}

impl Server {
    /// Leasehold.
    ///
    /// # Errors
    /// When it does not come up.
    pub fn ours(lab: &Lab) -> Result<Self> {
        let processes = ours::start(lab, lab.dir(), &site::ours(), Some("lan"), "")?;
        Self::new(lab, processes).context("Leasehold")
    }

    fn kea(lab: &Lab) -> Result<Self> {
        let config = site::kea(&lab.near_address(Side::A).to_string());
        let processes = vec![kea::start(lab, Release::Kea3, &format!("{config:#}"))?];
        Self::new(lab, processes).with_context(|| format!("Kea: {}", lab.log_tails(60)))
    }

    /// Waits for the first response, then exhausts the link `full` and waits until the server has noticed.
    fn new(lab: &Lab, processes: Vec<Proc>) -> Result<Self> {
        let sockets = Sockets::open(lab)?;
        let server_id = sockets.server_id(TIMEOUT)?;
        wait_until(
            "a client to take the leases of the full link",
            TIMEOUT,
            || {
                let mut conv = Conversation::new(&sockets, &server_id, 0);
                conv.via_relay("2001:db8:4::1");
                let reply = conv.setup(conv.request().na(1, &[]).pd(1, &[]));
                Ok(reply
                    .is_ok_and(|reply| reply.na(1).is_ok() && reply.pd(1).is_ok())
                    .then_some(()))
            },
        )?;
        // Use a new client for each attempt, to avoid per-client rate limits.
        let mut others = 2..=u8::MAX;
        wait_until("the server to know that the link is full", TIMEOUT, || {
            let mut conv = Conversation::new(&sockets, &server_id, 0);
            conv.use_client(others.next().context("the link is never full")?);
            conv.via_relay("2001:db8:4::1");
            Ok(conv
                .setup(conv.solicit().na(1, &[]).pd(1, &[]))
                .is_ok()
                .then_some(()))
        })?;
        Ok(Self {
            sockets,
            server_id,
            processes,
        })
    }

    /// Runs a script. `number` must be unique and nonzero.
    fn play(&self, number: u32, script: &Script) -> Vec<Step> {
        let mut conv = Conversation::new(&self.sockets, &self.server_id, number);
        if let Err(error) = (script.run)(&mut conv) {
            conv.record_abort(&error);
        }
        conv.into_steps()
    }

    /// The status and output of a process that has exited.
    fn exit_report(&mut self) -> Result<Option<String>> {
        for process in &mut self.processes {
            if let Some(status) = process.status()? {
                return Ok(Some(format!("{status:?}\n{}", process.output())));
            }
        }
        Ok(None)
    }
}

/// A step with different answers: the lines that only one of them has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The message that was sent.
    pub message: String,
    /// Lines that only our answer has.
    pub ours: Vec<String>,
    /// Lines that only Kea's answer has.
    pub kea: Vec<String>,
}

/// The result of a script.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub group: &'static str,
    /// Its name, which is unique.
    pub script: &'static str,
    /// Leasehold's response to each message.
    pub responses: Vec<Step>,
    /// Number of messages compared.
    pub messages: usize,
    /// The script aborted against both servers, so it proves nothing.
    pub aborted: bool,
    pub differences: Vec<Difference>,
}

/// Runs all scripts against Leasehold, and against Kea 3 in a lab of its own.
///
/// # Errors
///
/// If Leasehold exits, or Kea does not start.
pub fn compare(ours: &mut Server, kea_lab: &Lab, groups: &[Group]) -> Result<Vec<Outcome>> {
    let mut kea = Server::kea(kea_lab)?;
    let mut outcomes = Vec::new();
    let scripts = groups
        .iter()
        .flat_map(|group| group.scripts.iter().map(move |script| (group.name, script)));
    for (number, (group, script)) in (1..).zip(scripts) {
        let steps = ours.play(number, script);
        if let Some(report) = ours.exit_report()? {
            bail!("Leasehold exited in `{}`: {report}", script.name);
        }

        // If a message stops Kea, that is a difference like any other, and needs a verdict.
        let mut others = kea.play(number, script);
        if kea.exit_report()?.is_some() {
            others.push(Step {
                message: "afterwards".to_owned(),
                response: vec!["the server has exited".to_owned()],
            });
            drop(kea);
            kea = Server::kea(kea_lab)?;
        }

        outcomes.push(Outcome {
            group,
            script: script.name,
            messages: steps.len().max(others.len()),
            aborted: steps
                .iter()
                .chain(&others)
                .filter(|step| step.is_abort())
                .count()
                == 2,
            differences: differences(&steps, &others),
            responses: steps,
        });
    }
    Ok(outcomes)
}

fn differences(ours: &[Step], kea: &[Step]) -> Vec<Difference> {
    let missing = || vec!["not reached".to_owned()];
    let mut found = Vec::new();
    for at in 0..ours.len().max(kea.len()) {
        let left = ours.get(at);
        let right = kea.get(at);
        let message = left
            .or(right)
            .map(|step| step.message.clone())
            .unwrap_or_default();
        let left = left.map_or_else(missing, |step| step.response.clone());
        let right = right.map_or_else(missing, |step| step.response.clone());

        let only_ours = without(&left, &right);
        let only_kea = without(&right, &left);
        if !(only_ours.is_empty() && only_kea.is_empty()) {
            found.push(Difference {
                message,
                ours: only_ours,
                kea: only_kea,
            });
        }
    }
    found
}

/// The multiset difference of `lines` and `others`.
fn without(lines: &[String], others: &[String]) -> Vec<String> {
    let mut others = others.to_vec();
    let mut rest = lines.to_vec();
    rest.retain(|line| match others.iter().position(|other| other == line) {
        Some(at) => {
            others.swap_remove(at);
            false
        }
        None => true,
    });
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(message: &str, answer: &[&str]) -> Step {
        Step {
            message: message.into(),
            response: answer.iter().map(|line| (*line).into()).collect(),
        }
    }

    #[test]
    fn reports_only_differing_lines() {
        let ours = [
            step("1 Solicit", &["Advertise", "a", "a"]),
            step("2 Request", &["silence"]),
        ];
        let kea = [step("1 Solicit", &["Advertise", "a", "b"])];
        let found = differences(&ours, &kea);
        assert_eq!(found.len(), 2);
        assert_eq!(
            (&found[0].ours[..], &found[0].kea[..]),
            (&["a".to_owned()][..], &["b".to_owned()][..])
        );
        assert_eq!(found[1].kea, ["not reached"]);
        assert!(differences(&ours, &ours).is_empty());
    }
}
