//! Names for imported hosts that have none, or one that the store would not take.
//!
//! A name depends on its row alone, and must be the same in every release: a later import finds the host by that name.

use leasehold_proto::v1;
use leasehold_proto::words::FrontendId;

use crate::admin::hex;

/// The longest name.
const LEN_MAX: usize = 63;
/// The room left in a name beside a dash and a hash.
const STEM_MAX: usize = LEN_MAX - 17;

/// Another name for a host, if it needs one.
pub(super) fn derived(host: &v1::Host) -> Option<String> {
    if FrontendId::new(&host.name).is_ok() {
        return None;
    }
    let given = [&host.name, &host.hostname].into_iter().find(|name| name.contains(char::is_alphanumeric));
    let Some(given) = given.map(|name| without_accents(&name.to_lowercase())) else {
        return Some(of_key(host));
    };
    let words = given.split(|c: char| !c.is_ascii_alphanumeric() && c != '.').filter(|word| !word.is_empty());
    let words = words.collect::<Vec<_>>().join("-");
    let name = words.trim_matches(['.', '-']);
    // Names that lose letters must still differ.
    if name.len() > LEN_MAX || given.contains(|c: char| c.is_alphanumeric() && !c.is_ascii()) {
        let stem = if name.is_empty() { "host" } else { name };
        return Some(format!("{stem:.STEM_MAX$}-{:016x}", hash(&given)));
    }
    Some(name.to_owned())
}

/// Removes accents, whether they are part of their letter or follow it, as on a Mac.
fn without_accents(name: &str) -> String {
    const LETTERS: &str =
        "aàáâãäåāăą cçćč dď eèéêëēėęě gğ iìíîïīı lłľ nñńň oòóôõöøő rř sśšşș tťţț uùúûüūůű yýÿ zźżž";
    let base = |c: char| LETTERS.split(' ').find(|forms| forms.contains(c))?.chars().next();
    let letters = name.chars().filter(|c| !('\u{300}'..='\u{36f}').contains(c));
    letters
        .map(|c| if c.is_ascii() { c } else { base(c).unwrap_or(c) })
        .collect::<String>()
        .replace('ß', "ss")
}

fn of_key(host: &v1::Host) -> String {
    let machine = hex(host.link_layer.get(2..).unwrap_or(&host.duid));
    let place = [host.link.as_bytes(), &host.interface_id, &host.remote_id, &host.subscriber_id];
    if machine.len() <= STEM_MAX && place.iter().all(|field| field.is_empty()) {
        format!("host-{machine}")
    } else {
        format!("host-{:016x}", hash(&format!("{machine}/{}", place.map(hex).join("/"))))
    }
}

/// FNV-1a. The hash of the standard library may change with the compiler.
fn hash(text: &str) -> u64 {
    text.bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash, octet| (hash ^ u64::from(octet)).wrapping_mul(0x100_0000_01b3))
}
