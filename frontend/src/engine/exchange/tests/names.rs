//! The names that clients are told.

use super::lab::network;
use super::{Lab, Msg};
use leasehold_proto::v1::Names;

/// What a client with 2001:db8:1::1001 is told after it has sent this name.
fn told(names: Option<Names>, sent: &[u8]) -> Option<Vec<u8>> {
    let mut lab = Lab::with("fe-a", leasehold_proto::v1::Network { names, ..network() });
    let request = Msg::request().oro(&[39]).opt(39, &[&[0], sent].concat()).na(1, &["2001:db8:1::1001"]);
    lab.send(request).unwrap().option(39).map(|data| data[1..].to_vec())
}

#[test]
fn dn_04_a_client_is_told_its_whole_name() {
    let names = Names { domain: "lab".into(), ..Names::default() };
    let made = b"\x15host-2001-db8-1--1001\x03lab\0";
    for (sent, expected) in [
        (&b"\x02Pc"[..], &b"\x02pc\x03lab\0"[..]),
        (b"\x02pc\x03lab", b"\x02pc\x03lab\0"),
        (b"\x02pc\x03org\0", b"\x02pc\x03org\0"),
        (b"\x06a.<b>\n", b"\x02ab\x03lab\0"),
        (b"", made),
        (b"\x09cut", made),
        (b"\xc0\x0c", made),
    ] {
        assert_eq!(told(Some(names.clone()), sent).as_deref(), Some(expected), "{sent:?}");
    }
    assert_eq!(told(Some(Names { replace: true, ..names }), b"\x02pc").as_deref(), Some(&made[..]));
    assert_eq!(told(Some(Names::default()), b"\x02pc").as_deref(), Some(&b"\x02pc"[..]));
    assert_eq!(told(None, b"\x02pc"), None);
}
