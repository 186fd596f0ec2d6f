//! Tests of output that operators must not misread.

use leasehold_client::json::Wire;
use leasehold_client::model::Status;
use leasehold_common::table::brief_text;

use super::*;
use crate::commands::{frontends, pools, status};

#[tokio::test]
async fn unconfirmed_override_explains_risk() {
    let store = serve(Node::default()).await.to_string();
    for line in [
        ["lease", "free", "2001:db8::1"],
        ["frontend", "remove", "fe-b"],
        ["frontend", "declare-down", "fe-b"],
    ] {
        let failure = admin(&[&["--store", &store], &line[..]].concat())
            .await
            .unwrap_err();
        assert_eq!(failure.kind, ExitKind::Usage);
        assert!(
            failure.message.contains("assigned twice") && failure.message.contains("--i-made-sure")
        );
    }
}

fn pools_table(pool: v1::PoolInfo, wide: bool) -> String {
    brief_text(&pools::rows(&[pool], 0, wide), pools::BRIEF_COLUMNS, wide)
}

fn frontends_table(sessions: &[v1::FrontendInfo], wide: bool) -> String {
    brief_text(
        &frontends::rows(sessions, wide),
        frontends::BRIEF_COLUMNS,
        wide,
    )
}

#[test]
fn past_times_and_uncounted_reserves_are_labelled() {
    let mut info = info();
    info.lease.as_mut().unwrap().acked_until_ms = 914_000;
    assert!(view::format_details(&info, true).contains("until 1m 26s ago"));
    for (granted, is_shown) in [(512u128, true), (0, false)] {
        let pool = v1::PoolInfo {
            granted: granted.to_be_bytes().to_vec(),
            ..Default::default()
        };
        assert_eq!(pools_table(pool, true).contains("not counted"), is_shown);
    }
}

#[test]
fn frontends_are_not_shown_as_down_when_their_state_is_unknown() {
    let mut response = v1::StatusAnswer {
        relationships: vec![Default::default()],
        ..Default::default()
    };
    for (state, is_unknown) in [("UNKNOWN", true), ("PARTNER-DOWN", false)] {
        response.relationships[0].state = state.into();
        let status = Status {
            store: Wire(response.clone()),
            findings: Vec::new(),
        };
        assert_eq!(
            status::format_table(&status, false).contains("unknown"),
            is_unknown
        );
    }
}

#[test]
fn earlier_sessions_are_listed_only_in_the_wide_table() {
    let old = v1::FrontendInfo {
        name: "fe-a".into(),
        epoch: 1,
        ..Default::default()
    };
    let sessions = [
        old.clone(),
        v1::FrontendInfo {
            epoch: 2,
            current: true,
            live: true,
            ..old
        },
    ];
    assert_eq!(
        normalized_lines(&frontends_table(&sessions, false))[1..],
        ["fe-a up 0 0 - -"]
    );
    let wide = frontends_table(&sessions, true);
    assert!(
        wide.contains("superseded") && wide.contains("epoch"),
        "{wide}"
    );
}

#[test]
fn an_ended_lease_explains_its_quarantine() {
    let mut info = v1::LeaseInfo {
        frontend: String::new(),
        quarantine_until_ms: u64::MAX,
        ..info()
    };
    info.lease.as_mut().unwrap().epoch = 0;
    let text = view::format_details(&info, false);
    assert!(
        text.contains("the store or an operator") && text.contains("old lease expires"),
        "{text}"
    );
}

#[test]
fn pool_shows_why_it_accepts_no_new_clients() {
    let pool = v1::PoolInfo {
        renew_only: true,
        waits_after_restore: true,
        ..Default::default()
    };
    assert!(
        pools_table(pool, false).contains("no new clients (renew_only), closed after a restore")
    );
}
