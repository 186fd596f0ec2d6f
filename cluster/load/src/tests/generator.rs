//! Tests the generator in simulated time, against a server that responds instantly.

use std::collections::VecDeque;
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;

use leasehold_frontend::io::{Outbox, PacketHandler as _, Received, Waker};
use leasehold_proto::time::LocalTime;

use super::server::{Quirk, Server};
use crate::generator::Generator;
use crate::plan::Plan;
use crate::stats::Progress;

const SERVER: &str = "[::1]:547";

#[test]
fn rate_holds_when_renew_interval_is_below_retransmission_timeout() {
    const CLIENTS: u32 = 20;
    let servers = vec![SERVER.parse().unwrap()];
    let mut plan = Plan::relayed(servers, "2001:db8::1".parse().unwrap(), CLIENTS);
    plan.behaviour.renew_after = Some(Duration::from_secs(2));
    plan.rate_per_sec = Some(f64::from(CLIENTS) / 2.0);
    plan.in_flight = None;
    plan.duration = Duration::from_secs(200);
    let mut generator = Generator::new(plan, Arc::new(Progress::default()), Waker::new().unwrap());

    let server = Server::new(Quirk::None);
    let mut now = LocalTime::from_millis(1000);
    let end = LocalTime::from_millis(101_000);
    let mut out = Outbox::new();
    while now < end {
        generator.tick(now, &mut out);
        let mut responses: VecDeque<Vec<u8>> = VecDeque::new();
        loop {
            responses.extend(
                out.iter()
                    .filter_map(|(message, _)| server.respond(message)),
            );
            out.clear();
            let Some(bytes) = responses.pop_front() else {
                break;
            };
            let received = Received {
                bytes: &bytes,
                source: SERVER.parse().unwrap(),
                destination: Ipv6Addr::LOCALHOST,
                interface_index: 1,
                truncated: false,
                age: Duration::ZERO,
            };
            generator.handle(now, &received, &mut out);
        }
        now = now + Duration::from_millis(10);
    }
    let renewals = generator.stats.renewal.histogram.len();
    assert!(
        renewals > 900,
        "{renewals} renewals in 100 s of 20 clients that renew every 2 s"
    );
}
