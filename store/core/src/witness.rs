//! Decides which of two voters may take over by itself (docs/design/safety.md#the-witness).
//!
//! The witness is a store of small objects that creates one only if it is absent. Each membership of two voters, a
//! *pair*, has at most one *claim* there. Each node also keeps a *marker* there, which it replaces regularly while its
//! partner confirms that nobody has claimed. A missing marker shows that the witness or the node has lost data.
//!
//! All I/O goes through [`Environment`], so the simulation can interleave two nodes at every step.

use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::v1::RaftWitnessReport;

/// The witness or the local disk has failed. The operation may or may not have taken effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct IoError(pub String);

/// What the partner says.
#[derive(Clone, Debug)]
pub struct Partner {
    /// Whether this node has every entry that the partner has committed.
    pub is_caught_up: bool,
    /// `None` if the partner has no witness, or has left the pair.
    pub report: Option<RaftWitnessReport>,
}

/// An object whose content only its creator remembers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Marker {
    pub name: String,
    pub token: String,
}

/// What a node keeps on its disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The last pair for which it has confirmed the witness.
    pub pair: String,
    pub marker: Marker,
}

/// The witness, the partner and the disk, as one node reaches them.
pub trait Environment {
    /// Returns `false` if the object exists.
    fn create(&mut self, name: &str, text: &str) -> impl Future<Output = Result<bool, IoError>>;
    fn read(&mut self, name: &str) -> impl Future<Output = Result<Option<String>, IoError>>;
    /// Succeeds if the object is absent.
    fn delete(&mut self, name: &str) -> impl Future<Output = Result<(), IoError>>;
    /// `None` if the partner does not answer.
    fn ask_partner(&mut self, pair: &str) -> impl Future<Output = Option<Partner>>;
    /// Sets this node's answer to its partner.
    fn report(&mut self, report: RaftWitnessReport);
    /// Syncs the record.
    fn save(&mut self, record: &Record) -> impl Future<Output = Result<(), IoError>>;
    fn random(&mut self) -> u64;
}

/// Why the witness is not confirmed, or grants no takeover.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    Io(#[from] IoError),
    #[error("it has created the same object twice, so it does not support conditional writes")]
    Overwrites,
    #[error("the other store node has not confirmed it")]
    NoPartner,
    #[error(
        "the other store node's marker is not in it. That node cannot write to it, or uses another"
    )]
    NotShared,
    #[error(
        "this node's marker is not in it. The two nodes have not confirmed it yet, or it or this machine was emptied or \
         reverted"
    )]
    NoMarker,
    /// By the named node.
    #[error("{0} has taken over")]
    Claimed(String),
}

/// One node's side of the protocol.
#[derive(Debug)]
pub struct Witness<E> {
    environment: E,
    /// This node's name, which its claims contain.
    name: String,
    /// A new marker takes the name that the confirmed one does not have, so one of them is always valid.
    marker_names: [String; 2],
    record: Option<Record>,
    /// The last marker that this process has created. It stays even if it is not confirmed, for the partner to find.
    newest: Marker,
    is_checked: bool,
}

impl<E: Environment> Witness<E> {
    pub fn new(environment: E, name: String, raft_id: u64, record: Option<Record>) -> Self {
        let mut witness = Self {
            environment,
            name,
            marker_names: ["a", "b"].map(|suffix| format!("{raft_id:x}-{suffix}.marker")),
            record,
            newest: Marker::default(),
            is_checked: false,
        };
        witness.report(false);
        witness
    }

    /// Replaces this node's marker. Call this regularly while the pair has a quorum.
    ///
    /// # Errors
    /// After [`Refusal::Claimed`], a takeover was abandoned, and the pair needs a new ID.
    pub async fn confirm(&mut self, pair: &str) -> Result<(), Refusal> {
        let [mut new, mut old] = self.marker_names.clone();
        if self.record.as_ref().is_some_and(|it| it.marker.name == new) {
            std::mem::swap(&mut new, &mut old);
        }
        let marker = self.create_marker(new).await?;

        // The marker is older than this answer, and so than any takeover by the partner.
        self.check_partner(pair).await?;

        let record = Record {
            pair: pair.to_owned(),
            marker,
        };
        self.environment.save(&record).await?;
        self.record = Some(record);
        self.delete_old_marker(&old).await?;

        match self.environment.read(&claim_of(pair)).await? {
            Some(holder) => Err(Refusal::Claimed(holder)),
            None => Ok(()),
        }
    }

    async fn create_marker(&mut self, name: String) -> Result<Marker, Refusal> {
        let token = format!("{:016x}", self.environment.random());
        self.environment.delete(&name).await?;
        self.environment.create(&name, &token).await?;

        if !self.is_checked && self.environment.create(&name, &token).await? {
            unless_off(Mechanism::WitnessChecked, Refusal::Overwrites)?;
        }
        self.is_checked = true;

        self.newest = Marker { name, token };
        self.report(false);
        Ok(self.newest.clone())
    }

    async fn check_partner(&mut self, pair: &str) -> Result<(), Refusal> {
        let partner = self.environment.ask_partner(pair).await;
        let report = partner
            .filter(|partner| partner.is_caught_up || is_off(Mechanism::WitnessCaughtUp))
            .and_then(|partner| partner.report)
            .filter(|report| !report.is_claiming);
        let Some(report) = report else {
            return unless_off(Mechanism::WitnessConfirmed, Refusal::NoPartner);
        };

        // For example, one machine may not have mounted the share.
        let marker = Marker {
            name: report.marker,
            token: report.token,
        };
        if marker.name.is_empty() || !self.exists(&marker).await? {
            return unless_off(Mechanism::WitnessShared, Refusal::NotShared);
        }
        Ok(())
    }

    async fn exists(&mut self, marker: &Marker) -> Result<bool, IoError> {
        let content = self.environment.read(&marker.name).await?;
        Ok(content.as_ref() == Some(&marker.token))
    }

    async fn delete_old_marker(&mut self, name: &str) -> Result<(), IoError> {
        if is_off(Mechanism::WitnessOldMarkers) {
            return Ok(());
        }
        self.environment.delete(name).await
    }

    /// Asks for the right to take over. After a success, the node must take over or restart before it confirms again.
    pub async fn claim(&mut self, pair: &str) -> Result<(), Refusal> {
        self.report(true);
        let result = self.try_claim(pair).await;
        self.report(result.is_ok());
        result
    }

    async fn try_claim(&mut self, pair: &str) -> Result<(), Refusal> {
        // A claim by a node that cannot use it would only block the partner. Saving shows that the disk works.
        let record = self.record.clone().filter(|record| record.pair == pair);
        let record = record.ok_or(Refusal::NoMarker)?;
        self.environment.save(&record).await?;
        if let Err(refusal) = self.check_marker(&record).await {
            // The partner's claim is the more useful reason.
            if refusal == Refusal::NoMarker {
                self.check_holder(pair).await?;
            }
            return Err(refusal);
        }

        self.create_claim(pair).await?;

        // The witness may have been emptied just now, and have lost the partner's claim.
        self.check_marker(&record).await
    }

    /// Like [`Self::claim`], for an operator who knows that the partner has not taken over. Only its claim refuses.
    pub async fn claim_if_possible(&mut self, pair: &str) -> Result<(), Refusal> {
        match self.create_claim(pair).await {
            Err(Refusal::Io(_)) => Ok(()),
            result => result,
        }
    }

    async fn check_marker(&mut self, record: &Record) -> Result<(), Refusal> {
        if self.exists(&record.marker).await? {
            return Ok(());
        }
        unless_off(Mechanism::WitnessMarker, Refusal::NoMarker)
    }

    async fn create_claim(&mut self, pair: &str) -> Result<(), Refusal> {
        let is_created = self.environment.create(&claim_of(pair), &self.name).await?;
        // An earlier attempt may have succeeded unnoticed.
        if is_created || self.check_holder(pair).await? {
            Ok(())
        } else {
            Err(Refusal::NoMarker)
        }
    }

    /// Returns whether the claim exists. Fails if it is not this node's.
    async fn check_holder(&mut self, pair: &str) -> Result<bool, Refusal> {
        match self.environment.read(&claim_of(pair)).await? {
            Some(holder) if holder != self.name => {
                unless_off(Mechanism::WitnessClaim, Refusal::Claimed(holder)).map(|()| true)
            }
            holder => Ok(holder.is_some()),
        }
    }

    /// Call this regularly while the node is not one of two voters.
    ///
    /// The only voter claims its former pair, in case it took over without the witness, or its partner stopped and is
    /// then reverted.
    pub async fn leave(&mut self, is_only_voter: bool) -> Result<(), IoError> {
        let Some(record) = self.record.clone() else {
            return Ok(());
        };

        if is_only_voter && !is_off(Mechanism::WitnessClaimKept) {
            let claim = claim_of(&record.pair);
            self.environment.create(&claim, &self.name).await?;
        }

        for name in self.marker_names.clone() {
            self.delete_old_marker(&name).await?;
        }
        if !is_only_voter {
            self.record = None;
        }
        Ok(())
    }

    fn report(&mut self, is_claiming: bool) {
        self.environment.report(RaftWitnessReport {
            marker: self.newest.name.clone(),
            token: self.newest.token.clone(),
            is_claiming,
        });
    }
}

fn claim_of(pair: &str) -> String {
    format!("{pair}.claim")
}

/// Fails, except in a sabotage test.
fn unless_off(mechanism: Mechanism, refusal: Refusal) -> Result<(), Refusal> {
    if is_off(mechanism) {
        Ok(())
    } else {
        Err(refusal)
    }
}
