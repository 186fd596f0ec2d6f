//! Evidence that the store has lost data (R11). It is kept until a restore or an operator's override, because the
//! frontend that supplied it forgets it when it restarts.

use super::address_spans::AddressSpans;
use leasehold_model::pool::Pool;
use leasehold_model::session::PreviousSession;
use leasehold_proto::convert::ConvertError;
use leasehold_proto::types::{Epoch, FrontendId};
use leasehold_proto::v1;

/// Bounds the row if a frontend keeps reporting different sessions.
const RECORDS_PER_FRONTEND: usize = 4;

/// A frontend's session that the store cannot account for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataLoss {
    pub frontend: FrontendId,
    pub session: PreviousSession,
    /// This cluster is an earlier state of the session's cluster. Otherwise the two are unrelated.
    pub is_rollback: bool,
}

impl DataLoss {
    fn is_about(&self, frontend: &FrontendId, session: &PreviousSession) -> bool {
        (&self.frontend, self.session.cluster, self.session.epoch)
            == (frontend, session.cluster, session.epoch)
    }
}

impl From<&DataLoss> for v1::DataLoss {
    fn from(record: &DataLoss) -> Self {
        let session = Some((&record.session).into());
        Self {
            frontend: record.frontend.to_string(),
            session,
            rolled_back: record.is_rollback,
        }
    }
}

impl TryFrom<&v1::DataLoss> for DataLoss {
    type Error = ConvertError;

    fn try_from(raw: &v1::DataLoss) -> Result<Self, ConvertError> {
        Ok(Self {
            frontend: FrontendId::new(&raw.frontend)?,
            session: raw
                .session
                .as_ref()
                .ok_or(ConvertError::Missing("session"))?
                .try_into()?,
            is_rollback: raw.rolled_back,
        })
    }
}

#[derive(Debug, Default)]
pub(crate) struct DataLossTable {
    records: Vec<DataLoss>,
    dismissed: Vec<DataLoss>,
    /// The addresses that the records put on hold.
    held: AddressSpans,
}

impl DataLossTable {
    pub(crate) fn records(&self) -> &[DataLoss] {
        &self.records
    }

    pub(crate) fn is_rolled_back(&self) -> bool {
        self.records.iter().any(|record| record.is_rollback)
    }

    /// Whether clients may have leases in `first..=last` that the store has lost.
    pub(crate) fn holds(&self, first: u128, last: u128) -> bool {
        self.held.intersects(first, last)
    }

    pub(crate) fn holds_pool(&self, pool: &Pool) -> bool {
        !self.records.is_empty()
            && self.holds(pool.geometry.first_bits(), pool.geometry.last_bits())
    }

    pub(crate) fn contains(&self, frontend: &FrontendId, session: &PreviousSession) -> bool {
        self.records
            .iter()
            .any(|record| record.is_about(frontend, session))
    }

    pub(crate) fn has_room_for(&self, frontend: &FrontendId) -> bool {
        self.records
            .iter()
            .filter(|record| record.frontend == *frontend)
            .count()
            < RECORDS_PER_FRONTEND
    }

    /// Whether an operator has dismissed this session, or the other cluster that it belongs to.
    pub(crate) fn is_dismissed(&self, frontend: &FrontendId, session: &PreviousSession) -> bool {
        self.dismissed.iter().any(|record| {
            let is_same_cluster =
                !session.cluster.is_none() && record.session.cluster == session.cluster;
            record.is_about(frontend, session) || is_same_cluster && !record.is_rollback
        })
    }

    /// Whether a new session with this epoch could be mistaken for a lost one.
    pub(crate) fn mentions(&self, epoch: Epoch) -> bool {
        self.records
            .iter()
            .chain(&self.dismissed)
            .any(|record| record.session.epoch == epoch)
    }

    pub(crate) fn add(&mut self, record: DataLoss) {
        // After a rollback, any record may be outdated.
        if record.is_rollback {
            self.held.add(0, u128::MAX);
        }
        for (first, last) in &record.session.spans {
            self.held.add(*first, *last);
        }
        self.records.push(record);
    }

    /// Unlike a dismissed record, one that is left out can be reported again.
    pub(crate) fn replace(&mut self, records: Vec<DataLoss>) {
        self.held = AddressSpans::default();
        self.records.clear();
        for record in records {
            self.add(record);
        }
    }

    pub(crate) fn dismiss_all(&mut self) {
        self.held = AddressSpans::default();
        self.dismissed.extend(self.records.drain(..).map(|record| {
            let PreviousSession { cluster, epoch, .. } = record.session;
            DataLoss {
                session: PreviousSession {
                    cluster,
                    epoch,
                    ..PreviousSession::default()
                },
                ..record
            }
        }));
    }

    pub(crate) fn to_row(&self) -> Option<v1::DataLossRow> {
        (!self.records.is_empty() || !self.dismissed.is_empty()).then(|| v1::DataLossRow {
            records: self.records.iter().map(Into::into).collect(),
            dismissed: self.dismissed.iter().map(Into::into).collect(),
        })
    }

    pub(crate) fn from_row(row: &v1::DataLossRow) -> Result<Self, ConvertError> {
        let dismissed = row
            .dismissed
            .iter()
            .map(DataLoss::try_from)
            .collect::<Result<_, _>>()?;
        let mut table = Self {
            dismissed,
            ..Self::default()
        };

        for record in &row.records {
            table.add(record.try_into()?);
        }
        Ok(table)
    }
}
