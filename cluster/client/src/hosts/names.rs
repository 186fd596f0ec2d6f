//! Derives names for imported hosts whose name is missing or invalid.
//!
//! A derived name depends only on its row and must be stable across releases, because later imports match hosts by name.

use leasehold_common::bytes::hex;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;

const LEN_MAX: usize = 63;
/// Leaves room for a dash and a hash.
const STEM_MAX: usize = LEN_MAX - 17;

/// Returns a replacement name, or `None` if the host's name is valid.
pub(crate) fn derived(host: &v1::Host) -> Option<String> {
    if FrontendId::new(&host.name).is_ok() {
        return None;
    }
    let given = [&host.name, &host.hostname]
        .into_iter()
        .find(|name| name.contains(char::is_alphanumeric));
    Some(given.map_or_else(|| anonymous(host), |given| normalized(given)))
}

/// The name of a host whose row has neither a name nor a hostname.
pub(super) fn anonymous(host: &v1::Host) -> String {
    let iaid = host.iaid.map(|iaid| format!("-{iaid}")).unwrap_or_default();
    from_identifiers(host) + &iaid
}

/// Turns free text into a name.
pub(super) fn normalized(given: &str) -> String {
    let given = without_accents(&given.to_lowercase());
    let words = given
        .split(|c: char| !c.is_ascii_alphanumeric() && c != '.')
        .filter(|word| !word.is_empty());
    let words = words.collect::<Vec<_>>().join("-");
    let name = words.trim_matches(['.', '-']);

    // Append a hash to keep names distinct when characters are dropped.
    if name.len() > LEN_MAX || given.contains(|c: char| c.is_alphanumeric() && !c.is_ascii()) {
        let stem = if name.is_empty() { "host" } else { name };
        return format!("{stem:.STEM_MAX$}-{:016x}", hash(&given));
    }
    name.to_owned()
}

/// Distinguishes another interface of a machine whose name is already used.
pub(super) fn qualified(name: &str, client: &[u8]) -> String {
    format!("{name:.STEM_MAX$}-{:016x}", hash(&hex(client)))
}

/// The part of a name that [`qualified`] keeps.
pub(super) fn stem(name: &str) -> &str {
    let is_hash =
        |text: &str| text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    match name.rsplit_once('-') {
        Some((stem, hash)) if is_hash(hash) => stem,
        _ => &name[..name.floor_char_boundary(STEM_MAX)],
    }
}

/// Removes accents, both precomposed and combining (as on macOS).
fn without_accents(name: &str) -> String {
    const LETTERS: &str =
        "aàáâãäåāăą cçćč dď eèéêëēėęě gğ iìíîïīı lłľ nñńň oòóôõöøő rř sśšşș tťţț uùúûüūůű yýÿ zźżž";
    let base = |c: char| {
        LETTERS
            .split(' ')
            .find(|forms| forms.contains(c))?
            .chars()
            .next()
    };

    let letters = name
        .chars()
        .filter(|c| !('\u{300}'..='\u{36f}').contains(c));
    letters
        .map(|c| {
            if c.is_ascii() {
                c
            } else {
                base(c).unwrap_or(c)
            }
        })
        .collect::<String>()
        .replace('ß', "ss")
}

fn from_identifiers(host: &v1::Host) -> String {
    let machine = hex(host.link_layer.get(2..).unwrap_or(&host.duid));
    let location = [
        host.link.as_bytes(),
        &[&host.interface_id[..], &host.relay].concat(),
        &host.remote_id,
        &host.subscriber_id,
    ];

    if machine.len() <= STEM_MAX && location.iter().all(|field| field.is_empty()) {
        format!("host-{machine}")
    } else {
        format!(
            "host-{:016x}",
            hash(&format!("{machine}/{}", location.map(hex).join("/")))
        )
    }
}

/// FNV-1a, because the standard library's hash may change between Rust versions.
fn hash(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    })
}
