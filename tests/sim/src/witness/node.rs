//! One store node's process. It yields before and after each request, where it can be overtaken or killed.

use std::cell::RefCell;
use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::task::Poll;

use leasehold_proto::v1::RaftWitnessReport;
use leasehold_store_core::witness::{Environment, IoError, Partner, Record, Refusal, Witness};
use rand::RngExt;

use super::site::{Membership, Request, Site};

struct Node {
    site: Rc<RefCell<Site>>,
    at: usize,
}

pub(super) async fn run(site: Rc<RefCell<Site>>, at: usize) {
    let record = site.borrow().machines[at].disk.record.clone();
    let node = Node {
        site: Rc::clone(&site),
        at,
    };
    let mut witness = Witness::new(node, format!("store-{at}"), at as u64, record);

    loop {
        pause().await;
        let disk = site.borrow().machines[at].disk.clone();
        let began = site.borrow().now;
        let wants_takeover = site.borrow_mut().suspects_partner(at);

        let is_complete = match disk.membership {
            Membership::Pair(pair) if wants_takeover => {
                if witness.claim(&pair.to_string()).await.is_ok() {
                    pause().await;
                    site.borrow_mut().take_over(at, &disk);
                    return pending().await;
                }
                false
            }
            Membership::Pair(pair) => match witness.confirm(&pair.to_string()).await {
                Err(Refusal::Claimed(_)) => {
                    site.borrow_mut().renew_pair();
                    false
                }
                result => result.is_ok(),
            },
            other => witness.leave(other == Membership::Alone).await.is_ok(),
        };
        if is_complete {
            site.borrow_mut().machines[at].last_round = began;
        }
    }
}

async fn pause() {
    let mut has_paused = false;
    let once = |_: &mut std::task::Context<'_>| {
        if std::mem::replace(&mut has_paused, true) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    };
    poll_fn(once).await;
}

impl Node {
    /// Returns the object's previous content.
    async fn send(&self, name: &str, request: Request) -> Result<Option<String>, IoError> {
        pause().await;
        let response = self.site.borrow_mut().send(self.at, name, request);
        pause().await;
        response
    }
}

impl Environment for Node {
    async fn create(&mut self, name: &str, text: &str) -> Result<bool, IoError> {
        let previous = self.send(name, Request::Create(text.to_owned())).await?;
        Ok(previous.is_none())
    }

    async fn read(&mut self, name: &str) -> Result<Option<String>, IoError> {
        self.send(name, Request::Read).await
    }

    async fn delete(&mut self, name: &str) -> Result<(), IoError> {
        self.send(name, Request::Delete).await.map(drop)
    }

    async fn ask_partner(&mut self, pair: &str) -> Option<Partner> {
        pause().await;
        let answer = self.site.borrow().ask_partner(self.at, pair);
        pause().await;
        answer
    }

    fn report(&mut self, report: RaftWitnessReport) {
        self.site.borrow_mut().machines[self.at].report = Some(report);
    }

    async fn save(&mut self, record: &Record) -> Result<(), IoError> {
        pause().await;
        self.site.borrow_mut().machines[self.at].disk.record = Some(record.clone());
        pause().await;
        Ok(())
    }

    fn random(&mut self) -> u64 {
        self.site.borrow_mut().rng.random()
    }
}
