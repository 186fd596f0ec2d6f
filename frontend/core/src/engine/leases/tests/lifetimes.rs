//! Per-class lifetimes under R3.

use super::*;

/// An address pool with default lifetimes of one and two hours. Classes may set 10 minutes to a day.
fn ready() -> Fixture {
    let mut fx = Fixture::ready();
    let network = network_with(|wire| {
        wire.version = 2;
        let pool = &mut wire.pools[0];
        pool.preferred_lifetime_secs = 3600;
        pool.valid_lifetime_secs = 7200;
        pool.lifetimes = Some(v1::Lifetimes {
            preferred_min_secs: 600,
            preferred_max_secs: DAY_SECS,
            valid_min_secs: 600,
            valid_max_secs: DAY_SECS,
            ..v1::Lifetimes::default()
        });
    });
    fx.entry(vec![StoreEvent::Network(network)]);
    fx
}

fn class_lifetimes(preferred: u32, valid: u32) -> LifetimeHint {
    let secs = |secs| Some(Lifetime::from_wire(secs));
    LifetimeHint {
        preferred: secs(preferred),
        valid: secs(valid),
        ..LifetimeHint::default()
    }
}

fn create(fx: &mut Fixture, client: u8, lifetimes: LifetimeHint) -> LeaseTerms {
    let key = binding(client, IaKind::Na);
    let wanted = LeaseRequest {
        lifetimes,
        ..LeaseRequest::of(&[POOL])
    };
    let offered = fx
        .leases
        .offer(
            fx.now(),
            IaRef::of(&key),
            &wanted,
            &mut ReplyEffects::default(),
        )
        .unwrap();
    let terms = fx
        .leases
        .create(
            fx.now(),
            IaRef::of(&key),
            &wanted,
            &mut ReplyEffects::default(),
        )
        .unwrap();
    assert_eq!(offered, terms, "SV-303");
    terms
}

fn extend(fx: &mut Fixture, client: u8, prefix: Prefix, lifetimes: LifetimeHint) -> (u32, u32) {
    let key = binding(client, IaKind::Na);
    let offered = fx
        .leases
        .offer_extension(fx.now(), IaRef::of(&key), prefix, lifetimes)
        .unwrap();
    let terms = fx
        .leases
        .extend(
            fx.now(),
            IaRef::of(&key),
            prefix,
            lifetimes,
            None,
            &mut ReplyEffects::default(),
        )
        .unwrap();
    assert_eq!(offered, terms, "SV-303");
    (terms.preferred.to_wire(), terms.valid.to_wire())
}

#[test]
fn class_lifetimes_apply_within_pool_bounds() {
    let mut fx = ready();
    let first = create(&mut fx, 1, class_lifetimes(900, 1800));
    assert_eq!(
        (first.preferred.to_wire(), first.valid.to_wire()),
        (900, 1800)
    );
    let terms = create(&mut fx, 2, class_lifetimes(1, 1));
    assert_eq!(
        (terms.preferred.to_wire(), terms.valid.to_wire()),
        (600, 600)
    );
    fx.settle();
    // The client has left the class. It gets MCLT past what was acknowledged, and then the pool's defaults.
    assert!(extend(&mut fx, 1, first.prefix, LifetimeHint::default()).1 < 7200);
    fx.settle();
    assert_eq!(
        extend(&mut fx, 1, first.prefix, LifetimeHint::default()),
        (3600, 7200)
    );
}

// Covers FO-402, R3.
#[test]
fn class_lifetimes_are_bounded_by_mclt_until_acknowledged() {
    let mut fx = ready();
    let terms = create(&mut fx, 1, class_lifetimes(u32::MAX, u32::MAX));
    assert_eq!(
        (terms.preferred.to_wire(), terms.valid.to_wire()),
        (3600, 3600),
        "MCLT first"
    );
    assert_eq!(
        extend(
            &mut fx,
            1,
            terms.prefix,
            class_lifetimes(DAY_SECS, DAY_SECS)
        ),
        (3600, 3600)
    );
    fx.settle();
    assert_eq!(
        extend(
            &mut fx,
            1,
            terms.prefix,
            class_lifetimes(u32::MAX, u32::MAX)
        ),
        (DAY_SECS, DAY_SECS)
    );
    // The acknowledgement covers the class's lifetime (FO-405).
    let acked = fx.known(1, terms.prefix).acked_until;
    assert!(acked >= fx.cluster().after_lifetime(Lifetime::from_wire(DAY_SECS)));
}

#[test]
fn shorter_lifetime_does_not_shorten_earlier_promise() {
    let mut fx = ready();
    let terms = create(&mut fx, 1, LifetimeHint::default());
    let before = fx.known(1, terms.prefix).valid_until;
    assert_eq!(
        extend(&mut fx, 1, terms.prefix, class_lifetimes(600, 600)),
        (600, 600)
    );
    assert_eq!(
        fx.known(1, terms.prefix).valid_until,
        before,
        "the client may still rely on the first Reply"
    );
}
