//! Known packets, and seeded fuzzing of the decoder.

use data_encoding::HEXLOWER;
use hmac::{Hmac, KeyInit, Mac};
use leasehold_model::network::Network;
use leasehold_proto::v1;
use md5::{Digest, Md5};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::access::Request;
use super::accounting::record;
use super::packet::{ACCESS_ACCEPT, ACCESS_REQUEST, BadResponse, USER_PASSWORD, decode, encode};
use super::request::value_of;
use super::{Attribute, AttributeType, AttributeValue, RadiusConfig, ResponseConfig, UserName};
use crate::{Accounting, Response};

const SECRET: &[u8] = b"xyzzy5461";

fn bytes(hex: &str) -> Vec<u8> {
    HEXLOWER.decode(hex.as_bytes()).unwrap()
}

/// The request of RFC 2865 §7.1, with only its password.
fn request() -> Vec<u8> {
    let random = bytes("000f403f9473978057bd83d5cb98f4227a")
        .try_into()
        .unwrap();
    encode(
        ACCESS_REQUEST,
        random,
        &vec![(USER_PASSWORD, b"arctangent".to_vec())],
        SECRET,
    )
    .unwrap()
}

/// An authentic Access-Accept with these bytes after its Message-Authenticator, if it has one.
fn accept(body: &[u8], is_signed: bool) -> Vec<u8> {
    let tag = if is_signed {
        &[&[80, 18][..], &[0; 16]].concat()
    } else {
        &Vec::new()
    };
    let mut packet = [&request()[..20], tag, body].concat();
    let len = u16::try_from(packet.len()).unwrap();
    packet[0] = ACCESS_ACCEPT;
    packet[2..4].copy_from_slice(&len.to_be_bytes());
    if is_signed {
        let tag = Hmac::<Md5>::new_from_slice(SECRET)
            .unwrap()
            .chain_update(&packet)
            .finalize()
            .into_bytes();
        packet[22..38].copy_from_slice(&tag);
    }
    let digest = Md5::new()
        .chain_update(&packet)
        .chain_update(SECRET)
        .finalize();
    packet[4..20].copy_from_slice(&digest);
    packet
}

// Covers RFC 2865.
#[test]
fn the_example_in_the_rfc_is_encoded_and_decoded() {
    assert_eq!(
        request()[20..22],
        [80, 18],
        "Message-Authenticator comes first"
    );
    assert_eq!(
        request()[38..],
        bytes("02120dbe708d93d413ce3196e43f782a0aee")
    );
    let response =
        bytes("0200002686fe220e7624ba2a1005f6bf9b55e0b20606000000010f06000000000e06c0a80103");
    let (code, attributes) = decode(&response, &request(), SECRET, false).unwrap();
    assert_eq!(
        (code, attributes.len(), &attributes[2]),
        (ACCESS_ACCEPT, 3, &(14, vec![192, 168, 1, 3]))
    );
    assert_eq!(
        decode(&response, &request(), SECRET, true),
        Err(BadResponse::Unsigned)
    );
    assert_eq!(
        decode(&response, &request(), b"another", false),
        Err(BadResponse::NotAuthentic)
    );
}

#[test]
fn a_wrong_message_authenticator_is_refused_even_if_none_is_required() {
    let forged = accept(&[&[80, 18][..], &[7; 16]].concat(), false);
    assert_eq!(
        decode(&forged, &request(), SECRET, false),
        Err(BadResponse::NotAuthentic)
    );
}

fn network() -> Network {
    let mut network = v1::Network {
        answer_octets: 1280,
        classes: vec![Default::default()],
        ..Default::default()
    };
    network.classes[0].name = "walled-garden".into();
    Network::from_wire(&network).unwrap()
}

fn config(attributes: &[(&str, &str)]) -> RadiusConfig {
    let attribute = |(name, text): &(&str, &str)| {
        Attribute::new(name, AttributeValue::Text((*text).into())).unwrap()
    };
    RadiusConfig {
        servers: Vec::new(),
        secret_file: "".into(),
        user_name: UserName::parse("duid").unwrap(),
        attributes: attributes.iter().map(attribute).collect(),
        responses: ResponseConfig {
            select_by: ["Filter-Id", "26.9.1"]
                .map(|name| AttributeType::parse(name).unwrap())
                .into(),
            ..ResponseConfig::default()
        },
    }
}

fn response_to(code: u8, kind: u8, value: &[u8]) -> Response {
    Request::new(&config(&[]), &v1::HostQuery::default(), b"user".into()).read_response(
        &network(),
        code,
        &vec![(kind, value.to_vec())],
    )
}

#[test]
fn standard_and_configured_attributes_select_a_class() {
    for (kind, value, classes) in [
        (171, &b"walled-garden\0"[..], 1),
        (11, b"Walled_Garden", 1),
        (26, b"\0\0\0\x09\x02\x03x\x01\x14pool=walled-garden", 1),
        (26, b"\0\0\0\x08\x01\x0fwalled-garden", 0),
        (26, b"\0\0\0\x09\x01\x00walled-garden", 0),
        (11, b"100-mbit", 0),
    ] {
        let response = response_to(ACCESS_ACCEPT, kind, value);
        assert!(
            matches!(&response, Response::Host(host) if host.classes.len() == classes),
            "{value:?}: {response:?}"
        );
    }
}

#[test]
fn rejections_are_told_apart() {
    let logged_in = b"You are already logged in - access denied (2)";
    assert_eq!(
        response_to(3, 18, logged_in),
        Response::LoggedIn(b"user".into())
    );
    assert_eq!(
        response_to(3, 18, b"Suspended"),
        Response::Refused("Suspended".into())
    );
    assert_eq!(
        response_to(ACCESS_ACCEPT, 6, &[0, 0, 0, 6]),
        Response::Refused(String::new()),
        "an administrator's login"
    );
    assert!(matches!(
        response_to(ACCESS_ACCEPT, 6, &[0, 0, 0, 2]),
        Response::Host(_)
    ));
}

#[test]
fn a_request_has_one_password_and_names_its_nas() {
    let query = v1::HostQuery::default();
    for (configured, expected) in [
        (&[][..], &[1, 2, 4, 5, 32, 95][..]),
        (&[("3", "chap")], &[1, 3, 4, 5, 32, 95]),
        (&[("2", ""), ("4", ""), ("5", ""), ("32", "")], &[1, 2, 32]),
    ] {
        let attributes = Request::new(&config(configured), &query, b"user".into()).attributes;
        let mut kinds = Vec::from_iter(attributes.iter().map(|(kind, _)| *kind));
        kinds.sort_unstable();
        assert_eq!(kinds, expected);
    }
}

#[test]
fn a_session_keeps_the_attributes_with_which_it_started() {
    let config = config(&[("2", "password"), ("24", "state")]);
    for (start_number, names_nas) in [(0, false), (1, true)] {
        let accounting = Accounting {
            session: v1::AccountingSession {
                start_number,
                ..Default::default()
            },
            change: v1::ChangeKind::Released,
            is_start: false,
            unix_ms: 0,
            prefix: "2001:db8::/56".parse().unwrap(),
            client: v1::HostQuery::default(),
        };
        let attributes = record(&config, &accounting, 0);
        let has = |kind| value_of(&attributes, kind).is_some();
        assert_eq!([4, 5, 95].map(has), [names_nas; 3]);
        assert_eq!([2, 24].map(has), [false; 2]);
    }
}

/// Random attributes are signed, so that they reach the parser. `LEASEHOLD_RADIUS_CASES` sets their number.
#[test]
fn fuzzed_responses_never_panic_and_changed_ones_are_refused() {
    let cases =
        std::env::var("LEASEHOLD_RADIUS_CASES").map_or(50_000, |text| text.parse().unwrap());
    let mut rng = SmallRng::seed_from_u64(2865);
    let request = request();
    let network = network();
    let config = config(&[]);
    let query = v1::HostQuery::default();
    let access = Request::new(&config, &query, Vec::new());

    let mut malformed = 0;
    let mut invalid = 0;
    let mut with_prefixes = 0;
    for _ in 0..cases {
        let mut body = Vec::new();
        for _ in 0..rng.random_range(0..4) {
            let kind = [
                1,
                25,
                26,
                27,
                80,
                85,
                88,
                123,
                123,
                123,
                168,
                171,
                rng.random(),
            ][rng.random_range(0..13)];
            let len: u8 =
                [0, 1, 4, 10, 16, 18, 19, rng.random_range(0..=253)][rng.random_range(0..8)];
            body.extend([
                kind,
                if rng.random_ratio(1, 10) {
                    rng.random()
                } else {
                    len + 2
                },
            ]);
            body.extend((0..len).map(|at| if at < 4 { rng.random::<u8>() } else { 0 }));
        }
        let mut packet = accept(&body, rng.random_ratio(9, 10));
        match decode(&packet, &request, SECRET, true) {
            Ok((_, attributes)) => match access.read_response(&network, ACCESS_ACCEPT, &attributes)
            {
                Response::Host(host) => with_prefixes += usize::from(!host.fixed.is_empty()),
                _ => invalid += 1,
            },
            Err(_) => malformed += 1,
        }
        let at = rng.random_range(0..packet.len());
        if rng.random() {
            packet[at] ^= 1 << rng.random_range(0..8);
        } else {
            packet.truncate(at);
        }
        assert!(
            decode(&packet, &request, SECRET, false).is_err(),
            "{}",
            HEXLOWER.encode(&packet)
        );
    }

    assert!(
        [malformed, invalid, with_prefixes]
            .iter()
            .all(|count| *count > cases / 200)
    );
}
