//! Positions from one cluster are not valid in another, even with the same incarnation.

use leasehold_client::{AdminError, Chunk, FailedAttempt, Watcher};
use leasehold_load::local::LocalCluster;
use leasehold_proto::v1;
use leasehold_proto::v1::watch_leases_request::From;
use leasehold_proto_grpc::feed::FeedError;
use leasehold_tests::cluster::{NETWORK, lay_out};

use crate::site::{admin_json, start_restoring, until};

/// The first chunk of a watch, or `None` if the position is refused.
fn watch<P: Chunk>(cluster: &mut LocalCluster, after: Option<P::Position>) -> Option<P> {
    let first = cluster.query("a watch", async |access| {
        match Watcher::<P>::new(access, after).next().await {
            Err(AdminError::Refused { .. }) => Ok(None),
            chunk => chunk.map(Some),
        }
    });
    first.unwrap()
}

/// The current positions, once the cluster has recorded its first election.
fn positions(cluster: &mut LocalCluster, last_event: u64) -> (v1::EventPosition, v1::Revision) {
    cluster.leader().unwrap();
    until(cluster, "a newer event", |cluster| {
        let events = admin_json(cluster, &["events", "--after", &last_event.to_string()]);
        events.get(0).map(drop).ok_or_else(String::new)
    });
    let events = watch::<v1::EventPiece>(cluster, None)
        .unwrap()
        .position
        .unwrap();
    (
        events,
        watch::<v1::PoolPiece>(cluster, None)
            .unwrap()
            .revision
            .unwrap(),
    )
}

/// Checks that watches resume only with this cluster's `incarnation`, although the numbers exist in both.
fn expect_refused(cluster: &mut LocalCluster, other: u32) {
    let (position, revision) = positions(cluster, 0);
    for (incarnation, is_own) in [(position.incarnation, true), (other, false)] {
        let events = watch::<v1::EventPiece>(
            cluster,
            Some(v1::EventPosition {
                incarnation,
                ..position
            }),
        );
        assert_eq!(events.is_some(), is_own);
        let after = Some(From::After(v1::Revision {
            incarnation,
            ..revision
        }));
        let leases = cluster.query("the lease feed", async |access| {
            match access
                .feed()
                .unwrap()
                .watch(&Default::default(), after)
                .next()
                .await
            {
                Err(FeedError::Unavailable(why)) => {
                    let attempt = FailedAttempt {
                        node: "the lease feed".to_owned(),
                        redirected_by: None,
                        why,
                    };
                    Err(AdminError::Unavailable {
                        tried: vec![attempt],
                        is_outcome_unknown: false,
                    })
                }
                chunk => Ok(chunk.is_ok()),
            }
        });
        assert_eq!(leases.unwrap(), is_own);
    }
    let ahead = v1::Revision {
        incarnation: other,
        index: u64::MAX,
    };
    assert!(
        watch::<v1::PoolPiece>(cluster, Some(ahead))
            .unwrap()
            .is_whole
    );
}

#[test]
fn positions_are_refused_by_an_empty_replacement_and_by_each_restore_of_a_backup() {
    let (mut cluster, dir) = lay_out(1, &[]);
    let [network, backup] = ["network.toml", "backup"].map(|name| dir.path().join(name));
    std::fs::write(&network, NETWORK).unwrap();
    let data = cluster.layout().data_dir("store-1");
    let mut old = v1::EventPosition::default();
    for is_replacement in [false, true] {
        if is_replacement {
            // Lets the empty node create another cluster.
            std::fs::remove_file(dir.path().join("certs/bootstrapped")).unwrap();
        }
        cluster.start_all().unwrap();
        cluster.apply_network(&network).unwrap();
        if is_replacement {
            expect_refused(&mut cluster, old.incarnation);
            admin_json(&cluster, &["backup", backup.to_str().unwrap()]);
            admin_json(
                &cluster,
                &["hosts", "add", "later", "--duid", "00030001525400123456"],
            );
        }
        old = positions(&mut cluster, 0).0;
        cluster.kill("store-1").unwrap();
        std::fs::remove_dir_all(&data).unwrap();
    }
    for _ in 0..2 {
        start_restoring(&mut cluster, "store-1", &backup);
        let new = positions(&mut cluster, old.number).0;
        expect_refused(&mut cluster, old.incarnation);
        assert!(
            watch::<v1::EventPiece>(
                &mut cluster,
                Some(v1::EventPosition {
                    incarnation: 0,
                    ..old
                })
            )
            .is_none()
        );
        let from_backup = watch::<v1::EventPiece>(
            &mut cluster,
            Some(v1::EventPosition {
                incarnation: 0,
                number: 1,
            }),
        );
        assert!(
            from_backup
                .unwrap()
                .events
                .iter()
                .any(|event| event.number == new.number)
        );
        old = new;
        cluster.kill("store-1").unwrap();
        std::fs::remove_dir_all(&data).unwrap();
    }
}
