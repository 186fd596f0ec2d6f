//! Real power cuts: a site from `leasehold init` runs in a guest, whose kernel is killed under load.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use leasehold_tests::cluster::{TIMEOUT, binary, build_preload};
use leasehold_tests::guest::Guest;
use serde_json::Value;

/// `LEASEHOLD_POWER_CUTS` overrides this.
const CUTS: u32 = 50;
/// The power fails as soon as the store has acknowledged a random number of leases in this range.
const LEASES_PER_BOOT: std::ops::Range<usize> = 10..150;

/// A working set is used only on the hardware that wrote it.
const HARDWARE: &str = "mount -t tmpfs none /sys/class; mkdir -p /sys/class/dmi/id; echo guest >/sys/class/dmi/id/product_uuid";
const INIT: &str = "leasehold init --dir . --prefix 2001:db8:1::/64 --relay-interface eth0 --delegate 2001:db8:f000::/36";
/// Backups are so frequent that cuts interrupt them.
const CONFIGURE: &str = r#"
sed -i '/^every =/d; /^copies =/d; /^\[backup\]/a every = "3s"\ncopies = 2' store.toml
sed -i 's/"eth0"/"lo"/' frontend.toml
sync -f store.toml"#;
const STORE: &str = "leasehold store -c store.toml >/run/shared/store.log 2>&1 &
until grep -q 'the store node is up' /run/shared/store.log; do kill -0 $!; sleep 0.2; done";
const FRONTEND: &str = "leasehold frontend -c frontend.toml >/run/shared/frontend.log 2>&1 &
until grep -q leases_loaded /run/shared/frontend.log; do kill -0 $!; sleep 0.2; done";
/// The store tells a follower of a lease once it is committed, as it tells the frontend. Each new token rewrites the
/// node's file of credentials.
const LOAD: &str = r#"
for n in $(seq 100); do
    leasehold token create --api --role viewer --name "$BOOT-$n" -c admin.toml && echo "$BOOT-$n" >>/run/shared/tokens
done >/dev/null 2>&1 &
leasehold follow leases -c admin.toml --output json >/run/shared/acknowledged 2>/run/shared/follow.log &
until grep -q following /run/shared/follow.log; do kill -0 $!; sleep 0.2; done
leasehold load --relay --server '[::1]:547' --link-address 2001:db8:1::1 --ia both --in-flight 2 --clients 1000 \
    --duration 100s >/run/shared/load.log 2>&1 &
echo lost >"unsynced-$BOOT""#;

/// The events by which the processes report a file that they cannot use.
const FILE_EVENTS: [&str; 7] = [
    "backup_failed",
    "credentials_unreadable",
    "hardware_changed",
    "history_not_written",
    "no_journal",
    "saving_failed",
    "working_set_failed",
];

/// A preload library that skips the syncs of RocksDB's write-ahead logs.
const NO_SYNC: &str = r#"
#define _GNU_SOURCE
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int fd) {
    char link[64], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path - 1);
    if (length > 4 && !memcmp(path + length - 4, ".log", 4)) return 0;
    return syscall(SYS_fdatasync, fd);
}
"#;

/// The DUID of each address or prefix.
type Leases = BTreeMap<String, String>;

struct Site {
    dir: tempfile::TempDir,
    boots: u32,
    acknowledged: Leases,
    tokens: Vec<String>,
}

impl Site {
    /// Cuts the power right after `init`, and again after the first network is applied.
    fn create() -> Result<Self> {
        let mut site = Self {
            dir: tempfile::tempdir()?,
            boots: 0,
            acknowledged: Leases::new(),
            tokens: Vec::new(),
        };
        site.boot()?.run(INIT)?;

        let mut guest = site.boot()?;
        let empty = guest.run("find . -type f -empty")?;
        ensure!(empty.is_empty(), "`init` did not sync:\n{empty}");
        guest.run(CONFIGURE)?;
        site.start_store(&mut guest, "")?;
        guest.run("leasehold network apply network.toml -c admin.toml")?;
        Ok(site)
    }

    /// A file in the directory that the latest guest shares with the host.
    fn shared(&self, name: &str) -> PathBuf {
        self.dir
            .path()
            .join(format!("boot-{}", self.boots))
            .join(name)
    }

    fn boot(&mut self) -> Result<Guest> {
        self.boots += 1;
        let mut guest = Guest::boot(self.dir.path(), &self.shared(""))?;
        guest.run(HARDWARE)?;
        Ok(guest)
    }

    fn start_store(&self, guest: &mut Guest, variable: &str) -> Result<()> {
        let started = guest.run(&format!("{variable} {STORE}"));
        started
            .map(drop)
            .with_context(|| read(&self.shared("store.log")))
    }

    /// The acknowledged leases that the store lacks. No frontend may run yet, because its journal could replace them.
    fn lost_leases(&self, guest: &mut Guest) -> Result<Vec<String>> {
        let listed = query(guest, "leases")?;
        let stored: Leases = items(&listed).map(binding).collect();

        let all = self.acknowledged.iter();
        let lost = all.filter(|(address, duid)| stored.get(*address) != Some(duid));
        Ok(lost.map(|(address, _)| address.clone()).collect())
    }

    /// Loads each backup and the history beside it, on the host because that is faster. Returns their number.
    fn check_backups(&self, guest: &mut Guest) -> Result<usize> {
        let listed = guest.run("cp -r backups /run/shared; ls backups/*.backup")?;
        for path in listed.lines().chain(["backups"]) {
            let output = Command::new(binary())
                .args(["backup", "--check"])
                .arg(self.shared(path))
                .output()?;
            ensure!(output.status.success(), "{path}: {output:?}");
        }

        fs::remove_dir_all(self.shared("backups"))?;
        Ok(listed.lines().count())
    }

    fn check_tokens(&self, guest: &mut Guest) -> Result<()> {
        let stored = query(guest, "tokens")?;
        for name in &self.tokens {
            ensure!(
                items(&stored).any(|token| token["name"] == **name),
                "token {name} is lost"
            );
        }
        Ok(())
    }

    /// Generates load, cuts the power, and records what the store had acknowledged.
    fn cut_under_load(&mut self, mut guest: Guest) -> Result<()> {
        let started = guest.run(&format!("BOOT={}{LOAD}", self.boots));
        started.with_context(|| self.logs())?;

        let count = rand::random_range(LEASES_PER_BOOT);
        let deadline = Instant::now() + TIMEOUT;
        while whole_lines(&self.shared("acknowledged")).len() < count {
            ensure!(
                Instant::now() < deadline,
                "too few leases:\n{}",
                self.logs()
            );
            std::thread::sleep(Duration::from_millis(1));
        }
        drop(guest);

        for line in whole_lines(&self.shared("acknowledged")) {
            let change: Value = serde_json::from_str(&line)?;
            let (address, duid) = binding(&change["resource"]);
            let earlier = self.acknowledged.insert(address, duid.clone());
            ensure!(
                earlier.is_none_or(|earlier| earlier == duid),
                "assigned twice: {line}"
            );
        }
        self.tokens.extend(whole_lines(&self.shared("tokens")));

        self.check_logs()
    }

    fn check_logs(&self) -> Result<()> {
        let logs = self.logs();
        ensure!(
            !FILE_EVENTS.iter().any(|event| logs.contains(event)),
            "{logs}"
        );
        Ok(())
    }

    fn start_frontend(&self, guest: &mut Guest) -> Result<()> {
        guest.run(FRONTEND).map(drop).with_context(|| self.logs())
    }

    fn logs(&self) -> String {
        ["store.log", "frontend.log", "follow.log", "load.log"]
            .map(|name| read(&self.shared(name)))
            .concat()
    }
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_default()
}

/// A cut can tear the last line.
fn whole_lines(file: &Path) -> Vec<String> {
    let text = read(file);
    let lines = text
        .split_inclusive('\n')
        .filter_map(|line| line.strip_suffix('\n'));
    lines.map(str::to_owned).collect()
}

fn query(guest: &mut Guest, command: &str) -> Result<Value> {
    let output = guest.run(&format!("leasehold {command} -c admin.toml --output json"))?;
    Ok(serde_json::from_str(&output)?)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().expect("a list").iter()
}

fn binding(lease: &Value) -> (String, String) {
    let text = |key: &str| {
        lease[key]
            .as_str()
            .unwrap_or_else(|| panic!("no {key} in {lease}"))
            .to_owned()
    };
    (text("address"), text("duid"))
}

/// Checks that the working sets have proved every earlier process to have terminated.
fn check_sessions(guest: &mut Guest) -> Result<()> {
    let sessions = query(guest, "frontends")?;
    let mut earlier = items(&sessions).filter(|session| session["latest"] == false);
    ensure!(
        earlier.all(|session| session["state"] == "terminated"),
        "{sessions}"
    );
    Ok(())
}

fn check_history(guest: &mut Guest, acknowledged: &Leases) -> Result<()> {
    let history = guest.run("leasehold history --from 1d -c admin.toml --output json")?;
    let recorded: BTreeSet<&str> = history.split('"').collect();
    let missing = acknowledged
        .keys()
        .filter(|address| !recorded.contains(address.as_str()));
    let missing: Vec<_> = missing.collect();
    ensure!(missing.is_empty(), "the history lacks {missing:?}");
    Ok(())
}

// Covers FO-212, FO-214, R12.
#[test]
#[ignore = "suite: failures"]
fn power_cuts_under_load_lose_no_acknowledged_lease() -> Result<()> {
    let mut site = Site::create()?;
    let mut backups = 0;
    let mut journals = 0;
    let mut caches_lost = 0;

    let cuts = std::env::var("LEASEHOLD_POWER_CUTS").map_or(Ok(CUTS), |number| number.parse())?;
    for cut in 0..=cuts {
        let mut guest = site.boot()?;
        if cut > 0 {
            let unsynced = guest.run(&format!("cat unsynced-{} || true", site.boots - 1))?;
            caches_lost += u32::from(unsynced.is_empty());
            backups += site.check_backups(&mut guest)?;
        }

        site.start_store(&mut guest, "")?;
        let lost = site.lost_leases(&mut guest)?;
        ensure!(lost.is_empty(), "cut {cut} lost {lost:?}");

        site.start_frontend(&mut guest)?;
        journals += u32::from(site.logs().contains("journal_accepted"));
        println!(
            "cut {cut}: all {} leases are there",
            site.acknowledged.len()
        );

        if cut == cuts {
            site.check_logs()?;
            site.check_tokens(&mut guest)?;
            check_sessions(&mut guest)?;
            check_history(&mut guest, &site.acknowledged)?;
        } else {
            site.cut_under_load(guest)?;
        }
    }

    println!(
        "{cuts} cuts lost none of {} leases and {} tokens. {backups} backups opened, {journals} journals had updates, \
         and {caches_lost} cuts lost an unsynced file",
        site.acknowledged.len(),
        site.tokens.len()
    );
    ensure!(backups > 0 && !site.tokens.is_empty() && caches_lost > cuts / 2);
    Ok(())
}

/// The control: the same cut does lose leases if the store skips its syncs.
#[test]
#[ignore = "suite: failures"]
fn a_power_cut_loses_leases_that_were_not_synced() -> Result<()> {
    let mut site = Site::create()?;
    let preload = build_preload(&site.dir.path().join("no-sync.so"), NO_SYNC)?;

    let mut guest = site.boot()?;
    site.start_store(&mut guest, &preload)?;
    site.start_frontend(&mut guest)?;
    site.cut_under_load(guest)?;

    let mut guest = site.boot()?;
    site.start_store(&mut guest, "")?;
    let lost = site.lost_leases(&mut guest)?.len();
    println!("{lost} of {} leases are lost", site.acknowledged.len());
    ensure!(lost > 0);
    Ok(())
}
