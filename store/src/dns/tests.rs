//! Tests of key parsing and update messages. `tests/tests/integration/system/integrations` tests against real servers.

use data_encoding::HEXLOWER;
use futures::FutureExt;
use hickory_proto::op::ResponseCode::{self, NXRRSet, NoError, Refused, YXDomain, YXRRSet};
use hickory_proto::rr::rdata::TXT;
use hickory_proto::rr::{Name, RData, Record, RecordType};
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::NameRow;
use leasehold_store_core::machine::NameJob;
use std::time::Duration;

use super::keys::Keys;
use super::updates::{Guard, Server, Update, Verdict, dhcid, execute, guard};
use super::zone::Zone;

// Covers DN-06, DN-07, RFC 4701.
#[test]
fn dhcid_matches_the_example_in_the_rfc() {
    let duid = HEXLOWER.decode(b"00010006412df166010203040506").unwrap();
    assert_eq!(
        HEXLOWER.encode(&dhcid(&duid, "chi6.example.com")),
        "000201636fc0b8271c82825bb1ac5c41cf5351aa69b4febd94e8f17cdb95000da48c40"
    );
}

#[test]
fn keys_parse_as_in_bind_and_errors_hide_the_secret() {
    let key =
        "key \"Dhcp.\" {\r\n\talgorithm HMAC-SHA256; # why\r\n\tsecret \"c2Vj//8=\";\r\n};\r\n";
    let two = format!("// one\n{key}/* two */ key b{{secret \"AAAA\";algorithm hmac-sha512;}};");
    let keys = Keys::parse(&two).unwrap();
    assert_eq!(
        (keys.get("dhcp").unwrap().key(), keys.get("B.").is_some()),
        (&b"sec\xff\xff"[..], true)
    );
    for (text, line, expected) in [
        (String::new(), 1, "tsig-keygen"),
        (key.replace("SHA256", "MD5"), 1, "algorithm"),
        (key.replace("//8=", "!"), 1, "Base64"),
        (key.repeat(2), 5, "same name"),
    ] {
        let (at, why) = Keys::parse(&text).err().unwrap();
        assert!(at == line && why.contains(expected), "{text}: {at} {why}");
    }
    two.char_indices()
        .for_each(|(at, _)| drop(Keys::parse(&two[..at])));
}

/// Returns scripted responses and records the class and type of each prerequisite and change.
struct MockServer<'a>(&'a [ResponseCode], Vec<String>);

impl Server for MockServer<'_> {
    type Problem = ();

    async fn lookup(&mut self, _: &Name, _: RecordType) -> Result<Vec<RData>, ()> {
        Ok(Vec::new())
    }

    async fn send(
        &mut self,
        Update {
            prerequisites,
            changes,
        }: Update,
    ) -> Result<ResponseCode, ()> {
        let describe = |records: Vec<Record>| {
            let each = records
                .iter()
                .map(|record| format!("{} {}", record.dns_class, u16::from(record.record_type())));
            each.collect::<Vec<_>>().join(", ")
        };
        assert!(prerequisites.iter().all(|record| record.ttl == 0));
        self.1.push(format!(
            "{} => {}",
            describe(prerequisites),
            describe(changes)
        ));
        self.0.get(self.1.len() - 1).copied().ok_or(())
    }
}

fn run_job(is_reverse: bool, removing: bool, responses: &[ResponseCode]) -> (Verdict, Vec<String>) {
    let row = NameRow {
        fqdn: "pc.lab".into(),
        duid: vec![0, 3, 1],
        removing,
        ..NameRow::default()
    };
    let job = NameJob {
        address: 1,
        row,
        is_reverse,
        addresses: vec![1],
        conflict_resolution: Default::default(),
        is_unconfirmed: false,
        is_denied: false,
        network: None,
    };
    let mut server = MockServer(responses, Vec::new());
    let verdict = execute(&job, &mut server).now_or_never().unwrap().unwrap();
    assert_eq!(server.1.len(), responses.len());
    (verdict, server.1)
}

// Covers DN-08, DN-11.
#[test]
fn name_is_added_if_unused_or_owned_by_the_client() {
    let (verdict, messages) = run_job(false, false, &[YXDomain, NoError]);
    assert_eq!(verdict, Verdict::Done);
    assert_eq!(
        messages,
        ["NONE 255 => ANY 28, IN 28, ANY 49, IN 49", "IN 49 => IN 28"]
    );
    assert_eq!(
        run_job(false, false, &[YXDomain, NXRRSet, YXDomain]).0,
        Verdict::Taken
    );
    assert_eq!(
        run_job(false, false, &[YXDomain, NXRRSet, NoError]).0,
        Verdict::Done
    );
    assert!(matches!(
        run_job(false, false, &[Refused]).0,
        Verdict::Refused(_)
    ));
}

// Covers DN-09, DN-10.
#[test]
fn only_the_clients_records_are_removed() {
    let (verdict, messages) = run_job(false, true, &[NoError, YXRRSet]);
    assert_eq!(
        (verdict, messages.join("; ")),
        (
            Verdict::Done,
            "IN 49 => NONE 28; IN 49, NONE 1, NONE 28 => ANY 49".to_owned()
        )
    );
    assert_eq!(run_job(false, true, &[NXRRSet]).0, Verdict::Done);
    assert_eq!(
        run_job(true, false, &[NoError]).1,
        ["NONE 12 => ANY 12, IN 12"]
    );
    assert_eq!(
        run_job(true, true, &[NXRRSet]),
        (Verdict::Done, vec![" => NONE 12".to_owned()])
    );
}

#[test]
fn retries_reach_every_refused_update_at_a_limited_rate() {
    let mut zone = Zone::default();
    let refused = (0..20).map(|address| (1, address)).collect();
    for (secs, is_refused, expected) in [
        (0, true, 0..16),
        (1, true, 0..0),
        (5, true, 16..20),
        (10, false, 0..20),
    ] {
        let now = LocalTime::ZERO + Duration::from_secs(secs);
        let retry = || {
            zone.next_retry(&refused, now)
                .inspect(|_| zone.record_response("a", is_refused))
        };
        assert!(std::iter::from_fn(retry).eq(expected), "{secs}");
    }
}

#[test]
fn updates_return_to_the_first_server() {
    let mut zone = Zone::default();
    let servers = ["a", "b"].map(String::from);
    for (secs, expected) in [(0, "a"), (20, "b"), (40, "a")] {
        let now = LocalTime::ZERO + Duration::from_secs(secs);
        assert_eq!(zone.server(&servers, now).unwrap(), expected);
        zone.record_response("b", false);
    }
}

#[test]
fn interim_guard_matches_the_one_that_dhcpd_wrote() {
    let text = TXT::try_from("024bb7ff008fcf7c71ea30b83547bc2976".to_owned()).unwrap();
    let row = |iaid| NameRow {
        duid: vec![0, 3, 0, 1, 2, 0, 0, 0, 0, 7],
        iaid,
        ..NameRow::default()
    };
    assert_eq!(guard(&text, &row(0x0102_0304)), Some(Guard::ThisClient));
    assert_eq!(guard(&text, &row(1)), Some(Guard::OtherV6));
    assert_eq!(
        guard(&TXT::try_from("v=spf1 -all".to_owned()).unwrap(), &row(1)),
        None
    );
}
