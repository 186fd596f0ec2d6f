//! A single machine boots with a wrong clock, which its signer and all certificate holders share.

use std::fs;

use leasehold_tests::cluster::build_preload;

use super::site::{Site, until};

impl Site {
    fn reboot(&mut self, days_ahead: i64) {
        self.kill("fe-a");
        self.kill("store-1");
        let library = self.path("wall_clock.so");
        let clock = self.path("clock");
        build_preload(
            &library,
            include_str!("../../../src/failures/nemesis/wall_clock.c"),
        )
        .unwrap();
        fs::write(&clock, (days_ahead * 86_400).to_ne_bytes()).unwrap();
        self.environment = vec![("LD_PRELOAD", library), ("WALL_CLOCK", clock)];
        self.start("store-1", &[]);
        self.start("fe-a", &[]);
    }

    /// Asks for a renewal of fe-a's certificate, which fe-a itself does only once a minute.
    fn poll_as_frontend(&self) {
        let profile = self.read("admin.toml").replace("\"admin/", "\"frontend/");
        fs::write(self.path("poll.toml"), profile).unwrap();
        self.try_run("status -c poll.toml").unwrap_err();
    }

    /// Boots with a clock by which renewals are due, and waits until they are done.
    fn renew_all(&mut self, days_ahead: i64) {
        let files = ["store/cert.pem", "frontend/cert.pem", "admin/cert.pem"];
        let before = files.map(|file| self.read(file));
        self.reboot(days_ahead);
        until("the renewals", || {
            self.try_run("status -c admin.toml")?;
            self.poll_as_frontend();
            match files
                .iter()
                .zip(&before)
                .find(|(file, before)| self.read(file) == **before)
            {
                Some((file, _)) => Err(format!("{file} is unchanged")),
                None => Ok(()),
            }
        });
    }

    fn expect_healthy(&self) {
        self.wait_logged("fe-a", "connected to the store");
        until("a healthy cluster", || {
            self.try_run("status --check -c admin.toml").map(drop)
        });
    }
}

#[test]
fn certificates_renewed_by_a_clock_that_is_ahead_work_once_it_is_corrected() {
    let mut site = Site::single();
    site.renew_all(200);
    site.reboot(0);
    site.expect_healthy();
    site.under_load("after the correction", |_| {});
    // The first certificate's start still counts.
    site.reboot(-2);
    until("a refusal", || {
        let error = site.try_run("status -c admin.toml").unwrap_err();
        crate::site::check_contains(error, "not valid yet")
    });
}

#[test]
fn a_clock_that_is_behind_does_not_renew_certificates_into_the_past() {
    let mut site = Site::single();
    site.renew_all(200);
    site.renew_all(400);
    // A certificate that is signed now has expired by day 400.
    site.reboot(0);
    site.expect_healthy();
    site.poll_as_frontend();
    site.reboot(400);
    site.expect_healthy();
}
