//! A fake store node with canned responses.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use leasehold_proto::v1;
use leasehold_proto::v1::reconfigure_request::Whom;
use leasehold_proto_grpc::services::admin_server::{Admin, AdminServer};
use leasehold_proto_grpc::unavailable::LEADER_METADATA;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tokio_stream::{Iter, Stream};
use tonic::{Request, Response, Status};

/// Accepts writes, or redirects them to `leader`.
#[derive(Default)]
pub(super) struct Node {
    pub(super) leader: Option<String>,
    pub(super) applied: Arc<Mutex<Vec<v1::ApplyNetworkRequest>>>,
    pub(super) traced: Arc<Mutex<Vec<v1::TraceRequest>>>,
}

impl Node {
    /// The applied configurations, excluding dry runs.
    pub(super) fn versions(&self) -> Vec<v1::ApplyNetworkRequest> {
        let applied = self.applied.lock().unwrap();
        applied
            .iter()
            .filter(|request| !request.dry_run)
            .cloned()
            .collect()
    }

    fn require_leader(&self) -> Result<(), Status> {
        match &self.leader {
            None => Ok(()),
            Some(leader) => {
                let mut status = Status::failed_precondition("not the leader");
                status
                    .metadata_mut()
                    .insert(LEADER_METADATA, leader.parse().unwrap());
                Err(status)
            }
        }
    }
}

pub(super) fn info() -> v1::LeaseInfo {
    v1::LeaseInfo {
        lease: Some(v1::Lease {
            prefix: Some(v1::Prefix {
                address: vec![0x20; 16],
                length_bits: 128,
            }),
            binding: Some(v1::BindingKey {
                link: 1,
                duid: vec![0, 1, 0x1b, 0x5b],
                kind: 1,
                iaid: 7,
            }),
            state: 1,
            state_since_ms: 940_000,
            valid_until_ms: 1_000_000 + 3_780_000,
            acked_until_ms: u64::MAX,
            valid_lifetime_secs: u32::MAX,
            preferred_lifetime_secs: 90,
            reconfigure: true,
            name: Some(v1::NameState {
                fqdn: "\u{1b}[31mevil\u{9b}".to_owned(),
                flags: 0,
                dns_state: 0,
            }),
            ..v1::Lease::default()
        }),
        link_name: "lan".to_owned(),
        pool_name: "lan-na".to_owned(),
        frontend: "fe-a".to_owned(),
        cluster_time_ms: 1_000_000,
        ..Default::default()
    }
}

#[tonic::async_trait]
impl Admin for Node {
    type ListLeasesStream = Pin<Box<dyn Stream<Item = Result<v1::LeaseInfo, Status>> + Send>>;

    type TraceStream = Iter<std::vec::IntoIter<Result<v1::TraceAnswer, Status>>>;

    async fn trace(
        &self,
        request: Request<v1::TraceRequest>,
    ) -> Result<Response<Self::TraceStream>, Status> {
        self.require_leader()?;
        let mut traced = self.traced.lock().unwrap();
        traced.push(request.into_inner());
        let started = v1::trace_answer::Body::Started(v1::TraceStarted {
            node: format!("store-{}", traced.len()),
            frontends: vec!["fe-a".into()],
        });
        let mut answers = vec![Ok(v1::TraceAnswer {
            body: Some(started),
        })];
        if traced.len() == 1 {
            answers.push(Err(Status::unavailable("this store node lost leadership")));
        }
        Ok(Response::new(tokio_stream::iter(answers)))
    }

    async fn status(
        &self,
        _: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusAnswer>, Status> {
        Ok(Response::new(v1::StatusAnswer {
            cluster: "demo".to_owned(),
            ..v1::StatusAnswer::default()
        }))
    }

    async fn list_leases(
        &self,
        request: Request<v1::ListLeasesRequest>,
    ) -> Result<Response<Self::ListLeasesStream>, Status> {
        let count = request.into_inner().limit.max(1) as usize;
        let leases: Iter<_> = tokio_stream::iter(vec![Ok(info()); count]);
        Ok(Response::new(Box::pin(leases)))
    }

    async fn replace_reconfigure_secret(
        &self,
        _: Request<v1::ReplaceReconfigureSecretRequest>,
    ) -> Result<Response<v1::ReplaceReconfigureSecretAnswer>, Status> {
        Err(Status::unimplemented(
            "tests/tests/integration/http covers this with a real store",
        ))
    }

    async fn find_lease(
        &self,
        _: Request<v1::FindLeaseRequest>,
    ) -> Result<Response<v1::LeaseInfo>, Status> {
        Err(Status::not_found("no lease covers 2001:db8::1"))
    }

    async fn list_frontends(
        &self,
        _: Request<v1::ListFrontendsRequest>,
    ) -> Result<Response<v1::ListFrontendsAnswer>, Status> {
        Err(Status::permission_denied("role frontend may not do this"))
    }

    async fn list_ranges(
        &self,
        _: Request<v1::ListRangesRequest>,
    ) -> Result<Response<v1::ListRangesAnswer>, Status> {
        Ok(Response::new(Default::default()))
    }

    async fn list_store_nodes(
        &self,
        _: Request<v1::ListStoreNodesRequest>,
    ) -> Result<Response<v1::ListStoreNodesAnswer>, Status> {
        Ok(Response::new(Default::default()))
    }

    async fn show_network(
        &self,
        request: Request<v1::ShowNetworkRequest>,
    ) -> Result<Response<v1::Network>, Status> {
        let versions = self.versions();
        let wanted = usize::try_from(request.into_inner().version).unwrap();
        let shown = if wanted == 0 {
            versions.last()
        } else {
            versions.get(wanted - 1)
        };
        let request = shown.ok_or_else(|| Status::not_found("no such version"))?;
        let mut network = request.network.clone().unwrap();
        leasehold_model::network::fill_defaults(&mut network);
        network.version = if wanted == 0 { versions.len() } else { wanted } as u64;
        Ok(Response::new(network))
    }

    async fn show_network_source(
        &self,
        _: Request<v1::ShowNetworkRequest>,
    ) -> Result<Response<v1::NetworkSource>, Status> {
        Err(Status::not_found("this version has no source"))
    }

    async fn list_network_versions(
        &self,
        _: Request<v1::ListNetworkVersionsRequest>,
    ) -> Result<Response<v1::ListNetworkVersionsAnswer>, Status> {
        let info = |(request, version): (v1::ApplyNetworkRequest, u64)| v1::NetworkVersionInfo {
            version,
            about: (version > 1).then(|| v1::VersionNote {
                at_unix_ms: 1_790_000_000_999,
                by: "alice".into(),
                note: request.note,
                ..v1::VersionNote::default()
            }),
        };
        let versions = self.versions().into_iter().zip(1..).map(info).collect();
        Ok(Response::new(v1::ListNetworkVersionsAnswer { versions }))
    }

    async fn apply_network(
        &self,
        request: Request<v1::ApplyNetworkRequest>,
    ) -> Result<Response<v1::ApplyNetworkAnswer>, Status> {
        self.require_leader()?;
        let request = request.into_inner();
        let version = (self.versions().len() + 1) as u64;
        self.applied.lock().unwrap().push(request);
        Ok(Response::new(v1::ApplyNetworkAnswer {
            version,
            ..Default::default()
        }))
    }

    async fn declare_frontend_down(
        &self,
        request: Request<v1::DeclareFrontendDownRequest>,
    ) -> Result<Response<v1::DeclareFrontendDownAnswer>, Status> {
        match request.into_inner() {
            v1::DeclareFrontendDownRequest {
                frontend,
                withdraw: false,
            } if frontend == "fe-a" => Err(Status::failed_precondition("`fe-a` is being heard")),
            _ => Ok(Response::new(v1::DeclareFrontendDownAnswer {
                epochs: vec![7, 9],
            })),
        }
    }

    async fn remove_frontend(
        &self,
        _: Request<v1::RemoveFrontendRequest>,
    ) -> Result<Response<v1::RemoveFrontendAnswer>, Status> {
        Ok(Response::new(v1::RemoveFrontendAnswer { epochs: vec![7] }))
    }

    async fn skip_recovery(
        &self,
        _: Request<v1::SkipRecoveryRequest>,
    ) -> Result<Response<v1::SkipRecoveryAnswer>, Status> {
        Ok(Response::new(v1::SkipRecoveryAnswer {}))
    }

    async fn override_wait(
        &self,
        _: Request<v1::OverrideWaitRequest>,
    ) -> Result<Response<v1::OverrideWaitAnswer>, Status> {
        Ok(Response::new(v1::OverrideWaitAnswer {}))
    }

    async fn free_lease(
        &self,
        _: Request<v1::FreeLeaseRequest>,
    ) -> Result<Response<v1::LeaseInfo>, Status> {
        Ok(Response::new(info()))
    }

    async fn drain_frontend(
        &self,
        request: Request<v1::DrainFrontendRequest>,
    ) -> Result<Response<v1::DrainFrontendAnswer>, Status> {
        Ok(Response::new(v1::DrainFrontendAnswer {
            changed: request.into_inner().on,
            warnings: Vec::new(),
        }))
    }

    async fn list_conflicts(
        &self,
        request: Request<v1::ListConflictsRequest>,
    ) -> Result<Response<v1::ListConflictsAnswer>, Status> {
        let prefix = |last| {
            Some(v1::Prefix {
                address: vec![0x20, 1, 0xd, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, last],
                length_bits: 128,
            })
        };
        let all = [
            v1::ConflictInfo {
                number: 4,
                at_ms: 940_000,
                kind: "two-clients".into(),
                prefix: prefix(1),
                kept_duid: vec![0, 1],
                lost_duid: vec![0, 2],
                frontend: "fe-a".into(),
                lost_valid_until_ms: 2_000_000,
                ..Default::default()
            },
            v1::ConflictInfo {
                number: 5,
                at_ms: 1_000_000,
                kind: "two-addresses".into(),
                prefix: prefix(2),
                other_prefix: prefix(3),
                kept_duid: vec![0, 1],
                frontend: "fe-b".into(),
                ..Default::default()
            },
        ];
        let after = request.into_inner().after;
        let conflicts = all.into_iter().filter(|c| c.number > after).collect();
        Ok(Response::new(v1::ListConflictsAnswer {
            clock: Vec::new(),
            conflicts,
            cluster_time_ms: 1_000_000,
        }))
    }

    async fn reconfigure(
        &self,
        request: Request<v1::ReconfigureRequest>,
    ) -> Result<Response<v1::ReconfigureAnswer>, Status> {
        match request.into_inner() {
            v1::ReconfigureRequest {
                whom: Some(Whom::Link(link)),
                message: 11,
            } if link == "lan" => Ok(Response::new(v1::ReconfigureAnswer {
                number: 7,
                leases: 3,
            })),
            v1::ReconfigureRequest {
                whom: Some(Whom::Duid(duid)),
                message: 5,
            } if duid == [0, 1, 0x1b] => Ok(Response::new(v1::ReconfigureAnswer {
                number: 8,
                leases: 1,
            })),
            other => Err(Status::not_found(format!("{other:?}"))),
        }
    }

    async fn list_pools(
        &self,
        _: Request<v1::ListPoolsRequest>,
    ) -> Result<Response<v1::ListPoolsAnswer>, Status> {
        let bytes = |count: u128| count.to_be_bytes().to_vec();
        let pool = v1::PoolInfo {
            name: "lan-na".into(),
            id: 7,
            relationship: "main".into(),
            slots: bytes(1 << 64),
            granted: bytes(512),
            closed: bytes(256),
            free: bytes((1 << 64) - 768),
            closed_first_ms: 3_601_000,
            closed_last_ms: u64::MAX,
            shrinking: true,
            leases: vec![v1::StateCount {
                state: 1,
                count: 40,
            }],
            shares: vec![v1::PoolShare {
                frontend: "fe-a".into(),
                granted: 512,
                free: 480,
            }],
            ..Default::default()
        };
        Ok(Response::new(v1::ListPoolsAnswer {
            pools: vec![pool],
            cluster_time_ms: 1_000,
            ..Default::default()
        }))
    }

    async fn list_names(
        &self,
        _: Request<v1::ListNamesRequest>,
    ) -> Result<Response<v1::ListNamesAnswer>, Status> {
        Err(Status::unimplemented(
            "tests/tests/integration/system/integrations covers this with a real store",
        ))
    }

    async fn repeat_names(
        &self,
        _: Request<v1::RepeatNames>,
    ) -> Result<Response<v1::RepeatNamesAnswer>, Status> {
        Err(Status::unimplemented(
            "tests/tests/integration/system/integrations covers this with a real store",
        ))
    }

    type WatchEventsStream = tokio_stream::Empty<Result<v1::EventPiece, Status>>;
    type WatchPoolsStream = tokio_stream::Empty<Result<v1::PoolPiece, Status>>;

    async fn page_leases(
        &self,
        request: Request<v1::PageLeasesRequest>,
    ) -> Result<Response<v1::PageLeasesAnswer>, Status> {
        let selection = request.into_inner().selection.unwrap();
        Ok(Response::new(v1::PageLeasesAnswer {
            leases: vec![info(); selection.limit.max(1) as usize],
            ..Default::default()
        }))
    }

    async fn end_lease(
        &self,
        _: Request<v1::EndLeaseRequest>,
    ) -> Result<Response<v1::LeaseInfo>, Status> {
        Err(Status::unimplemented(
            "tests/tests/integration covers this with a real store",
        ))
    }

    async fn quarantine_lease(
        &self,
        _: Request<v1::QuarantineLeaseRequest>,
    ) -> Result<Response<v1::LeaseInfo>, Status> {
        Err(Status::unimplemented(
            "tests/tests/integration covers this with a real store",
        ))
    }

    async fn unquarantine_lease(
        &self,
        _: Request<v1::UnquarantineLeaseRequest>,
    ) -> Result<Response<v1::LeaseInfo>, Status> {
        Err(Status::unimplemented(
            "tests/tests/integration covers this with a real store",
        ))
    }

    async fn watch_events(
        &self,
        _: Request<v1::WatchEventsRequest>,
    ) -> Result<Response<Self::WatchEventsStream>, Status> {
        Err(Status::unimplemented(
            "tests/tests/integration covers this with a real store",
        ))
    }

    async fn watch_pools(
        &self,
        _: Request<v1::WatchPoolsRequest>,
    ) -> Result<Response<Self::WatchPoolsStream>, Status> {
        Err(Status::unimplemented(
            "tests/tests/integration covers this with a real store",
        ))
    }

    async fn list_audit(
        &self,
        _: Request<v1::ListAuditRequest>,
    ) -> Result<Response<v1::ListAuditAnswer>, Status> {
        Err(Status::unimplemented(
            "tests/tests/integration covers this with a real store",
        ))
    }

    async fn list_registrations(
        &self,
        request: Request<v1::ListRegistrationsRequest>,
    ) -> Result<Response<v1::ListRegistrationsAnswer>, Status> {
        let request = request.into_inner();
        let address = |last| vec![0x20, 1, 0xd, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, last];
        // Two pages. The response echoes the requested link and DUID so that the test can check them.
        let last: u8 = if request.after.is_empty() { 1 } else { 2 };
        let registration = v1::Registration {
            relay: None,
            address: address(last),
            link: 1,
            duid: if request.duid.is_empty() {
                vec![0, 3, 0x1b]
            } else {
                request.duid
            },
            valid_until_ms: 1_060_000,
            since_ms: 1_000,
            epoch: 7,
            version: 9,
            unix_secs: 0,
        };
        let info = v1::RegistrationInfo {
            registration: Some(registration),
            link_name: if request.link.is_empty() {
                "lan".into()
            } else {
                request.link
            },
            frontend: if last == 1 {
                "fe-a".into()
            } else {
                String::new()
            },
        };
        Ok(Response::new(v1::ListRegistrationsAnswer {
            clock: Vec::new(),
            registrations: vec![info],
            cluster_time_ms: 1_000_000,
            next: if last == 1 { address(1) } else { Vec::new() },
        }))
    }

    async fn list_hosts(
        &self,
        _: Request<v1::ListHostsRequest>,
    ) -> Result<Response<v1::ListHostsAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn import_leases(
        &self,
        _: Request<v1::ImportLeasesRequest>,
    ) -> Result<Response<v1::ImportLeasesAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn put_hosts(
        &self,
        _: Request<v1::PutHostsRequest>,
    ) -> Result<Response<v1::ChangeHostsAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn check_hosts(
        &self,
        _: Request<v1::PutHostsRequest>,
    ) -> Result<Response<v1::CheckHostsAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn remove_hosts(
        &self,
        _: Request<v1::RemoveHostsRequest>,
    ) -> Result<Response<v1::ChangeHostsAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn list_reservation_waits(
        &self,
        _: Request<v1::ListReservationWaitsRequest>,
    ) -> Result<Response<v1::ListReservationWaitsAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn list_hooks(
        &self,
        _: Request<v1::ListHooksRequest>,
    ) -> Result<Response<v1::ListHooksAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn list_samples(
        &self,
        _: Request<v1::ListSamplesRequest>,
    ) -> Result<Response<v1::ListSamplesAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn list_lookups(
        &self,
        _: Request<v1::ListLookupsRequest>,
    ) -> Result<Response<v1::ListLookupsAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn refresh_lookup(
        &self,
        _: Request<v1::LookupClientRequest>,
    ) -> Result<Response<v1::LookupClientAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn forget_lookup(
        &self,
        _: Request<v1::LookupClientRequest>,
    ) -> Result<Response<v1::LookupClientAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn confirm_lookup(
        &self,
        _: Request<v1::ConfirmLookupRequest>,
    ) -> Result<Response<v1::ConfirmLookupAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn remove_hook(
        &self,
        _: Request<v1::RemoveHookRequest>,
    ) -> Result<Response<v1::RemoveHookAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn merge_history(
        &self,
        _: Request<v1::MergeHistoryRequest>,
    ) -> Result<Response<v1::MergeHistoryAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    type BackupStream = Iter<std::vec::IntoIter<Result<v1::BackupPiece, Status>>>;

    /// Sends a silently truncated backup.
    async fn backup(
        &self,
        _: Request<v1::BackupRequest>,
    ) -> Result<Response<Self::BackupStream>, Status> {
        Ok(Response::new(tokio_stream::iter(vec![Ok(
            v1::BackupPiece {
                octets: b"LHSTORE\n\0\0\0\x01half".to_vec(),
            },
        )])))
    }

    async fn search(
        &self,
        _: Request<v1::SearchRequest>,
    ) -> Result<Response<v1::SearchAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn find_holdings(
        &self,
        _: Request<v1::FindHoldingsRequest>,
    ) -> Result<Response<v1::FindHoldingsAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn list_changes(
        &self,
        _: Request<v1::ListChangesRequest>,
    ) -> Result<Response<v1::ListChangesAnswer>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn list_events(
        &self,
        _: Request<v1::ListEventsRequest>,
    ) -> Result<Response<v1::ListEventsAnswer>, Status> {
        let event = v1::EventInfo {
            number: 1,
            at_ms: 1_000,
            subject: "pair".into(),
            what: "COMMUNICATIONS-INTERRUPTED".into(),
            reason: "fe-b is not heard".into(),
            ..Default::default()
        };
        Ok(Response::new(v1::ListEventsAnswer {
            events: vec![event],
            cluster_time_ms: 62_000,
        }))
    }
}

pub(super) async fn serve(node: Node) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let server = tonic::transport::Server::builder().add_service(AdminServer::new(node));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    address
}
