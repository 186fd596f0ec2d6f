//! R12: what a crash, a reboot and a power cut cost one frontend and a pair.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use leasehold_load::client::Client;
use leasehold_load::local::LocalCluster;
use leasehold_proto::types::Prefix;
use leasehold_tests::cluster::{
    TIMEOUT, Timeouts, active_leases, lay_out_with, servers, wrap_processes,
};
use leasehold_tests::disks::Disks;
use leasehold_tests::table;

use crate::clients::{Clients, Group, PREFIX_LINK};
use crate::site::{admin_json, until};

const LONE: &[&str] = &["fe-a"];
const PAIR: &[&str] = &["fe-a", "fe-b"];
const STORE: &str = "store-1";
/// The links with a /120 and a /64. `PREFIX_LINK` has 256 prefixes.
const SMALL: u16 = 1;
const LARGE: u16 = 2;
/// The leases in each small pool before the event.
const HELD: usize = 40;
const FREE: usize = 256 - HELD;
const MOST: usize = FREE * 9 / 10 + 1;
const WAVE: usize = 12;
/// How long to wait for responses that may never come.
const PATIENCE: Duration = Duration::from_secs(10);
const HEAD: &str = "event | frontends | leases lost | free addresses assigned | free prefixes assigned | until 90% of both | ::21 reserved | released prefix free";

struct Site {
    /// Dropped first.
    disks: Option<Disks>,
    cluster: LocalCluster,
    frontends: &'static [&'static str],
    clients: Clients,
    /// A client with a prefix.
    router: Group,
    _dir: tempfile::TempDir,
}

impl Site {
    /// Starts one store node and the frontends, and commits 30 leases in each pool.
    fn start(frontends: &'static [&'static str], has_disks: bool) -> Self {
        let (cluster, dir) = lay_out_with(Timeouts::Default, 1, frontends);
        let mut network = format!("frontends = {frontends:?}\n");
        for (n, pool) in [
            (SMALL, "addresses = '2001:db8:1::100/120'"),
            (LARGE, "addresses = '2001:db8:2::/64'"),
            (
                PREFIX_LINK,
                "prefixes = '2001:db8:f00::/40', delegated_length = 48",
            ),
        ] {
            network += &format!(
                "[[link]]\nname = 'l{n}'\nprefixes = ['2001:db8:{n}::/64']\npool = [{{ {pool} }}]\n"
            );
        }
        let file = dir.path().join("network.toml");
        fs::write(&file, network).unwrap();
        let clients = Clients::new(servers(&cluster));
        let mut site = Self {
            disks: None,
            cluster,
            frontends,
            clients,
            router: 0..0,
            _dir: dir,
        };
        if has_disks {
            site.mount_disks();
        }
        site.cluster.start_all().unwrap();
        site.cluster.apply_network(&file).unwrap();
        site.cluster.wait_serving(frontends).unwrap();
        site.router = site.clients.arrive(PREFIX_LINK, 1);
        site.clients.arrive(PREFIX_LINK, 29);
        site.clients.arrive(SMALL, 30);
        site.clients.arrive(LARGE, 30);
        site.clients.expect_served();
        site.wait_until_committed();
        site
    }

    /// The store's directory, and one for the frontends' files.
    fn disk_dirs(&self) -> [PathBuf; 2] {
        [
            self.cluster.layout().data_dir(STORE),
            self.cluster.layout().dir().join("state"),
        ]
    }

    fn mount_disks(&mut self) {
        let disks = Disks::mount(&self.disk_dirs()).unwrap();
        disks.set_hardware("original").unwrap();
        let enter = disks.enter().join(" ".as_ref());
        wrap_processes(&mut self.cluster, &enter.to_string_lossy());
        for name in self.frontends {
            let file = self.cluster.layout().config_file(name);
            let text = fs::read_to_string(&file).unwrap();
            fs::write(file, text.replace("lock_file = \"", "lock_file = \"state/")).unwrap();
        }
        self.disks = Some(disks);
    }

    fn add_clients(&mut self, per_pool: usize) {
        for link in [SMALL, LARGE, PREFIX_LINK] {
            self.clients.arrive(link, per_pool);
        }
        self.clients.expect_served();
    }

    fn uncommitted(&mut self) -> usize {
        let committed = active_leases(&mut self.cluster);
        let held = self.clients.addresses(&self.clients.everyone());
        held.iter()
            .flatten()
            .filter(|lease| !committed.contains_key(lease))
            .count()
    }

    fn wait_until_committed(&mut self) {
        let deadline = Instant::now() + TIMEOUT;
        while self.uncommitted() > 0 {
            assert!(
                Instant::now() < deadline,
                "{} leases are not committed",
                self.uncommitted()
            );
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn kill_frontends(&mut self) {
        for name in self.frontends.iter() {
            self.cluster.kill(name).unwrap();
        }
    }

    fn cut_power(&self) {
        self.disks
            .as_ref()
            .unwrap()
            .cut_power(&self.disk_dirs())
            .unwrap();
    }

    /// Starts whatever is not running, and waits until the frontends have new sessions.
    fn restart(&mut self) {
        let welcomes = |site: &Self| {
            site.frontends
                .iter()
                .map(|name| site.log(name).matches("leases_loaded").count())
                .collect()
        };
        let before: Vec<usize> = welcomes(self);
        self.cluster.start_all().unwrap();
        let deadline = Instant::now() + TIMEOUT;
        while welcomes(self)
            .iter()
            .zip(&before)
            .any(|(now, before)| now == before)
        {
            assert!(
                Instant::now() < deadline,
                "no new session: {}",
                self.log(LONE[0])
            );
            std::thread::sleep(Duration::from_millis(20));
        }
        self.cluster.wait_serving(self.frontends).unwrap();
    }

    fn log(&self, name: &str) -> String {
        fs::read_to_string(self.cluster.layout().log_file(name)).unwrap()
    }

    /// Adds a client for each free address and prefix, and returns how many of each are assigned. They arrive a few at
    /// a time, because under overload both partners answer (R9). `enough` is set when 90% are served.
    fn fill_small_pools(&mut self, enough: &mut Option<Instant>) -> [usize; 2] {
        let mut groups: [Vec<Group>; 2] = Default::default();
        let count = |clients: &Clients, groups: &Vec<Group>| {
            groups
                .iter()
                .flat_map(|group| clients.addresses(group))
                .flatten()
                .count()
        };
        let mut served = [0; 2];
        for arrived in (WAVE..=FREE).step_by(WAVE) {
            groups[0].push(self.clients.arrive(SMALL, WAVE));
            groups[1].push(self.clients.arrive(PREFIX_LINK, WAVE));
            let is_served = |clients: &Clients| {
                groups
                    .iter()
                    .all(|groups| count(clients, groups) == arrived)
            };
            self.clients.run_until(PATIENCE, is_served);
            served = groups.each_ref().map(|groups| count(&self.clients, groups));
            if served.iter().all(|served| *served >= MOST) {
                enough.get_or_insert_with(Instant::now);
            }
        }
        assert_eq!(self.clients.duplicates, []);
        served
    }

    /// Restarts the site, asserts that at least `usable` of each small pool's free space is assigned, and records the
    /// waits.
    fn measure(mut self, event: &str, usable: usize) {
        let started = Instant::now();
        self.restart();
        let lost = self.uncommitted();
        let mut enough = None;
        let [addresses, prefixes] = self.fill_small_pools(&mut enough);
        assert!(
            addresses.min(prefixes) >= usable,
            "{addresses} addresses and {prefixes} prefixes of {FREE}"
        );
        assert_eq!(lost, 0);
        let mostly_assigned = enough.unwrap() - started;

        let reserved = self.reserve();
        let freed = self.release(started);
        let line = format!(
            "{event} | {} | {lost} | {addresses} of {FREE} | {prefixes} of {FREE} | {mostly_assigned:.1?} | {reserved:.1?} | {freed:.1?}",
            self.frontends.len()
        );
        table::put("crashes", HEAD, 2, &[line]).unwrap();
    }

    /// Reserves a low address of the /64, and returns how long its host takes to receive it.
    fn reserve(&mut self) -> Duration {
        let host = self.clients.arrive(LARGE, 1);
        let started = Instant::now();
        let duid = self.clients.duid(&host);
        admin_json(
            &self.cluster,
            &[
                "hosts",
                "add",
                "ftp",
                "--duid",
                &duid,
                "--address",
                "2001:db8:2::21",
            ],
        );

        let reserved = Some(Prefix::address(0x2001_0db8_0002_u128 << 80 | 0x21));
        while self.clients.addresses(&host) != [reserved] {
            assert!(
                started.elapsed() < TIMEOUT,
                "the host has {:?}",
                self.clients.addresses(&host)
            );
            if self.clients.addresses(&host) != [None] {
                self.clients
                    .each(&host, |client, now| client.extend(now, false));
            }
            self.clients
                .run_until(Duration::from_millis(200), |clients| {
                    clients.addresses(&host) == [reserved]
                });
        }

        started.elapsed()
    }

    /// Releases a prefix from before the event, and returns how long the store takes to free it.
    fn release(&mut self, restarted: Instant) -> Duration {
        // A Release skips a terminated session once the frontend has known of it for up to two safety margins.
        std::thread::sleep(Duration::from_secs(16).saturating_sub(restarted.elapsed()));
        let prefix = self.clients.addresses(&self.router)[0].unwrap();
        let duid = self.clients.duid(&self.router);
        let started = Instant::now();
        self.clients.each(&self.router, Client::release);
        self.clients
            .run_until(Duration::from_millis(200), |_| false);
        until(&mut self.cluster, "the prefix to be free", |cluster| {
            let leases = admin_json(cluster, &["leases", "--duid", &duid]).to_string();
            let is_held = ["active", "released"]
                .iter()
                .any(|state| leases.to_lowercase().contains(state));
            if is_held {
                Err(format!("{prefix}: {leases}"))
            } else {
                Ok(())
            }
        });
        started.elapsed()
    }
}

fn crash_during_store_outage(frontends: &'static [&'static str]) {
    let mut site = Site::start(frontends, false);
    for _ in 0..3 {
        site.kill_frontends();
        site.restart();
    }
    let has_reserves = |cluster: &mut LocalCluster| {
        let sessions = cluster.frontends().map_err(|error| error.to_string())?;
        let reserves = sessions
            .iter()
            .filter(|s| s.current)
            .filter_map(|s| s.activity.as_ref());
        Ok(
            (reserves.filter(|activity| activity.reserve >= 20).count() == frontends.len())
                .then_some(()),
        )
    };
    site.cluster
        .wait_until("the reserves", TIMEOUT, has_reserves)
        .unwrap();
    site.cluster.kill(STORE).unwrap();
    site.add_clients(10);
    site.kill_frontends();
    // A process that never reaches the store must leave the journal for the next one.
    let starts = |cluster: &LocalCluster| {
        fs::read_to_string(cluster.layout().log_file(LONE[0]))
            .unwrap()
            .matches("frontend_up")
            .count()
    };
    let before = starts(&site.cluster);
    site.cluster.start(LONE[0]).unwrap();
    site.cluster
        .wait_until("its start", TIMEOUT, |cluster| {
            Ok((starts(cluster) > before).then_some(()))
        })
        .unwrap();
    site.cluster.kill(LONE[0]).unwrap();
    site.measure("crashes, the last in a store outage", FREE);
}

fn power_cut(frontends: &'static [&'static str]) {
    let mut site = Site::start(frontends, true);
    site.add_clients(9);
    // Ranges leave the working set after two idle seconds. The last leases arrive just before the cut.
    std::thread::sleep(Duration::from_secs(4));
    for link in [SMALL, LARGE, PREFIX_LINK] {
        site.clients.arrive(link, 1);
    }
    site.clients.expect_served();
    site.wait_until_committed();
    site.cluster.kill(STORE).unwrap();
    site.kill_frontends();
    site.cut_power();
    assert!(
        site.log(LONE[0]).contains("original"),
        "no hardware identity"
    );
    site.measure("power cut", MOST);
}

// Covers R12.
#[test]
#[ignore = "suite: failures"]
fn crashes_of_a_lone_frontend_lose_and_close_nothing() {
    crash_during_store_outage(LONE);
}

// Covers R12.
#[test]
#[ignore = "suite: system"]
fn crashes_of_a_pair_lose_and_close_nothing() {
    crash_during_store_outage(PAIR);
}

// Covers R12.
#[test]
#[ignore = "suite: failures"]
fn power_cut_leaves_a_lone_frontend_most_of_its_pools() {
    power_cut(LONE);
}

// Covers R12.
#[test]
#[ignore = "suite: failures"]
fn power_cut_leaves_a_pair_most_of_its_pools() {
    power_cut(PAIR);
}

// Covers R12.
#[test]
#[ignore = "suite: failures"]
fn journal_sealed_in_a_store_outage_survives_a_power_cut() {
    let mut site = Site::start(LONE, true);
    site.cluster.kill(STORE).unwrap();
    site.add_clients(10);
    site.cluster.stop(LONE[0], TIMEOUT).unwrap();
    site.cut_power();
    site.measure("stopped in a store outage, then a power cut", FREE);
}

/// Restarts a site that has lost unreported leases, and fills the small pools while their holders are silent.
fn expect_no_duplicate(mut site: Site) {
    site.restart();
    assert!(site.uncommitted() > 0, "no lease was lost");
    let served = site.fill_small_pools(&mut None);
    assert!(
        served.iter().all(|served| *served > FREE * 3 / 4),
        "unused ranges stayed closed: {served:?}"
    );
    // The store believes that more addresses are free.
    for link in [SMALL, PREFIX_LINK] {
        site.clients.arrive(link, WAVE);
    }
    site.clients.run_until(Duration::from_secs(3), |_| false);
    assert_eq!(site.clients.duplicates, []);
}

// Covers R12.
#[test]
#[ignore = "suite: failures"]
fn power_cut_in_a_store_outage_keeps_the_used_ranges_closed() {
    let mut site = Site::start(LONE, true);
    site.cluster.kill(STORE).unwrap();
    site.add_clients(10);
    site.kill_frontends();
    site.cut_power();
    expect_no_duplicate(site);
}

// Covers R12.
#[test]
#[ignore = "suite: system"]
fn damaged_journal_keeps_the_used_ranges_closed() {
    let mut site = Site::start(LONE, false);
    site.cluster.kill(STORE).unwrap();
    site.add_clients(10);
    site.kill_frontends();
    let path = site.cluster.layout().dir().join("fe-a.lock.journal");
    let journal = fs::read(&path).unwrap();
    fs::write(path, &journal[..journal.len() - 200]).unwrap();
    expect_no_duplicate(site);
}

// Covers R12.
#[test]
#[ignore = "suite: failures"]
fn earlier_copy_of_the_journal_keeps_the_used_ranges_closed() {
    let mut site = Site::start(LONE, false);
    site.cluster.kill(STORE).unwrap();
    site.add_clients(1);
    let path = site.cluster.layout().dir().join("fe-a.lock.journal");
    let journal = fs::read(&path).unwrap();
    site.add_clients(9);
    site.kill_frontends();
    fs::write(path, journal).unwrap();
    expect_no_duplicate(site);
}

// Covers R12.
#[test]
#[ignore = "suite: failures"]
fn full_disk_does_not_stop_service_or_leave_an_incomplete_journal() {
    let mut site = Site::start(LONE, true);
    site.cluster.kill(STORE).unwrap();
    site.disks
        .as_ref()
        .unwrap()
        .fill(&site.disk_dirs()[1])
        .unwrap();
    site.clients.arrive(LARGE, 100);
    site.add_clients(10);
    assert!(
        site.log(LONE[0]).contains("journal_failed"),
        "{}",
        site.log(LONE[0])
    );
    site.kill_frontends();
    expect_no_duplicate(site);
}

// Covers R12.
#[test]
#[ignore = "suite: failures"]
fn copy_of_the_disk_on_other_hardware_assigns_nothing_twice() {
    let mut site = Site::start(LONE, true);
    let state = site.disks.as_ref().unwrap().host_path(&site.disk_dirs()[1]);
    let files = ["lock", "lock.journal", "lock.working-set"]
        .map(|suffix| state.join(format!("fe-a.{suffix}")));

    // The copy is taken with every lease reported, and is as new as the store expects.
    std::thread::sleep(Duration::from_secs(4));
    site.cluster.kill(STORE).unwrap();
    let copies = files.each_ref().map(|file| fs::read(file).unwrap());

    // The store never hears from the original again, but its clients keep their leases.
    site.add_clients(10);
    site.kill_frontends();

    site.cut_power();
    for (file, copy) in files.iter().zip(copies) {
        fs::write(file, copy).unwrap();
    }
    site.disks
        .as_ref()
        .unwrap()
        .set_hardware("replica")
        .unwrap();
    site.restart();
    assert_eq!(site.uncommitted(), 30);

    let groups = [SMALL, PREFIX_LINK].map(|link| site.clients.arrive(link, FREE + WAVE));
    site.clients.run_until(PATIENCE, |_| false);
    assert_eq!(site.clients.duplicates, []);
    for group in &groups {
        assert!(site.clients.addresses(group).iter().flatten().count() > WAVE);
    }
    assert!(site.log(LONE[0]).contains("hardware_changed"));
}
