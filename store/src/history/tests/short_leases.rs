//! The limits for ports that acquire and release leases all the time.

use super::*;

/// Applies changes a tenth of a second apart.
struct Site {
    history: History,
    now_ms: u64,
    index: u64,
    _dir: tempfile::TempDir,
}

impl Site {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self {
            history: open(dir.path(), None),
            now_ms: HOUR,
            index: 0,
            _dir: dir,
        }
    }

    /// Changes the lease of an address that was assigned at `since_ms`.
    fn change(&mut self, kind: ChangeKind, address: u16, client: u16, port: &str, since_ms: u64) {
        self.now_ms += 100;
        self.index += 1;

        let mut entry = entry(1, kind, 0, port.as_bytes());
        entry.position.1 = self.index;
        entry.clocks = Clocks {
            time: ClusterTime::from_millis(self.now_ms),
            unix_ms: START + self.now_ms,
        };
        if let ChangedRecord::Lease(lease, _) = &mut entry.changes[0].record {
            let lease = Arc::make_mut(lease);
            lease.prefix = Prefix::address(address.into());
            lease.binding.duid = Duid::new(&[[0, 4], client.to_be_bytes()].concat()).unwrap();
            lease.state_since = ClusterTime::from_millis(since_ms);
            lease.client_last_contact = entry.clocks.time;
            lease.created = LogIndex(1);
        }
        self.history.applied(entry);
    }

    fn lease(&mut self, address: u16, client: u16, port: &str) -> u64 {
        let since_ms = self.now_ms;
        self.change(Leased, address, client, port, since_ms);
        since_ms
    }

    fn lease_and_release(&mut self, address: u16, client: u16, port: &str) {
        let since_ms = self.lease(address, client, port);
        self.change(Released, address, client, port, since_ms);
    }

    fn count(&self) -> usize {
        self.history.save();
        let pages = self.history.pages(START + self.now_ms);
        pages.map(|page| page.unwrap().changes.len()).sum()
    }

    /// How each recorded assignment of an address has ended.
    fn ends(&self, address: u16) -> Vec<String> {
        self.history.save();
        let query = HistoryQuery::Address(address.into());
        let found =
            self.history
                .assignments(&query, ALWAYS, Default::default(), START + self.now_ms);
        found.unwrap().0.into_iter().map(|held| held.end).collect()
    }
}

#[test]
fn a_port_with_too_many_short_leases_is_limited_and_named_but_others_are_not() {
    let mut site = Site::new();
    let early = site.lease(60_000, 60_000, "noisy");
    (0..2000).for_each(|n| site.lease_and_release(n, n, "noisy"));
    assert_eq!(site.count(), 1 + 2 * 500);

    site.change(Released, 60_000, 60_000, "noisy", early);
    site.lease_and_release(60_001, 60_001, "quiet");
    assert_eq!(site.ends(60_000), ["released"]);
    assert_eq!(site.ends(60_001), ["released"]);

    let [limited] = &site.history.limited(ALWAYS)[..] else {
        panic!("expected one limited port");
    };
    assert!(limited.port.contains("interface noisy"), "{limited:?}");

    site.now_ms += HOUR;
    site.lease_and_release(60_002, 60_002, "noisy");
    assert_eq!(site.ends(60_002), ["released"]);
}

#[test]
fn a_limited_port_cannot_hide_a_lease_that_lasts() {
    let mut site = Site::new();
    (0..600).for_each(|n| site.lease_and_release(n, n, "noisy"));
    site.lease(60_000, 60_000, "noisy");
    let moved = site.lease(60_001, 60_001, "noisy");
    site.change(Renewed, 60_001, 60_001, "other", moved);
    assert_eq!(site.ends(60_001), ["moved", "held"]);

    site.now_ms += HOUR / 6;
    site.lease(60_002, 60_002, "quiet");
    assert_eq!(site.ends(60_000), ["held"]);
    assert!(site.history.take_amended().is_some());
}

#[test]
fn one_faulty_device_does_not_limit_its_neighbours_and_neither_do_many_leases() {
    let mut site = Site::new();
    (0..1000).for_each(|_| site.lease_and_release(1, 1, "vlan"));
    assert_eq!(site.count(), 2 * 30);

    for n in 2..1002 {
        site.lease(n, n, "vlan");
    }
    site.lease_and_release(60_000, 60_000, "vlan");
    assert_eq!(site.count(), 2 * 30 + 1000 + 2);
}

#[test]
fn repeated_starts_and_renewals_are_limited_but_a_move_is_recorded() {
    for kind in [Leased, Renewed] {
        let mut site = Site::new();
        let since_ms = site.lease(1, 1, "noisy");
        (0..1000).for_each(|_| site.change(kind, 1, 1, "noisy", since_ms));
        assert_eq!(site.count(), 8);

        site.change(Renewed, 1, 1, "other", since_ms);
        assert_eq!(site.ends(1), ["moved", "held"]);
    }
}
