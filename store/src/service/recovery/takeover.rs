//! Makes this node the only voter, at an operator's request or with the witness's consent.

use leasehold_proto::v1;
use leasehold_store_core::recovery::{Node, Options, Survey, plan_takeover};
use leasehold_store_core::witness::Refusal;
use leasehold_store_raft::Pair;
use tonic::Status;

use super::RecoveryService;
use crate::service::admin::status;
use crate::witness::WitnessTask;

impl RecoveryService {
    /// Returns whether the takeover is complete.
    pub(super) async fn advance_takeover(
        &self,
        request: v1::TakeOverRequest,
    ) -> Result<bool, Status> {
        // The other node may have returned, before the takeover or after it.
        if self.is_confirmed_leader().await {
            // Until the leader's task has started, this call would be missing from the audit log.
            return Ok(self.node.replica().lock().manager.is_leading());
        }

        let pair = self.node.pair();
        let Some(pair) = pair.filter(|pair| pair.partner_id == request.lost_raft_id) else {
            return Ok(false);
        };
        if let Some(why) = self.node.partner_sign_of_life(&pair).await {
            return Err(Status::aborted(why));
        }

        if let Some(witness) = &self.witness {
            let claimed = witness.claim(&pair, request.without_witness).await;
            claimed.map_err(|refusal| refused_by(witness, &refusal))?;
        }
        self.node
            .prepare_takeover(request.lost_raft_id, request.last_index)
            .map_err(|error| Status::aborted(error.to_string()))?;
        self.restart.notify_one();
        Ok(false)
    }

    /// Returns when this node must restart to take over by itself.
    pub(super) async fn take_over_when_needed(&self) {
        let Some(witness) = &self.witness else {
            return std::future::pending().await;
        };

        loop {
            let pair = witness.wait_for_outage().await;
            match self.try_takeover(witness, &pair).await {
                Ok(()) => return,
                Err(why) => witness.record_failure(why),
            }
        }
    }

    /// Checks the same conditions as `leasehold recover --lost`, and then asks the witness.
    async fn try_takeover(&self, witness: &WitnessTask, pair: &Pair) -> Result<(), String> {
        let info = self.describe().await;
        let info = info.map_err(|status| status.message().to_owned())?;
        let last_index = info.state.unwrap_or_default().last_index;

        let options = Options {
            lost: vec![pair.partner.name.clone()],
            ..Options::default()
        };
        plan_takeover(&self.survey(info), &[], &options).map_err(|why| why.to_string())?;
        if self.node.is_behind() {
            return Err("this node lacks committed entries".to_owned());
        }

        let claimed = witness.claim(pair, false).await;
        claimed.map_err(|refusal| refusal.to_string())?;

        // The claim covers only this membership, and the unchanged log shows that it is still the last.
        if self.node.pair().is_none_or(|now| now.id != pair.id) {
            return Err("the membership has changed".to_owned());
        }
        self.node
            .prepare_takeover(pair.partner_id, last_index)
            .map_err(|error| error.to_string())
    }

    fn survey(&self, info: v1::InspectAnswer) -> Survey {
        let metrics = self.node.metrics_now();
        let processes = self.node.processes();
        let replica = self.node.replica().lock();

        let node = Node {
            address: info.address.clone(),
            status: status::health(&replica, &metrics, processes, &info.name, &[]),
            info,
        };
        Survey {
            nodes: vec![node],
            ..Survey::default()
        }
    }
}

fn refused_by(witness: &WitnessTask, refusal: &Refusal) -> Status {
    let advice = match refusal {
        Refusal::Claimed(_) => {
            "Start or reconnect that node. If its data is lost, add --reverted to restore the cluster"
        }
        _ => {
            "If you are sure that the other node has not taken over, and that this machine was not reverted, add \
             --without-witness"
        }
    };
    let why = witness.describe(&refusal.to_string());
    Status::aborted(format!("{why}. {advice}"))
}
