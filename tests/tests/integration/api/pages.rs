//! Pagination over many leases while they change.

use std::io::Read as _;
use std::net::Ipv6Addr;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use leasehold_client::AdminError;
use leasehold_load::local::LocalCluster;
use leasehold_proto::v1;
use leasehold_tests::cluster::{binary, start_serving};

use super::size;
use crate::site::admin_json;

const FIRST: u128 = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 1, 0, 0, 0).to_bits();

fn import(cluster: &mut LocalCluster, numbers: std::ops::Range<u32>) {
    let lease = |number: u32| v1::ImportedLease {
        prefix: Some(v1::Prefix {
            address: (FIRST + u128::from(number)).to_be_bytes().to_vec(),
            length_bits: 128,
        }),
        kind: v1::IaKind::Na.into(),
        duid: [&[0, 3, 0, 1, 2, 0][..], &number.to_be_bytes()].concat(),
        preferred_lifetime_secs: 1800,
        valid_lifetime_secs: 3600,
        left_secs: 3600,
        ..Default::default()
    };
    for first in numbers.clone().step_by(1000) {
        let request = v1::ImportLeasesRequest {
            leases: (first..numbers.end.min(first + 1000)).map(lease).collect(),
            ..Default::default()
        };
        cluster
            .query("an import", async |access| {
                access
                    .call(async |mut store| store.import_leases(request.clone()).await)
                    .await
            })
            .unwrap();
    }
}

/// A memory field from `/proc/PID/status`, in MiB. `None` once the process has exited.
fn memory(pid: u32, field: &str) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    Some(
        status
            .lines()
            .find_map(|line| line.strip_prefix(field))?
            .split_whitespace()
            .nth(1)?
            .parse::<u64>()
            .ok()?
            >> 10,
    )
}

#[test]
#[ignore = "suite: system"]
fn all_pages_have_the_same_revision() {
    let count = size("LEASEHOLD_PAGED_LEASES", 11_000);
    let (mut cluster, _dir) = start_serving();
    import(&mut cluster, 0..count);
    // Abandoned listings must not block new ones.
    for _ in 0..40 {
        let request = v1::PageLeasesRequest {
            selection: Some(v1::ListLeasesRequest {
                limit: 2,
                ..Default::default()
            }),
            page_size: 1,
            page_token: Vec::new(),
        };
        let first = cluster.query("a first page", async |access| {
            Ok(access
                .call(async |mut store| store.page_leases(request.clone()).await)
                .await)
        });
        assert!(!matches!(first.unwrap(), Err(AdminError::Refused { .. })));
    }
    let last = (FIRST + u128::from(count - 1)).to_be_bytes().to_vec();
    let pages = cluster.query("pages", async |access| {
        let mut pages = access.pages(&v1::ListLeasesRequest::default());
        let mut seen = Vec::new();
        while let Some(page) = pages.next().await? {
            let is_active = |info: &&v1::LeaseInfo| {
                info.lease.as_ref().unwrap().state() == v1::LeaseState::Active
            };
            seen.push((
                page.revision,
                page.total,
                page.leases.iter().filter(is_active).count(),
            ));
            if seen.len() == 1 {
                let request = v1::EndLeaseRequest {
                    address: last.clone(),
                };
                access
                    .call(async |mut store| store.end_lease(request.clone()).await)
                    .await?;
            }
        }
        Ok(seen)
    });
    let pages = pages.unwrap();
    assert!(
        pages.len() > 2
            && pages
                .iter()
                .all(|page| (page.0, page.1) == (pages[0].0, count.into())),
        "{pages:?}"
    );
    assert_eq!(
        pages.iter().map(|page| page.2).sum::<usize>(),
        count as usize,
        "the last lease ended too late to show"
    );

    let leader = cluster.leader().unwrap();
    let store = cluster.pid(&leader).unwrap();
    let before = memory(store, "VmRSS").unwrap();
    let started = Instant::now();
    let listing = cluster.layout().dir().join("leases.json");
    let mut command = Command::new(binary());
    command
        .args(["--output", "json", "leases", "-c"])
        .arg(cluster.layout().profile_file());
    let mut command = command
        .stdin(Stdio::null())
        .stdout(std::fs::File::create(&listing).unwrap())
        .spawn()
        .unwrap();
    let mut store_mib = before;
    let mut command_mib = 0;
    while let Some(now) = memory(command.id(), "VmHWM") {
        store_mib = store_mib.max(memory(store, "VmRSS").unwrap());
        command_mib = now;
        assert!(started.elapsed() < Duration::from_secs(600));
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(command.wait().unwrap().success());
    println!(
        "{count} leases as JSON: {:.1?}; the command took {command_mib} MiB, the leader grew from {before} to {store_mib} MiB",
        started.elapsed()
    );
    let listed: Vec<serde_json::Map<_, _>> =
        serde_json::from_slice(&std::fs::read(listing).unwrap()).unwrap();
    assert_eq!(listed.len(), count as usize);
}

/// While its output is blocked, the command answers no pings, so the store closes the connection.
#[test]
#[ignore = "suite: system"]
fn a_listing_continues_after_its_reader_has_paused() {
    let count = 10_001;
    let (mut cluster, _dir) = start_serving();
    import(&mut cluster, 0..count);
    // The command reconnects to the first node.
    admin_json(&cluster, &["nodes", "lead", "store-3"]);

    let mut command = Command::new(binary())
        .args(["--output", "json", "leases", "-c"])
        .arg(cluster.layout().profile_file())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut first = [0];
    let stdout = command.stdout.as_mut().unwrap();
    stdout.read_exact(&mut first).unwrap();
    std::thread::sleep(Duration::from_secs(8));

    let output = command.wait_with_output().unwrap();
    assert!(output.status.success());
    let listed: Vec<serde_json::Value> =
        serde_json::from_slice(&[&first, &output.stdout[..]].concat()).unwrap();
    assert_eq!(listed.len(), count as usize);
}
