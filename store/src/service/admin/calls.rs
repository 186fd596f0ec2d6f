//! The `Admin` RPC handlers, which check the caller's role and delegate to the other modules.

use std::pin::Pin;
use std::sync::Arc;

use futures::Stream;
use leasehold_proto::v1::*;
use leasehold_proto_grpc::identity::{Role, require_role};
use leasehold_proto_grpc::services::admin_server::Admin;
use leasehold_store_core::machine::QuarantineAction;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::audit::{address, flagged, reconfigure_subject, summarize};
use super::scan::Filter;
use super::watches::Watch;
use super::{
    AdminService, audit_changes, host_changes, hosts, leases, lookups, pools, registrations,
    require_reader, reservations, samples, view,
};
use crate::service::audit::{authorize, by};

type RpcResult<T> = Result<Response<T>, Status>;
type TraceResponses = Pin<Box<dyn Stream<Item = Result<TraceAnswer, Status>> + Send>>;
type Leases = Pin<Box<dyn Stream<Item = Result<LeaseInfo, Status>> + Send>>;

#[tonic::async_trait]
impl Admin for AdminService {
    type ListLeasesStream = Leases;
    type TraceStream = TraceResponses;
    type WatchEventsStream = Watch<EventPiece>;
    type WatchPoolsStream = Watch<PoolPiece>;
    type BackupStream = ReceiverStream<Result<BackupPiece, Status>>;

    async fn status(&self, request: Request<StatusRequest>) -> RpcResult<StatusAnswer> {
        let _records = self
            .prepare_record_read(&request, request.get_ref().stale)
            .await?;
        Ok(Response::new(self.summary().await))
    }

    async fn list_leases(&self, request: Request<ListLeasesRequest>) -> RpcResult<Leases> {
        let records = self
            .prepare_record_read(&request, request.get_ref().stale)
            .await?;
        let filter = Filter::of(request.get_ref(), &self.replica.lock().machine)?;
        let chunks = leases::stream(Arc::clone(&self.replica), records, filter);
        Ok(Response::new(Box::pin(chunks)))
    }

    async fn page_leases(
        &self,
        request: Request<PageLeasesRequest>,
    ) -> RpcResult<PageLeasesAnswer> {
        let caller = require_role(&request, &Role::READERS)?;
        let _records = self.replica.lock().keep_records()?;
        self.page(request.into_inner(), caller)
            .await
            .map(Response::new)
    }

    async fn find_lease(&self, request: Request<FindLeaseRequest>) -> RpcResult<LeaseInfo> {
        require_reader(&request)?;
        self.find(request.get_ref()).await.map(Response::new)
    }

    async fn search(&self, request: Request<SearchRequest>) -> RpcResult<SearchAnswer> {
        self.route_search(request).await.map(Response::new)
    }

    async fn list_frontends(
        &self,
        request: Request<ListFrontendsRequest>,
    ) -> RpcResult<ListFrontendsAnswer> {
        let _records = self
            .prepare_record_read(&request, request.get_ref().stale)
            .await?;

        let replica = self.replica.lock();
        let names = replica
            .machine
            .holders()
            .iter()
            .filter(|holder| holder.role == "frontend")
            .map(|holder| &holder.name);
        let joined = names
            .filter(|name| replica.machine.joined("frontend", name).is_some())
            .cloned()
            .collect();

        let mut frontends = view::frontends(&replica);
        if request.get_ref().latest {
            frontends.retain(|session| session.current || session.epoch == 0);
        }
        Ok(Response::new(ListFrontendsAnswer { frontends, joined }))
    }

    async fn list_samples(
        &self,
        request: Request<ListSamplesRequest>,
    ) -> RpcResult<ListSamplesAnswer> {
        self.prepare_read(&request, request.get_ref().stale).await?;
        samples::list(&self.replica.lock().machine, &request.get_ref().link).map(Response::new)
    }

    async fn list_ranges(
        &self,
        request: Request<ListRangesRequest>,
    ) -> RpcResult<ListRangesAnswer> {
        let _records = self
            .prepare_record_read(&request, request.get_ref().stale)
            .await?;
        self.ranges(request.get_ref()).await.map(Response::new)
    }

    async fn list_store_nodes(
        &self,
        request: Request<ListStoreNodesRequest>,
    ) -> RpcResult<ListStoreNodesAnswer> {
        require_reader(&request)?;
        self.store_nodes(request.get_ref().stale).map(Response::new)
    }

    async fn show_network(&self, request: Request<ShowNetworkRequest>) -> RpcResult<Network> {
        require_role(&request, &Role::USERS)?;
        self.ensure_current(request.get_ref().stale).await?;
        let ShowNetworkRequest { version, only, .. } = request.get_ref();
        self.network_of(*version, only.as_ref()).map(Response::new)
    }

    async fn show_network_source(
        &self,
        request: Request<ShowNetworkRequest>,
    ) -> RpcResult<NetworkSource> {
        self.prepare_read(&request, request.get_ref().stale).await?;
        self.source_of(request.get_ref().version).map(Response::new)
    }

    async fn list_network_versions(
        &self,
        request: Request<ListNetworkVersionsRequest>,
    ) -> RpcResult<ListNetworkVersionsAnswer> {
        self.prepare_read(&request, request.get_ref().stale).await?;
        Ok(Response::new(self.network_versions()))
    }

    async fn apply_network(
        &self,
        request: Request<ApplyNetworkRequest>,
    ) -> RpcResult<ApplyNetworkAnswer> {
        if request.get_ref().dry_run {
            let roles: &[Role] = match request.get_ref().will_apply {
                true => &[Role::Admin],
                false => &Role::READERS,
            };
            let caller = authorize(&self.replica, &request, roles, "dry run")?;
            return self
                .apply(request.into_inner(), &caller)
                .await
                .map(Response::new);
        }

        let note = request.get_ref().note.clone();
        let mut call = self.audited(&request, &[Role::Admin], &note)?;
        let before = self.replica.lock().machine.active_network();

        let result = self.apply(request.into_inner(), &call.caller).await;
        if let Ok(answer) = &result {
            let subject = audit_changes::of_network(&self.replica, before.as_ref(), answer, &note);
            call.set_subject(&subject);
        }
        call.end(result)
    }

    async fn declare_frontend_down(
        &self,
        request: Request<DeclareFrontendDownRequest>,
    ) -> RpcResult<DeclareFrontendDownAnswer> {
        let args = request.get_ref();
        let call = self.audited(
            &request,
            &[Role::Admin],
            &flagged(&args.frontend, args.withdraw, "withdraw"),
        )?;
        call.end(self.declare_down(args, &call.by).await)
    }

    async fn remove_frontend(
        &self,
        request: Request<RemoveFrontendRequest>,
    ) -> RpcResult<RemoveFrontendAnswer> {
        let call = self.audited(&request, &[Role::Admin], &request.get_ref().frontend)?;
        call.end(self.remove(request.get_ref(), &call.by).await)
    }

    async fn skip_recovery(
        &self,
        request: Request<SkipRecoveryRequest>,
    ) -> RpcResult<SkipRecoveryAnswer> {
        let call = self.audited(&request, &[Role::Admin], "")?;
        call.end(self.accept_data_loss(&call.by).await)
    }

    async fn override_wait(
        &self,
        request: Request<OverrideWaitRequest>,
    ) -> RpcResult<OverrideWaitAnswer> {
        let call = self.audited(
            &request,
            &[Role::Admin],
            &super::overrides::subject(request.get_ref()),
        )?;
        call.end(self.apply_overrides(request.get_ref(), &call.by).await)
    }

    async fn free_lease(&self, request: Request<FreeLeaseRequest>) -> RpcResult<LeaseInfo> {
        let call = self.audited(
            &request,
            &[Role::Admin],
            &address(&request.get_ref().address),
        )?;
        call.end(self.free(request.get_ref(), &call.by).await)
    }

    async fn end_lease(&self, request: Request<EndLeaseRequest>) -> RpcResult<LeaseInfo> {
        let args = request.get_ref();
        let call = self.audited(&request, &Role::OPERATORS, &address(&args.address))?;
        call.end(
            self.quarantine(&args.address, QuarantineAction::End, &call.by)
                .await,
        )
    }

    async fn quarantine_lease(
        &self,
        request: Request<QuarantineLeaseRequest>,
    ) -> RpcResult<LeaseInfo> {
        let args = request.get_ref();
        let call = self.audited(&request, &Role::OPERATORS, &address(&args.address))?;
        call.end(
            self.quarantine(&args.address, QuarantineAction::Hold(args.for_ms), &call.by)
                .await,
        )
    }

    async fn unquarantine_lease(
        &self,
        request: Request<UnquarantineLeaseRequest>,
    ) -> RpcResult<LeaseInfo> {
        let args = request.get_ref();
        let call = self.audited(&request, &Role::OPERATORS, &address(&args.address))?;
        call.end(
            self.quarantine(&args.address, QuarantineAction::Lift, &call.by)
                .await,
        )
    }

    async fn drain_frontend(
        &self,
        request: Request<DrainFrontendRequest>,
    ) -> RpcResult<DrainFrontendAnswer> {
        let args = request.get_ref();
        let call = self.audited(
            &request,
            &Role::OPERATORS,
            &flagged(&args.frontend, !args.on, "undrain"),
        )?;
        call.end(self.drain(args, &call.by).await)
    }

    async fn list_conflicts(
        &self,
        request: Request<ListConflictsRequest>,
    ) -> RpcResult<ListConflictsAnswer> {
        let _records = self
            .prepare_record_read(&request, request.get_ref().stale)
            .await?;
        Ok(Response::new(self.conflicts(request.get_ref().after)))
    }

    async fn list_pools(&self, request: Request<ListPoolsRequest>) -> RpcResult<ListPoolsAnswer> {
        let _records = self
            .prepare_record_read(&request, request.get_ref().stale)
            .await?;
        Ok(Response::new(
            pools::pools(&self.replica, request.get_ref()).await,
        ))
    }

    async fn reconfigure(
        &self,
        request: Request<ReconfigureRequest>,
    ) -> RpcResult<ReconfigureAnswer> {
        let call = self.audited(
            &request,
            &Role::OPERATORS,
            &reconfigure_subject(request.get_ref()),
        )?;
        call.end(self.handle_reconfigure(request.get_ref(), &call.by).await)
    }

    async fn replace_reconfigure_secret(
        &self,
        request: Request<ReplaceReconfigureSecretRequest>,
    ) -> RpcResult<ReplaceReconfigureSecretAnswer> {
        let call = self.audited(&request, &[Role::Admin], "")?;
        call.end(self.replace_secret().await)
    }

    async fn trace(&self, request: Request<TraceRequest>) -> RpcResult<TraceResponses> {
        let by = by(&require_role(&request, &Role::READERS)?);
        let trace = self.trace_client(request.get_ref(), &by).await?;
        Ok(Response::new(Box::pin(trace.into_stream())))
    }

    async fn list_events(
        &self,
        request: Request<ListEventsRequest>,
    ) -> RpcResult<ListEventsAnswer> {
        self.prepare_read(&request, request.get_ref().stale).await?;
        self.events(request.into_inner()).await.map(Response::new)
    }

    async fn watch_events(
        &self,
        request: Request<WatchEventsRequest>,
    ) -> RpcResult<Self::WatchEventsStream> {
        require_reader(&request)?;
        self.start_event_watch(request.get_ref().after)
            .await
            .map(Response::new)
    }

    async fn watch_pools(
        &self,
        request: Request<WatchPoolsRequest>,
    ) -> RpcResult<Self::WatchPoolsStream> {
        require_reader(&request)?;
        self.start_pool_watch(request.get_ref().after)
            .map(Response::new)
    }

    async fn list_audit(&self, request: Request<ListAuditRequest>) -> RpcResult<ListAuditAnswer> {
        authorize(&self.replica, &request, &[Role::Admin], "")?;
        self.audit(request.into_inner()).await.map(Response::new)
    }

    async fn find_holdings(
        &self,
        request: Request<FindHoldingsRequest>,
    ) -> RpcResult<FindHoldingsAnswer> {
        self.route_find_holdings(request).await.map(Response::new)
    }

    async fn list_changes(
        &self,
        request: Request<ListChangesRequest>,
    ) -> RpcResult<ListChangesAnswer> {
        self.route_list_changes(request).await.map(Response::new)
    }

    async fn backup(&self, request: Request<BackupRequest>) -> RpcResult<Self::BackupStream> {
        let subject = if request.get_ref().history {
            "with history"
        } else {
            ""
        };
        let call = self.audited(&request, &[Role::Admin], subject)?;
        call.end(self.send_backup(request.into_inner(), &call.by).await)
    }

    async fn merge_history(
        &self,
        request: Request<MergeHistoryRequest>,
    ) -> RpcResult<MergeHistoryAnswer> {
        self.route_merge_history(request).await.map(Response::new)
    }

    async fn list_hosts(&self, request: Request<ListHostsRequest>) -> RpcResult<ListHostsAnswer> {
        let _records = self
            .prepare_record_read(&request, request.get_ref().stale)
            .await?;
        hosts::page(&self.replica.lock().machine, request.get_ref()).map(Response::new)
    }

    async fn import_leases(
        &self,
        request: Request<ImportLeasesRequest>,
    ) -> RpcResult<ImportLeasesAnswer> {
        let args = request.get_ref();
        let subject = flagged(
            &format!("{} leases", args.leases.len()),
            args.replace,
            "replace",
        );

        if args.dry_run {
            let by = by(&authorize(
                &self.replica,
                &request,
                &[Role::Admin],
                &subject,
            )?);
            return self
                .handle_import(request.into_inner(), &by)
                .await
                .map(Response::new);
        }

        let call = self.audited(&request, &[Role::Admin], &subject)?;
        call.end(self.handle_import(request.into_inner(), &call.by).await)
    }

    async fn put_hosts(&self, request: Request<PutHostsRequest>) -> RpcResult<ChangeHostsAnswer> {
        let PutHostsRequest { hosts, remove, .. } = request.get_ref();
        let mut names = summarize(hosts, |host| host.name.clone());
        if !remove.is_empty() {
            names = format!("{names}, removing {}", summarize(remove, String::clone));
        }

        let mut call = self.audited(&request, &Role::OPERATORS, &names)?;
        let result = self.handle_put_hosts(request.into_inner(), &mut call).await;
        call.end_hosts(result)
    }

    async fn check_hosts(&self, request: Request<PutHostsRequest>) -> RpcResult<CheckHostsAnswer> {
        let _records = self.prepare_record_read(&request, false).await?;
        host_changes::check(&self.replica, request.get_ref()).map(Response::new)
    }

    async fn remove_hosts(
        &self,
        request: Request<RemoveHostsRequest>,
    ) -> RpcResult<ChangeHostsAnswer> {
        let names = summarize(&request.get_ref().names, String::clone);
        let mut call = self.audited(&request, &Role::OPERATORS, &names)?;
        let result = self
            .handle_remove_hosts(request.into_inner(), &mut call)
            .await;
        call.end_hosts(result)
    }

    async fn list_reservation_waits(
        &self,
        request: Request<ListReservationWaitsRequest>,
    ) -> RpcResult<ListReservationWaitsAnswer> {
        let _records = self
            .prepare_record_read(&request, request.get_ref().stale)
            .await?;
        reservations::waits(&self.replica.lock(), request.get_ref()).map(Response::new)
    }

    async fn list_hooks(&self, request: Request<ListHooksRequest>) -> RpcResult<ListHooksAnswer> {
        self.prepare_read(&request, request.get_ref().stale).await?;
        Ok(Response::new(ListHooksAnswer {
            hooks: self.replica.lock().hook_infos(),
        }))
    }

    async fn remove_hook(
        &self,
        request: Request<RemoveHookRequest>,
    ) -> RpcResult<RemoveHookAnswer> {
        let call = self.audited(&request, &[Role::Admin], &request.get_ref().name)?;
        call.end(
            self.handle_remove_hook(&request.get_ref().name, &call.by)
                .await,
        )
    }

    async fn list_lookups(
        &self,
        request: Request<ListLookupsRequest>,
    ) -> RpcResult<ListLookupsAnswer> {
        let _records = self
            .prepare_record_read(&request, request.get_ref().stale)
            .await?;
        Ok(Response::new(ListLookupsAnswer {
            lookups: self.replica.lock().lookup_infos(),
        }))
    }

    async fn refresh_lookup(
        &self,
        request: Request<LookupClientRequest>,
    ) -> RpcResult<LookupClientAnswer> {
        let call = self.audited(&request, &Role::OPERATORS, &request.get_ref().client)?;
        call.end(
            self.handle_lookup_client(request.get_ref(), lookups::Action::Refresh)
                .await,
        )
    }

    async fn forget_lookup(
        &self,
        request: Request<LookupClientRequest>,
    ) -> RpcResult<LookupClientAnswer> {
        let call = self.audited(&request, &Role::OPERATORS, &request.get_ref().client)?;
        call.end(
            self.handle_lookup_client(request.get_ref(), lookups::Action::Forget)
                .await,
        )
    }

    async fn confirm_lookup(
        &self,
        request: Request<ConfirmLookupRequest>,
    ) -> RpcResult<ConfirmLookupAnswer> {
        let name = &request.get_ref().name;
        let call = self.audited(&request, &Role::OPERATORS, name)?;
        call.end(self.handle_confirm_lookup(name).await)
    }

    async fn list_names(&self, request: Request<ListNamesRequest>) -> RpcResult<ListNamesAnswer> {
        let _records = self
            .prepare_record_read(&request, request.get_ref().stale)
            .await?;
        super::names::page(&self.replica.lock(), request.get_ref()).map(Response::new)
    }

    async fn repeat_names(&self, request: Request<RepeatNames>) -> RpcResult<RepeatNamesAnswer> {
        let args = request.get_ref();
        let subject = flagged(
            &summarize(&args.addresses, |bytes| address(bytes)),
            args.forget,
            "forget",
        );
        let call = self.audited(&request, &Role::OPERATORS, &subject)?;
        call.end(
            self.handle_repeat_names(request.into_inner(), &call.by)
                .await,
        )
    }

    async fn list_registrations(
        &self,
        request: Request<ListRegistrationsRequest>,
    ) -> RpcResult<ListRegistrationsAnswer> {
        let _records = self
            .prepare_record_read(&request, request.get_ref().stale)
            .await?;
        let replica = self.replica.lock();
        let filter = registrations::Filter::of(request.get_ref(), &replica)?;
        Ok(Response::new(registrations::page(&replica, &filter)))
    }
}
