//! Tests the client's states step by step, without sockets or clocks.

use std::time::Duration;

use leasehold_frontend_core::codec::decode;
use leasehold_frontend_core::codec::encode::Writer;
use leasehold_frontend_core::codec::ia::IaKind;
use leasehold_frontend_core::codec::message::MessageKind;
use leasehold_frontend_core::codec::reply::ServerMessage;
use leasehold_proto::time::{Lifetime, LocalTime};

use super::server::{Quirk, SERVER_DUID, Server, lease_of};
use crate::client::{Behaviour, Client, Phase, ResponseOutcome};
use crate::message::ClientDuid;
use crate::validation::{Fault, ReceivedLease};

const BOTH: Behaviour = Behaviour {
    addresses: true,
    prefixes: true,
    rapid_commit: false,
    renew_after: None,
};

/// A client with a simulated clock.
struct Fixture {
    client: Client,
    behaviour: Behaviour,
    now: LocalTime,
    sent: Vec<u8>,
    promises: Vec<ReceivedLease>,
}

impl Fixture {
    fn new(behaviour: Behaviour) -> Self {
        let client = Client::new(ClientDuid::new(1, 5), 77, &behaviour, 42);
        Self {
            client,
            behaviour,
            now: LocalTime::from_millis(1000),
            sent: Vec::new(),
            promises: Vec::new(),
        }
    }

    fn started(behaviour: Behaviour) -> Self {
        let mut fx = Self::new(behaviour);
        fx.client.start(fx.now);
        fx
    }

    /// The message that the client sends now, if any.
    fn poll(&mut self) -> Option<(MessageKind, bool)> {
        let mut writer = Writer::new(&mut self.sent, 1232);
        let polled = self
            .client
            .poll(self.now, &self.behaviour, &mut writer)
            .unwrap();
        polled.sent.map(|sent| (sent.kind, sent.is_retransmission))
    }

    /// Advances to the client's next deadline and polls it.
    fn wait(&mut self) -> Option<(MessageKind, bool)> {
        self.now = self.client.next_deadline();
        assert_ne!(self.now, LocalTime::NEVER);
        self.poll()
    }

    fn receive(&mut self, bytes: &[u8]) -> ResponseOutcome {
        let message = ServerMessage::decode(bytes).unwrap();
        self.client
            .handle(self.now, &self.behaviour, &message, &mut self.promises)
    }

    /// Delivers the server's response to the last message.
    fn exchange(&mut self, server: &Server) -> ResponseOutcome {
        let response = server.respond(&self.sent).unwrap();
        self.receive(&response)
    }

    fn advance(&mut self, duration: Duration) {
        self.now = self.now + duration;
    }

    fn bound(behaviour: Behaviour) -> Self {
        let mut fx = Self::started(behaviour);
        let server = Server::new(Quirk::None);
        fx.poll().unwrap();
        assert!(matches!(
            fx.exchange(&server),
            ResponseOutcome::Offered { .. }
        ));
        assert_eq!(fx.poll(), Some((MessageKind::Request, false)));
        assert!(matches!(
            fx.exchange(&server),
            ResponseOutcome::Bound { .. }
        ));
        fx
    }
}

#[test]
fn four_messages_bind_an_address_and_a_prefix() {
    let mut fx = Fixture::started(BOTH);
    let server = Server::new(Quirk::None);

    assert_eq!(fx.poll(), Some((MessageKind::Solicit, false)));
    fx.advance(Duration::from_millis(20));
    assert_eq!(
        fx.exchange(&server),
        ResponseOutcome::Offered {
            latency: Duration::from_millis(20)
        }
    );
    assert!(fx.promises.is_empty(), "an offer promises nothing");

    assert_eq!(fx.poll(), Some((MessageKind::Request, false)));
    {
        let decoded = decode(&fx.sent).unwrap();
        let request = &decoded.message;
        assert_eq!(request.server_id, Some(SERVER_DUID.as_slice()));
        let requested: Vec<_> = request
            .ias
            .iter()
            .flat_map(|ia| ia.leases().map(|lease| lease.bits))
            .collect();
        assert_eq!(
            requested,
            [
                lease_of(5, IaKind::Na).bits(),
                lease_of(5, IaKind::Pd).bits()
            ]
        );
    }

    fx.advance(Duration::from_millis(30));
    let bound = fx.exchange(&server);
    let latency = Duration::from_millis(30);
    let waited = Duration::from_millis(50);
    assert_eq!(
        bound,
        ResponseOutcome::Bound {
            request: MessageKind::Request,
            latency,
            waited,
            lost: 0
        }
    );
    assert_eq!(fx.promises.len(), 2);
    assert_eq!(fx.client.phase(), Phase::Bound);
    assert_eq!(fx.client.next_deadline(), fx.now + Duration::from_secs(500));
}

#[test]
fn rapid_commit_takes_two_messages_only_when_asked_for() {
    let server = Server {
        rapid_commit: true,
        ..Server::new(Quirk::None)
    };
    let mut fx = Fixture::started(Behaviour {
        rapid_commit: true,
        ..BOTH
    });
    fx.poll().unwrap();
    assert!(matches!(
        fx.exchange(&server),
        ResponseOutcome::Bound {
            request: MessageKind::Solicit,
            ..
        }
    ));
    let mut fx = Fixture::started(BOTH);
    fx.poll().unwrap();
    assert!(matches!(
        fx.exchange(&server),
        ResponseOutcome::Offered { .. }
    ));
}

// Covers RFC 9915 §18.2.1.
#[test]
fn solicit_is_retransmitted_with_elapsed_time() {
    let mut fx = Fixture::started(BOTH);
    let first = fx.now;
    fx.poll().unwrap();
    let transaction = fx.sent[1..4].to_vec();
    for _ in 0..6 {
        assert_eq!(fx.wait(), Some((MessageKind::Solicit, true)));
        assert_eq!(fx.sent[1..4], transaction, "the same transaction");
        let decoded = decode(&fx.sent).unwrap();
        let elapsed = fx.now.saturating_since(first).as_millis() / 10;
        assert_eq!(u128::from(decoded.message.elapsed_centisecs), elapsed);
    }
    assert!(fx.now.saturating_since(first) > Duration::from_secs(50));
    assert_eq!(fx.client.waiting_since(), Some(first));
}

// Covers RFC 9915 §18.2.2.
#[test]
fn request_is_abandoned_after_ten_attempts_without_resetting_wait() {
    let mut fx = Fixture::started(BOTH);
    let first = fx.now;
    fx.poll().unwrap();
    fx.exchange(&Server::new(Quirk::None));
    fx.poll().unwrap();
    for _ in 1..10 {
        assert_eq!(fx.wait(), Some((MessageKind::Request, true)));
    }
    assert_eq!(fx.wait(), None);
    assert_eq!(fx.poll(), Some((MessageKind::Solicit, false)));
    assert_eq!(fx.client.waiting_since(), Some(first));
}

// Covers RFC 9915 §18.2.4.
#[test]
fn renew_at_t1_rebind_at_t2_solicit_at_expiry() {
    let mut fx = Fixture::bound(BOTH);
    let bound_at = fx.now;
    let at = |secs| bound_at + Duration::from_secs(secs);
    assert_eq!(fx.wait(), Some((MessageKind::Renew, false)));
    assert_eq!(fx.now, at(500));
    let mut last = (MessageKind::Renew, false);
    while fx.now < at(800) {
        last = fx.wait().unwrap();
    }
    assert_eq!((fx.now, last), (at(800), (MessageKind::Rebind, false)));
    assert_eq!(decode(&fx.sent).unwrap().message.server_id, None);
    while fx.now < at(1000) {
        last = fx.wait().unwrap();
    }
    assert_eq!((fx.now, last), (at(1000), (MessageKind::Solicit, false)));
    assert_eq!(fx.client.leases().count(), 0);
}

#[test]
fn renewal_wait_spans_renew_and_rebind() {
    let mut fx = Fixture::bound(BOTH);
    let bound_at = fx.now;
    while fx.client.phase() != Phase::Rebinding {
        fx.wait().unwrap();
    }
    fx.advance(Duration::from_secs(1));
    let handled = fx.exchange(&Server::new(Quirk::None));
    let waited = fx.now.saturating_since(bound_at + Duration::from_secs(500));
    assert_eq!(
        handled,
        ResponseOutcome::Bound {
            request: MessageKind::Rebind,
            latency: Duration::from_secs(1),
            waited,
            lost: 0
        }
    );
}

#[test]
fn renew_after_overrides_t1() {
    let behaviour = Behaviour {
        renew_after: Some(Duration::from_secs(3)),
        ..BOTH
    };
    let mut fx = Fixture::bound(behaviour);
    let bound_at = fx.now;
    assert_eq!(fx.wait(), Some((MessageKind::Renew, false)));
    assert_eq!(fx.now, bound_at + Duration::from_secs(3));
}

// Covers RFC 9915 §18.2.7.
#[test]
fn a_release_is_sent_four_times() {
    let mut fx = Fixture::bound(BOTH);
    fx.client.release(fx.now);
    assert_eq!(fx.poll(), Some((MessageKind::Release, false)));
    for _ in 1..4 {
        assert_eq!(fx.wait(), Some((MessageKind::Release, true)));
    }
    assert_eq!(fx.wait(), None);
    assert_eq!(
        (fx.client.phase(), fx.client.next_deadline()),
        (Phase::Idle, LocalTime::NEVER)
    );
    let mut fx = Fixture::bound(BOTH);
    fx.client.release(fx.now);
    fx.poll().unwrap();
    assert!(matches!(
        fx.exchange(&Server::new(Quirk::None)),
        ResponseOutcome::Released { .. }
    ));
    assert_eq!(fx.client.leases().count(), 0);
}

#[test]
fn invalid_responses_are_classified_and_ignored() {
    for (quirk, fault) in [
        (Quirk::NoIas, Fault::IaMissing),
        (Quirk::Timers, Fault::T1AboveT2),
        (Quirk::Lifetimes, Fault::PreferredAboveValid),
        (Quirk::NoClientId, Fault::ClientId),
    ] {
        let mut fx = Fixture::started(BOTH);
        fx.poll().unwrap();
        assert_eq!(
            fx.exchange(&Server::new(quirk)),
            ResponseOutcome::Invalid(fault),
            "{quirk:?}"
        );
        assert_eq!(fx.client.phase(), Phase::Soliciting);
    }
    let mut fx = Fixture::bound(BOTH);
    fx.wait().unwrap();
    assert_eq!(
        fx.exchange(&Server::new(Quirk::OtherServer)),
        ResponseOutcome::Invalid(Fault::ServerId)
    );
    assert!(fx.promises.is_empty());
    assert!(
        matches!(
            fx.exchange(&Server::new(Quirk::None)),
            ResponseOutcome::Bound { .. }
        ),
        "a valid response is still accepted"
    );
}

#[test]
fn late_response_still_reports_its_leases() {
    let mut fx = Fixture::bound(BOTH);
    assert_eq!(
        fx.exchange(&Server::new(Quirk::None)),
        ResponseOutcome::Late
    );
    assert_eq!(fx.promises.len(), 2);
    fx.client.release(fx.now);
    let old = Server::new(Quirk::None).respond(&fx.sent).unwrap();
    fx.poll().unwrap();
    assert_eq!(fx.receive(&old), ResponseOutcome::Late);
    assert!(fx.promises.is_empty(), "a releasing client holds no leases");
    let mut unrelated = old;
    unrelated[1] ^= 1;
    assert_eq!(fx.receive(&unrelated), ResponseOutcome::Unexpected);
}

#[test]
fn no_binding_drops_leases_and_restarts() {
    let mut fx = Fixture::bound(BOTH);
    fx.wait().unwrap();
    let handled = fx.exchange(&Server::new(Quirk::NoBinding));
    assert!(
        matches!(
            handled,
            ResponseOutcome::Lost {
                leases: 2,
                request: MessageKind::Renew,
                ..
            }
        ),
        "{handled:?}"
    );
    assert!(
        fx.promises
            .iter()
            .all(|promise| promise.valid == Lifetime::ZERO)
    );
    assert_eq!(fx.promises.len(), 2);
    assert_eq!(fx.poll(), Some((MessageKind::Solicit, false)));
}

#[test]
fn retries_later_when_pool_is_exhausted() {
    let mut fx = Fixture::started(BOTH);
    fx.poll().unwrap();
    let exhausted = Server::new(Quirk::Exhausted);
    assert!(matches!(
        fx.exchange(&exhausted),
        ResponseOutcome::Refused { status: 2 }
    ));
    assert_eq!(fx.poll(), None, "no immediate retry");
    assert_eq!(fx.wait(), Some((MessageKind::Solicit, true)));
    fx.exchange(&Server::new(Quirk::None));
    fx.poll().unwrap();
    assert!(matches!(
        fx.exchange(&exhausted),
        ResponseOutcome::Refused { status: 2 }
    ));
    assert_eq!(fx.wait(), Some((MessageKind::Solicit, false)));
}
