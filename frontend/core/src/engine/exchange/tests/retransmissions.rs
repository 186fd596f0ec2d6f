//! Retransmissions, as clients send them under overload, result in one lease regardless of their number and timing.

use super::{Fixture, Msg};
use leasehold_proto::types::Prefix;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

proptest! {
    // Covers SEC-01.
    #[test]
    fn retransmissions_of_one_exchange_do_not_allocate_twice(
        // (client, Request instead of Solicit, commit afterwards)
        steps in prop::collection::vec((0u8..6, any::<bool>(), any::<bool>()), 1..60),
    ) {
        let mut fx = Fixture::new();
        let mut assigned: BTreeMap<u8, BTreeSet<Prefix>> = BTreeMap::new();
        for (client, is_request, commits) in steps {
            let duid = [0, 3, 0, 1, 2, 0, 0, 0, 0, client];
            let message = if is_request { Msg::bare(3).server(super::fixture::SERVER_DUID) } else { Msg::bare(1) };
            // A retransmission keeps its transaction ID and differs only in Elapsed Time.
            let message = message.client(&duid).xid([client, 0, u8::from(is_request)]).elapsed_ms(1_000).na(1, &[]);
            if let Some(answer) = fx.send(message)
                && is_request
            {
                assigned.entry(client).or_default().insert(answer.na().one());
            }
            if commits {
                fx.commit();
            }
        }
        for (client, leases) in &assigned {
            prop_assert_eq!(leases.len(), 1, "client {} was assigned {:?}", client, leases);
        }
        let all: BTreeSet<_> = assigned.values().flatten().collect();
        prop_assert_eq!(all.len(), assigned.len(), "each has its own");
        let known = fx.engine.status(fx.now).leases.known_leases;
        prop_assert_eq!(known, assigned.len() as u64, "no other lease is recorded");
    }
}
