//! Each call of the service: who may make it, and which module answers it.

use super::super::audit::{allow, by};
use super::super::replica::lock;
use super::audit::{address, flagged, some, whom};
use super::watches::Watch;
use super::{AdminService, hosts, leases, may_read, pools, registrations, reservations, view};
use futures::Stream;
use leasehold_proto::identity::{Role, require_role};
use leasehold_proto::v1::admin_server::Admin;
use leasehold_proto::v1::*;
use leasehold_store_core::machine::QuarantineAct;
use std::pin::Pin;
use std::sync::Arc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

type Answer<T> = Result<Response<T>, Status>;
type Traced = Pin<Box<dyn Stream<Item = Result<TraceAnswer, Status>> + Send>>;
type Leases = Pin<Box<dyn Stream<Item = Result<LeaseInfo, Status>> + Send>>;

#[tonic::async_trait]
impl Admin for AdminService {
    type ListLeasesStream = Leases;
    type TraceStream = Traced;
    type WatchEventsStream = Watch<EventPiece>;
    type WatchPoolsStream = Watch<PoolPiece>;
    type BackupStream = ReceiverStream<Result<BackupPiece, Status>>;

    async fn status(&self, request: Request<StatusRequest>) -> Answer<StatusAnswer> {
        self.read(&request, request.get_ref().stale).await?;
        Ok(Response::new(self.summary().await))
    }

    async fn list_leases(&self, request: Request<ListLeasesRequest>) -> Answer<Leases> {
        self.read(&request, request.get_ref().stale).await?;
        let filter = leases::Filter::of(request.get_ref(), &lock(&self.replica).machine)?;
        let pieces = leases::stream(Arc::clone(&self.replica), filter);
        Ok(Response::new(Box::pin(pieces)))
    }

    async fn page_leases(&self, request: Request<PageLeasesRequest>) -> Answer<PageLeasesAnswer> {
        let caller = require_role(&request, &Role::LOOKING)?;
        self.page(request.into_inner(), caller).await.map(Response::new)
    }

    async fn find_lease(&self, request: Request<FindLeaseRequest>) -> Answer<LeaseInfo> {
        may_read(&request)?;
        self.find(request.get_ref()).await.map(Response::new)
    }

    async fn list_frontends(&self, request: Request<ListFrontendsRequest>) -> Answer<ListFrontendsAnswer> {
        self.read(&request, request.get_ref().stale).await?;
        let frontends = view::frontends(&lock(&self.replica));
        Ok(Response::new(ListFrontendsAnswer { frontends }))
    }

    async fn list_ranges(&self, request: Request<ListRangesRequest>) -> Answer<ListRangesAnswer> {
        self.read(&request, request.get_ref().stale).await?;
        self.ranges(&request.get_ref().pool).await.map(Response::new)
    }

    async fn list_store_nodes(
        &self,
        request: Request<ListStoreNodesRequest>,
    ) -> Answer<ListStoreNodesAnswer> {
        may_read(&request)?;
        self.store_nodes(request.get_ref().stale).map(Response::new)
    }

    async fn show_network(&self, request: Request<ShowNetworkRequest>) -> Answer<Network> {
        self.read(&request, request.get_ref().stale).await?;
        self.network_of(request.get_ref().version).map(Response::new)
    }

    async fn list_network_versions(
        &self,
        request: Request<ListNetworkVersionsRequest>,
    ) -> Answer<ListNetworkVersionsAnswer> {
        self.read(&request, request.get_ref().stale).await?;
        Ok(Response::new(self.network_versions()))
    }

    async fn apply_network(&self, request: Request<ApplyNetworkRequest>) -> Answer<ApplyNetworkAnswer> {
        if request.get_ref().dry_run {
            let caller = allow(&self.replica, &request, &[Role::Admin], "dry run")?;
            return self.apply(request.into_inner(), &caller).await.map(Response::new);
        }
        let call = self.audited(&request, &[Role::Admin], &request.get_ref().note)?;
        call.end(self.apply(request.into_inner(), &call.caller).await)
    }

    async fn declare_frontend_down(
        &self,
        request: Request<DeclareFrontendDownRequest>,
    ) -> Answer<DeclareFrontendDownAnswer> {
        let asked = request.get_ref();
        let call =
            self.audited(&request, &[Role::Admin], &flagged(&asked.frontend, asked.withdraw, "withdraw"))?;
        call.end(self.declare(asked, &call.by).await)
    }

    async fn remove_frontend(&self, request: Request<RemoveFrontendRequest>) -> Answer<RemoveFrontendAnswer> {
        let call = self.audited(&request, &[Role::Admin], &request.get_ref().frontend)?;
        call.end(self.remove(request.get_ref(), &call.by).await)
    }

    async fn free_lease(&self, request: Request<FreeLeaseRequest>) -> Answer<LeaseInfo> {
        let call = self.audited(&request, &[Role::Admin], &address(&request.get_ref().address))?;
        call.end(self.free(request.get_ref(), &call.by).await)
    }

    async fn end_lease(&self, request: Request<EndLeaseRequest>) -> Answer<LeaseInfo> {
        let asked = request.get_ref();
        let call = self.audited(&request, &Role::OPERATING, &address(&asked.address))?;
        call.end(self.quarantine(&asked.address, QuarantineAct::End, &call.by).await)
    }

    async fn quarantine_lease(&self, request: Request<QuarantineLeaseRequest>) -> Answer<LeaseInfo> {
        let asked = request.get_ref();
        let call = self.audited(&request, &Role::OPERATING, &address(&asked.address))?;
        call.end(self.quarantine(&asked.address, QuarantineAct::Hold(asked.for_ms), &call.by).await)
    }

    async fn unquarantine_lease(&self, request: Request<UnquarantineLeaseRequest>) -> Answer<LeaseInfo> {
        let asked = request.get_ref();
        let call = self.audited(&request, &Role::OPERATING, &address(&asked.address))?;
        call.end(self.quarantine(&asked.address, QuarantineAct::Lift, &call.by).await)
    }

    async fn drain_frontend(&self, request: Request<DrainFrontendRequest>) -> Answer<DrainFrontendAnswer> {
        let asked = request.get_ref();
        let call =
            self.audited(&request, &Role::OPERATING, &flagged(&asked.frontend, !asked.on, "undrain"))?;
        call.end(self.drain(asked, &call.by).await)
    }

    async fn list_conflicts(&self, request: Request<ListConflictsRequest>) -> Answer<ListConflictsAnswer> {
        self.read(&request, request.get_ref().stale).await?;
        Ok(Response::new(self.conflicts(request.get_ref().after)))
    }

    async fn list_pools(&self, request: Request<ListPoolsRequest>) -> Answer<ListPoolsAnswer> {
        self.read(&request, request.get_ref().stale).await?;
        Ok(Response::new(pools::pools(&lock(&self.replica))))
    }

    async fn reconfigure(&self, request: Request<ReconfigureRequest>) -> Answer<ReconfigureAnswer> {
        let call = self.audited(&request, &Role::OPERATING, &whom(request.get_ref()))?;
        call.end(self.order_reconfigure(request.get_ref(), &call.by).await)
    }

    async fn trace(&self, request: Request<TraceRequest>) -> Answer<Traced> {
        let by = by(&require_role(&request, &Role::LOOKING)?);
        let tracing = self.trace_client(request.get_ref(), &by).await?;
        Ok(Response::new(Box::pin(tracing.into_stream())))
    }

    async fn list_events(&self, request: Request<ListEventsRequest>) -> Answer<ListEventsAnswer> {
        self.read(&request, request.get_ref().stale).await?;
        self.events(request.into_inner()).await.map(Response::new)
    }

    async fn watch_events(&self, request: Request<WatchEventsRequest>) -> Answer<Self::WatchEventsStream> {
        may_read(&request)?;
        self.watch_of_events(request.get_ref().after).await.map(Response::new)
    }

    async fn watch_pools(&self, request: Request<WatchPoolsRequest>) -> Answer<Self::WatchPoolsStream> {
        may_read(&request)?;
        self.watch_of_pools(request.get_ref().after).map(Response::new)
    }

    async fn list_audit(&self, request: Request<ListAuditRequest>) -> Answer<ListAuditAnswer> {
        allow(&self.replica, &request, &[Role::Admin], "")?;
        self.audit(request.into_inner()).await.map(Response::new)
    }

    async fn find_holdings(&self, request: Request<FindHoldingsRequest>) -> Answer<FindHoldingsAnswer> {
        self.read(&request, request.get_ref().stale).await?;
        self.holdings(request.into_inner()).await.map(Response::new)
    }

    async fn list_changes(&self, request: Request<ListChangesRequest>) -> Answer<ListChangesAnswer> {
        require_role(&request, &[Role::Admin, Role::Operator, Role::Viewer, Role::Store])?;
        self.be_current(request.get_ref().stale).await?;
        self.changes(request.into_inner()).await.map(Response::new)
    }

    async fn backup(&self, request: Request<BackupRequest>) -> Answer<Self::BackupStream> {
        let call = self.audited(&request, &[Role::Admin], "")?;
        call.end(self.send_backup(request.get_ref().at_least_index, &call.by).await)
    }

    async fn list_hosts(&self, request: Request<ListHostsRequest>) -> Answer<ListHostsAnswer> {
        self.read(&request, request.get_ref().stale).await?;
        hosts::piece(&lock(&self.replica).machine, request.get_ref()).map(Response::new)
    }

    async fn import_leases(&self, request: Request<ImportLeasesRequest>) -> Answer<ImportLeasesAnswer> {
        let asked = request.get_ref();
        let subject = flagged(&format!("{} leases", asked.leases.len()), asked.replace, "replace");
        if asked.dry_run {
            let by = by(&allow(&self.replica, &request, &[Role::Admin], &subject)?);
            return self.import_some_leases(request.into_inner(), &by).await.map(Response::new);
        }
        let call = self.audited(&request, &[Role::Admin], &subject)?;
        call.end(self.import_some_leases(request.into_inner(), &call.by).await)
    }

    async fn put_hosts(&self, request: Request<PutHostsRequest>) -> Answer<ChangeHostsAnswer> {
        let names = some(&request.get_ref().hosts, |host| host.name.clone());
        let call = self.audited(&request, &Role::OPERATING, &names)?;
        call.end_hosts(self.put_some_hosts(request.into_inner(), &call.by).await)
    }

    async fn remove_hosts(&self, request: Request<RemoveHostsRequest>) -> Answer<ChangeHostsAnswer> {
        let call =
            self.audited(&request, &Role::OPERATING, &some(&request.get_ref().names, String::clone))?;
        call.end_hosts(self.remove_some_hosts(request.into_inner(), &call.by).await)
    }

    async fn list_reservation_waits(
        &self,
        request: Request<ListReservationWaitsRequest>,
    ) -> Answer<ListReservationWaitsAnswer> {
        self.read(&request, request.get_ref().stale).await?;
        reservations::waits(&lock(&self.replica), request.get_ref()).map(Response::new)
    }

    async fn list_names(&self, request: Request<ListNamesRequest>) -> Answer<ListNamesAnswer> {
        self.read(&request, request.get_ref().stale).await?;
        super::names::piece(&lock(&self.replica), request.get_ref()).map(Response::new)
    }

    async fn repeat_names(&self, request: Request<RepeatNames>) -> Answer<RepeatNamesAnswer> {
        let asked = request.get_ref();
        let subject = flagged(&some(&asked.addresses, |octets| address(octets)), asked.forget, "forget");
        let call = self.audited(&request, &Role::OPERATING, &subject)?;
        call.end(self.repeat_some_names(request.into_inner(), &call.by).await)
    }

    async fn list_registrations(
        &self,
        request: Request<ListRegistrationsRequest>,
    ) -> Answer<ListRegistrationsAnswer> {
        self.read(&request, request.get_ref().stale).await?;
        let replica = lock(&self.replica);
        let filter = registrations::Filter::of(request.get_ref(), &replica)?;
        Ok(Response::new(registrations::piece(&replica, &filter)))
    }
}
