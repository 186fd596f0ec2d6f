//! Each call of the service: who may make it, and which module answers it.

use super::super::audit::{allow, by};
use super::super::replica::lock;
use super::audit::{address, flagged, some, whom};
use super::watches::Watch;
use super::{
    AdminService, hosts, leases, may_read, pools, registrations, reservations, view, warnings, words,
};
use crate::machine::QuarantineAct;
use futures::Stream;
use leasehold_proto::convert;
use leasehold_proto::identity::{Role, require_role};
use leasehold_proto::v1;
use leasehold_proto::v1::admin_server::Admin;
use std::pin::Pin;
use std::sync::Arc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

type Traced = Pin<Box<dyn Stream<Item = Result<v1::TraceAnswer, Status>> + Send>>;
type Leases = Pin<Box<dyn Stream<Item = Result<v1::LeaseInfo, Status>> + Send>>;

#[tonic::async_trait]
impl Admin for AdminService {
    type ListLeasesStream = Leases;
    type TraceStream = Traced;
    type WatchEventsStream = Watch<v1::EventPiece>;
    type WatchPoolsStream = Watch<v1::PoolPiece>;
    type BackupStream = ReceiverStream<Result<v1::BackupPiece, Status>>;

    async fn status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusAnswer>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        let reserved = reservations::count(&self.replica).await;
        let metrics = self.node.metrics_now();
        let processes = self.node.processes();
        let mut replica = lock(&self.replica);
        replica.look_at_states();
        let warnings = warnings::all(&replica, &metrics, &processes, &self.older_members(&replica.machine));
        let (cluster, incarnation) = replica.machine.cluster().unwrap_or((&self.cluster, 0));
        Ok(Response::new(v1::StatusAnswer {
            cluster: cluster.to_owned(),
            node: self.name.clone(),
            leader: metrics.leader.map(|l| l.name).unwrap_or_default(),
            term: metrics.term,
            applied_index: replica.machine.applied().0,
            cluster_time_ms: replica.time().as_millis(),
            network_version: replica.machine.network().map_or(0, |n| n.version),
            leases: pools::leases_of_all(&replica.machine),
            relationships: view::relationships(&replica),
            incarnation: u32::from(incarnation),
            grants_held_until_ms: replica.machine.grants_held_until().as_millis(),
            frontends_awaited: replica.machine.awaited_frontends().map(ToString::to_string).collect(),
            pools_not_held: replica.machine.pools_ahead().map(str::to_owned).collect(),
            warnings,
            reservations: reserved.all,
            reservations_waiting: reserved.waiting,
            fixed_leases: reserved.leased,
            processes: super::processes::heard(&replica, processes, &self.name),
        }))
    }

    async fn list_leases(&self, request: Request<v1::ListLeasesRequest>) -> Result<Response<Leases>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        let filter = leases::Filter::of(request.get_ref(), &lock(&self.replica).machine)?;
        let pieces = leases::stream(Arc::clone(&self.replica), filter);
        Ok(Response::new(Box::pin(pieces)))
    }

    async fn page_leases(
        &self,
        request: Request<v1::PageLeasesRequest>,
    ) -> Result<Response<v1::PageLeasesAnswer>, Status> {
        let (caller, asked) = (require_role(&request, &Role::LOOKING)?, request.get_ref());
        // Later pages come from the list that this node keeps, also if it leads no more.
        let stale = !asked.page_token.is_empty() || asked.selection.as_ref().is_some_and(|which| which.stale);
        self.read(&request, stale).await?;
        self.page(request.into_inner(), caller).await.map(Response::new)
    }

    async fn find_lease(
        &self,
        request: Request<v1::FindLeaseRequest>,
    ) -> Result<Response<v1::LeaseInfo>, Status> {
        may_read(&request)?;
        let address = convert::address(&request.get_ref().address, "address")
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.read(&request, request.get_ref().stale).await?;
        let replica = lock(&self.replica);
        match reservations::lease_covering(&replica.machine, address) {
            Some(lease) => Ok(Response::new(view::lease(&replica, &lease))),
            None => {
                let address = std::net::Ipv6Addr::from_bits(address);
                Err(Status::not_found(format!(
                    "there is no record of {address}. It was never leased, or its record was dropped since"
                )))
            }
        }
    }

    async fn list_frontends(
        &self,
        request: Request<v1::ListFrontendsRequest>,
    ) -> Result<Response<v1::ListFrontendsAnswer>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        let frontends = view::frontends(&lock(&self.replica));
        Ok(Response::new(v1::ListFrontendsAnswer { frontends }))
    }

    async fn list_ranges(
        &self,
        request: Request<v1::ListRangesRequest>,
    ) -> Result<Response<v1::ListRangesAnswer>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        let wanted = request.get_ref().pool.as_str();
        let (found, listed) = {
            let replica = lock(&self.replica);
            (
                wanted.is_empty() || view::has_pool(&replica.machine, wanted),
                replica.machine.ranges().collect::<Vec<_>>(),
            )
        };
        if !found {
            return Err(words::unknown_pool(lock(&self.replica).machine.network(), wanted));
        }
        let mut ranges = Vec::new();
        for range in listed {
            // The lock is taken for one range at a time, because the time to count a range's leases grows with their
            // number.
            ranges.extend(view::range(&lock(&self.replica), &range, wanted));
            tokio::task::yield_now().await;
        }
        Ok(Response::new(v1::ListRangesAnswer { ranges }))
    }

    async fn list_store_nodes(
        &self,
        request: Request<v1::ListStoreNodesRequest>,
    ) -> Result<Response<v1::ListStoreNodesAnswer>, Status> {
        may_read(&request)?;
        let metrics = self.node.metrics_now();
        // Only the leader knows how far each node is; with no leader, any node's view is better than none.
        let other = metrics.leader.as_ref().filter(|_| metrics.leader_id != Some(metrics.raft_id));
        if let Some(leader) = other.filter(|_| !request.get_ref().stale) {
            return Err(words::not_leader(leader));
        }
        // A node that is joining knows no leader yet, and little about the other nodes.
        let is_member =
            metrics.members.iter().any(|member| member.raft_id == metrics.raft_id && member.voter);
        if metrics.leader.is_none() && !is_member && !request.get_ref().stale {
            return Err(words::joining());
        }
        Ok(Response::new(v1::ListStoreNodesAnswer {
            nodes: view::store_nodes(&metrics, &self.node.processes()),
        }))
    }

    async fn show_network(
        &self,
        request: Request<v1::ShowNetworkRequest>,
    ) -> Result<Response<v1::Network>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        self.network_of(request.get_ref().version).map(Response::new)
    }

    async fn list_network_versions(
        &self,
        request: Request<v1::ListNetworkVersionsRequest>,
    ) -> Result<Response<v1::ListNetworkVersionsAnswer>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        Ok(Response::new(self.network_versions()))
    }

    async fn apply_network(
        &self,
        request: Request<v1::ApplyNetworkRequest>,
    ) -> Result<Response<v1::ApplyNetworkAnswer>, Status> {
        if request.get_ref().dry_run {
            let caller = allow(&self.replica, &request, &[Role::Admin], "dry run")?;
            return self.apply(request.into_inner(), &caller).await.map(Response::new);
        }
        let call = self.audited(&request, &[Role::Admin], &request.get_ref().note)?;
        call.end(self.apply(request.into_inner(), &call.caller).await)
    }

    async fn declare_frontend_down(
        &self,
        request: Request<v1::DeclareFrontendDownRequest>,
    ) -> Result<Response<v1::DeclareFrontendDownAnswer>, Status> {
        let asked = request.get_ref();
        let call =
            self.audited(&request, &[Role::Admin], &flagged(&asked.frontend, asked.withdraw, "withdraw"))?;
        call.end(self.declare(asked, &call.by).await)
    }

    async fn remove_frontend(
        &self,
        request: Request<v1::RemoveFrontendRequest>,
    ) -> Result<Response<v1::RemoveFrontendAnswer>, Status> {
        let call = self.audited(&request, &[Role::Admin], &request.get_ref().frontend)?;
        call.end(self.remove(request.get_ref(), &call.by).await)
    }

    async fn free_lease(
        &self,
        request: Request<v1::FreeLeaseRequest>,
    ) -> Result<Response<v1::LeaseInfo>, Status> {
        let call = self.audited(&request, &[Role::Admin], &address(&request.get_ref().address))?;
        call.end(self.free(request.get_ref(), &call.by).await)
    }

    async fn end_lease(
        &self,
        request: Request<v1::EndLeaseRequest>,
    ) -> Result<Response<v1::LeaseInfo>, Status> {
        let asked = request.get_ref();
        let call = self.audited(&request, &Role::OPERATING, &address(&asked.address))?;
        call.end(self.quarantine(&asked.address, QuarantineAct::End, &call.by).await)
    }

    async fn quarantine_lease(
        &self,
        request: Request<v1::QuarantineLeaseRequest>,
    ) -> Result<Response<v1::LeaseInfo>, Status> {
        let asked = request.get_ref();
        let call = self.audited(&request, &Role::OPERATING, &address(&asked.address))?;
        call.end(self.quarantine(&asked.address, QuarantineAct::Hold(asked.for_ms), &call.by).await)
    }

    async fn unquarantine_lease(
        &self,
        request: Request<v1::UnquarantineLeaseRequest>,
    ) -> Result<Response<v1::LeaseInfo>, Status> {
        let asked = request.get_ref();
        let call = self.audited(&request, &Role::OPERATING, &address(&asked.address))?;
        call.end(self.quarantine(&asked.address, QuarantineAct::Lift, &call.by).await)
    }

    async fn drain_frontend(
        &self,
        request: Request<v1::DrainFrontendRequest>,
    ) -> Result<Response<v1::DrainFrontendAnswer>, Status> {
        let asked = request.get_ref();
        let call =
            self.audited(&request, &Role::OPERATING, &flagged(&asked.frontend, !asked.on, "undrain"))?;
        call.end(self.drain(asked, &call.by).await)
    }

    async fn list_conflicts(
        &self,
        request: Request<v1::ListConflictsRequest>,
    ) -> Result<Response<v1::ListConflictsAnswer>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        Ok(Response::new(self.conflicts(request.get_ref().after)))
    }

    async fn list_pools(
        &self,
        request: Request<v1::ListPoolsRequest>,
    ) -> Result<Response<v1::ListPoolsAnswer>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        Ok(Response::new(pools::pools(&lock(&self.replica))))
    }

    async fn reconfigure(
        &self,
        request: Request<v1::ReconfigureRequest>,
    ) -> Result<Response<v1::ReconfigureAnswer>, Status> {
        let call = self.audited(&request, &Role::OPERATING, &whom(request.get_ref()))?;
        call.end(self.order_reconfigure(request.get_ref(), &call.by).await)
    }

    async fn trace(&self, request: Request<v1::TraceRequest>) -> Result<Response<Traced>, Status> {
        let by = by(&require_role(&request, &Role::LOOKING)?);
        let tracing = self.trace_client(request.get_ref(), &by).await?;
        Ok(Response::new(Box::pin(tracing.into_stream())))
    }

    async fn list_events(
        &self,
        request: Request<v1::ListEventsRequest>,
    ) -> Result<Response<v1::ListEventsAnswer>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        self.events(request.into_inner()).await.map(Response::new)
    }

    async fn watch_events(
        &self,
        request: Request<v1::WatchEventsRequest>,
    ) -> Result<Response<Self::WatchEventsStream>, Status> {
        may_read(&request)?;
        self.watch_of_events(request.get_ref().after).await.map(Response::new)
    }

    async fn watch_pools(
        &self,
        request: Request<v1::WatchPoolsRequest>,
    ) -> Result<Response<Self::WatchPoolsStream>, Status> {
        may_read(&request)?;
        self.watch_of_pools(request.get_ref().after).map(Response::new)
    }

    async fn list_audit(
        &self,
        request: Request<v1::ListAuditRequest>,
    ) -> Result<Response<v1::ListAuditAnswer>, Status> {
        allow(&self.replica, &request, &[Role::Admin], "")?;
        self.audit(request.into_inner()).await.map(Response::new)
    }

    async fn find_holdings(
        &self,
        request: Request<v1::FindHoldingsRequest>,
    ) -> Result<Response<v1::FindHoldingsAnswer>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        self.holdings(request.into_inner()).await.map(Response::new)
    }

    async fn list_changes(
        &self,
        request: Request<v1::ListChangesRequest>,
    ) -> Result<Response<v1::ListChangesAnswer>, Status> {
        require_role(&request, &[Role::Admin, Role::Operator, Role::Viewer, Role::Store])?;
        if !request.get_ref().stale {
            self.lead(words::no_quorum_to_read).await?;
        }
        self.changes(request.into_inner()).await.map(Response::new)
    }

    async fn backup(
        &self,
        request: Request<v1::BackupRequest>,
    ) -> Result<Response<Self::BackupStream>, Status> {
        let call = self.audited(&request, &[Role::Admin], "")?;
        call.end(self.send_backup(request.get_ref().at_least_index, &call.by).await)
    }

    async fn list_hosts(
        &self,
        request: Request<v1::ListHostsRequest>,
    ) -> Result<Response<v1::ListHostsAnswer>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        hosts::piece(&lock(&self.replica).machine, request.get_ref()).map(Response::new)
    }

    async fn import_leases(
        &self,
        request: Request<v1::ImportLeasesRequest>,
    ) -> Result<Response<v1::ImportLeasesAnswer>, Status> {
        let asked = request.get_ref();
        let subject = flagged(&format!("{} leases", asked.leases.len()), asked.replace, "replace");
        if asked.dry_run {
            let by = by(&allow(&self.replica, &request, &[Role::Admin], &subject)?);
            return self.import_some_leases(request.into_inner(), &by).await.map(Response::new);
        }
        let call = self.audited(&request, &[Role::Admin], &subject)?;
        call.end(self.import_some_leases(request.into_inner(), &call.by).await)
    }

    async fn put_hosts(
        &self,
        request: Request<v1::PutHostsRequest>,
    ) -> Result<Response<v1::ChangeHostsAnswer>, Status> {
        let call = self.audited(
            &request,
            &Role::OPERATING,
            &some(&request.get_ref().hosts, |host| host.name.clone()),
        )?;
        call.end(self.put_some_hosts(request.into_inner(), &call.by).await)
    }

    async fn remove_hosts(
        &self,
        request: Request<v1::RemoveHostsRequest>,
    ) -> Result<Response<v1::ChangeHostsAnswer>, Status> {
        let call =
            self.audited(&request, &Role::OPERATING, &some(&request.get_ref().names, String::clone))?;
        call.end(self.remove_some_hosts(request.into_inner(), &call.by).await)
    }

    async fn list_reservation_waits(
        &self,
        request: Request<v1::ListReservationWaitsRequest>,
    ) -> Result<Response<v1::ListReservationWaitsAnswer>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        reservations::waits(&lock(&self.replica), request.get_ref()).map(Response::new)
    }

    async fn list_names(
        &self,
        request: Request<v1::ListNamesRequest>,
    ) -> Result<Response<v1::ListNamesAnswer>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        super::names::piece(&lock(&self.replica), request.get_ref()).map(Response::new)
    }

    async fn repeat_names(
        &self,
        request: Request<v1::RepeatNames>,
    ) -> Result<Response<v1::RepeatNamesAnswer>, Status> {
        let asked = request.get_ref();
        let subject = flagged(&some(&asked.addresses, |octets| address(octets)), asked.forget, "forget");
        let call = self.audited(&request, &Role::OPERATING, &subject)?;
        call.end(self.repeat_some_names(request.into_inner(), &call.by).await)
    }

    async fn list_registrations(
        &self,
        request: Request<v1::ListRegistrationsRequest>,
    ) -> Result<Response<v1::ListRegistrationsAnswer>, Status> {
        self.read(&request, request.get_ref().stale).await?;
        let replica = lock(&self.replica);
        let filter = registrations::Filter::of(request.get_ref(), &replica)?;
        Ok(Response::new(registrations::piece(&replica, &filter)))
    }
}
