//! Conversions of the session's messages to and from the generated Protobuf types.

mod event;
mod from_store;
mod inquiry;
mod stream;
mod to_store;

pub use stream::{StreamDecoder, StreamEncoder};

#[cfg(test)]
mod tests {
    use crate::session::{BatchOutcome, FromStore, Inquiry, PROTOCOL_VERSION, ToStore};
    use leasehold_proto::convert::ConvertError;
    use leasehold_proto::lease::{LeaseExtra, LeaseUpdate, RelayData};
    use leasehold_proto::types::{BindingKey, Duid, Epoch, LinkId, PoolId};
    use leasehold_proto::v1::{self, frontend_message, store_message};
    use prost::Message;

    fn hello(protocol_version: u32) -> v1::FrontendMessage {
        let hello = v1::Hello {
            protocol_version,
            frontend: "fe-a".into(),
            ..Default::default()
        };
        v1::FrontendMessage {
            body: Some(frontend_message::Body::Hello(hello)),
        }
    }

    /// A newer peer's extra fields are ignored, but unknown values are refused rather than misinterpreted.
    // Covers FO-110.
    #[test]
    fn unknown_fields_are_skipped_and_unknown_kinds_and_versions_refused() {
        let mut bytes = hello(PROTOCOL_VERSION).encode_to_vec();
        // Field 1000, a varint.
        bytes.extend([0xc0, 0x3e, 0x07]);
        let decoded = v1::FrontendMessage::decode(&bytes[..]).unwrap();
        assert!(matches!(ToStore::try_from(&decoded), Ok(ToStore::Hello(_))));
        // A message type from a newer release.
        let unknown = v1::FrontendMessage::decode(&[0xc2, 0x3e, 0x00][..]).unwrap();
        assert!(matches!(
            ToStore::try_from(&unknown),
            Err(ConvertError::Missing(_))
        ));
        let newer = ToStore::try_from(&hello(PROTOCOL_VERSION + 1)).unwrap_err();
        assert_eq!(
            newer,
            ConvertError::Unknown("protocol_version", i64::from(PROTOCOL_VERSION + 1))
        );
        // An unknown update kind must not be read as a promise.
        let update = v1::LeaseUpdate {
            kind: 99,
            ..Default::default()
        };
        assert!(LeaseUpdate::try_from(&update).is_err());
    }

    // Covers FO-110.
    #[test]
    fn an_outcome_from_a_store_before_the_previous_release_is_refused() {
        let old = BatchOutcome::try_from(&v1::BatchOutcome::default());
        assert_eq!(old, Err(ConvertError::OldStore));
    }

    // Covers R11.
    #[test]
    fn a_session_is_not_resumed_without_its_summary() {
        let mut message = hello(PROTOCOL_VERSION);
        if let Some(frontend_message::Body::Hello(hello)) = &mut message.body {
            hello.resume_epoch = 1;
        }
        assert_eq!(
            ToStore::try_from(&message),
            Err(ConvertError::Missing("previous"))
        );
    }

    #[test]
    fn inquiries_travel_in_lookup_messages() {
        let binding = BindingKey {
            link: LinkId(3),
            duid: Duid::new(&[0, 3, 0, 1, 9]).unwrap(),
            kind: leasehold_proto::types::IaKind::Pd,
            iaid: leasehold_proto::types::Iaid(7),
        };
        let prefix = "2001:db8:8000::/56".parse().unwrap();
        let inquiry = Inquiry {
            binding,
            prefix,
            pool: PoolId(2),
            may_assign: true,
            is_returning: true,
            extra: Some(LeaseExtra::new(Some(RelayData::NONE), false, None)),
            requester: Epoch(9),
        };
        for message in [
            ToStore::Inquire(inquiry.clone()),
            ToStore::Denied(inquiry.clone()),
        ] {
            let raw = v1::FrontendMessage::from(&message);
            assert_eq!(ToStore::try_from(&raw), Ok(message));
            let Some(frontend_message::Body::Lookup(l)) = raw.body else {
                panic!("expected a lookup")
            };
            assert_eq!((l.link, &l.duid[..]), (3, &[0, 3, 0, 1, 9][..]));
        }
        for message in [
            FromStore::Inquire(inquiry.clone()),
            FromStore::Denied(inquiry),
        ] {
            let raw = v1::StoreMessage::from(&message);
            assert_eq!(FromStore::try_from(&raw), Ok(message));
            let Some(store_message::Body::Lookup(l)) = raw.body else {
                panic!("expected a lookup response")
            };
            assert_eq!((l.link, l.leases.len()), (3, 0));
        }
    }
}
