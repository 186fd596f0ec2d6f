//! The UPDATE exchanges that add and remove a name (RFC 4703, RFC 4701, RFC 2136 §2.4 and §2.5).

use data_encoding::HEXLOWER;
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::rdata::{AAAA, NULL, PTR, TXT};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use leasehold_model::network::names::{TTL_SECS, reverse_name};
use leasehold_model::options::encode_name;
use leasehold_proto::v1::{ConflictResolution, NameClaim, NameRow};
use leasehold_store_core::machine::NameJob;
use md5::Md5;
use sha2::{Digest, Sha256};

pub(super) const DHCID: RecordType = RecordType::Unknown(49);
/// DHCID prefix: the identifier is a DUID and the digest is SHA-256.
const DHCID_HEAD: [u8; 3] = [0, 2, 1];

/// One UPDATE message.
#[derive(Debug, Clone)]
pub(super) struct Update {
    pub(super) prerequisites: Vec<Record>,
    pub(super) changes: Vec<Record>,
}

/// The outcome of a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    Done,
    Taken,
    Refused(String),
}

/// Sends updates to the servers of one zone.
pub(super) trait Server {
    /// Why there is no valid response.
    type Problem;

    async fn send(&mut self, update: Update) -> Result<ResponseCode, Self::Problem>;

    /// The records of a name. They are not authenticated, so an update that relies on them must require them.
    async fn lookup(&mut self, name: &Name, kind: RecordType) -> Result<Vec<RData>, Self::Problem>;
}

/// The data of the DHCID record, which identifies a name's owner (DN-06).
pub(super) fn dhcid(duid: &[u8], fqdn: &str) -> Vec<u8> {
    let digest = Sha256::new()
        .chain_update(duid)
        .chain_update(encode_name(fqdn).unwrap_or_default())
        .finalize();
    [&DHCID_HEAD[..], &digest[..]].concat()
}

pub(super) fn owner(duid: &[u8], fqdn: &str) -> RData {
    RData::Unknown {
        code: DHCID,
        rdata: NULL::with(dhcid(duid, fqdn)),
    }
}

/// Whether a DHCID identifies its owner by a DUID. No DHCPv6 server writes another type (RFC 4701 §3.3).
pub(super) fn is_from_duid(dhcid: &RData) -> bool {
    matches!(dhcid, RData::Unknown { rdata, .. } if rdata.anything.starts_with(&DHCID_HEAD[..2]))
}

/// The owner that a TXT record identifies, if ISC dhcpd added it with `ddns-update-style interim`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Guard {
    ThisClient,
    OtherV6,
    V4,
}

pub(super) fn guard(text: &TXT, row: &NameRow) -> Option<Guard> {
    let bytes = HEXLOWER.decode(text.to_string().as_bytes()).ok()?;
    let (kind, digest) = bytes
        .split_first()
        .filter(|(_, digest)| digest.len() == 16)?;
    // dhcpd hashes the IAID in the byte order of its machine.
    let matches = |iaid| {
        Md5::new()
            .chain_update(iaid)
            .chain_update(&row.duid)
            .finalize()[..]
            == *digest
    };
    match kind {
        0x02 if matches(row.iaid.to_le_bytes()) || matches(row.iaid.to_be_bytes()) => {
            Some(Guard::ThisClient)
        }
        0x02 => Some(Guard::OtherV6),
        0x00 | 0x31 => Some(Guard::V4),
        _ => None,
    }
}

pub(super) fn fqdn(name: &Name) -> String {
    name.to_lowercase()
        .to_ascii()
        .trim_end_matches('.')
        .to_owned()
}

/// A record without data, whose meaning depends on its class.
fn bare(name: &Name, class: DNSClass, kind: RecordType) -> Record {
    let mut record = Record::update0(name.clone(), 0, kind);
    record.dns_class = class;
    record
}

/// With class IN, a prerequisite that the name has exactly this record. With class NONE, a change that deletes it.
fn exact(name: &Name, class: DNSClass, data: RData) -> Record {
    let mut record = Record::from_rdata(name.clone(), 0, data);
    record.dns_class = class;
    record
}

fn refused(code: ResponseCode) -> Verdict {
    Verdict::Refused(code.to_string())
}

pub(super) async fn execute<S: Server>(
    job: &NameJob,
    server: &mut S,
) -> Result<Verdict, S::Problem> {
    let (fqdn, removing) = job.subject();
    let [Ok(name), Ok(reverse)] =
        [fqdn, &reverse_name(job.address, 32)].map(|name| Name::from_ascii(format!("{name}.")))
    else {
        // Nothing was ever added under such a name.
        return Ok(if removing {
            Verdict::Done
        } else {
            Verdict::Refused("invalid domain name".to_owned())
        });
    };

    let owner = owner(&job.row.duid, &job.row.fqdn);
    match (job.is_reverse, removing) {
        (_, false) if job.is_denied => Ok(Verdict::Taken),
        (false, true) if job.is_denied => Ok(Verdict::Done),
        (false, false) => add_addresses(job, &name, owner, server).await,
        (false, true) => remove_address(job, &name, owner, server).await,
        (true, false) => add_pointer(job, &reverse, name, server).await,
        (true, true) => remove_pointer(&reverse, name, server).await,
    }
}

/// Points the reverse name at `name`. Replaces a PTR record only if it may be from an earlier lease, and never for an
/// unconfirmed job.
async fn add_pointer<S: Server>(
    job: &NameJob,
    reverse: &Name,
    name: Name,
    server: &mut S,
) -> Result<Verdict, S::Problem> {
    let pointer = RData::PTR(PTR(name));
    let changes = vec![
        bare(reverse, DNSClass::ANY, RecordType::PTR),
        Record::from_rdata(reverse.clone(), job.row.ttl_secs, pointer.clone()),
    ];
    let update = |prerequisites| Update {
        prerequisites,
        changes: changes.clone(),
    };

    let if_unused = update(vec![bare(reverse, DNSClass::NONE, RecordType::PTR)]);
    if job.is_unconfirmed {
        let if_same = update(vec![exact(reverse, DNSClass::IN, pointer)]);
        return try_in_order(vec![if_same, if_unused], server).await;
    }
    if matches!(
        job.conflict_resolution,
        ConflictResolution::NoCheckWithDhcid | ConflictResolution::NoCheckWithoutDhcid
    ) {
        return try_in_order(vec![update(Vec::new())], server).await;
    }

    // Kea marks its PTR records with a DHCID.
    let if_marked = update(vec![bare(reverse, DNSClass::ANY, DHCID)]);
    let verdict = try_in_order(vec![if_unused, if_marked], server).await?;
    if verdict != Verdict::Taken {
        return Ok(verdict);
    }

    let mut unchanged = Vec::new();
    for data in server.lookup(reverse, RecordType::PTR).await? {
        if !matches!(&data, RData::PTR(PTR(target)) if job.is_client_name(&fqdn(target))) {
            return Ok(Verdict::Taken);
        }
        unchanged.push(exact(reverse, DNSClass::IN, data));
    }

    // The server may refuse queries. The record is this lease's own if the update is a repetition.
    if unchanged.is_empty() {
        unchanged.push(exact(reverse, DNSClass::IN, pointer));
    }
    try_in_order(vec![update(unchanged)], server).await
}

/// Removes the PTR record that points to `name`.
pub(super) async fn remove_pointer<S: Server>(
    reverse: &Name,
    name: Name,
    server: &mut S,
) -> Result<Verdict, S::Problem> {
    let update = Update {
        prerequisites: Vec::new(),
        changes: vec![exact(reverse, DNSClass::NONE, RData::PTR(PTR(name)))],
    };
    Ok(removed(server.send(update).await?))
}

/// Whether the job may take a name from another DHCP client.
fn may_displace(job: &NameJob) -> bool {
    job.conflict_resolution != ConflictResolution::Unspecified || job.row.claim() == NameClaim::Host
}

/// DN-08: replaces the addresses of a name, if it is unused or the conflict resolution mode allows it.
async fn add_addresses<S: Server>(
    job: &NameJob,
    name: &Name,
    owner: RData,
    server: &mut S,
) -> Result<Verdict, S::Problem> {
    let record = |data| Record::from_rdata(name.clone(), job.row.ttl_secs, data);
    let any = |kind| bare(name, DNSClass::ANY, kind);
    let none = |kind| bare(name, DNSClass::NONE, kind);
    let addresses = || {
        job.addresses
            .iter()
            .map(|address| RData::AAAA(AAAA((*address).into())))
    };
    let update = |prerequisites, guards: &[Record]| {
        let changes = [any(RecordType::AAAA)]
            .into_iter()
            .chain(addresses().map(record))
            .chain(guards.iter().cloned());
        Update {
            prerequisites,
            changes: changes.collect(),
        }
    };

    let mut new_owner = vec![any(DHCID), record(owner.clone())];
    let if_unused = update(vec![none(RecordType::ANY)], &new_owner);
    let is_ours = exact(name, DNSClass::IN, owner);

    // An unconfirmed job replaces no address. It succeeds only if its addresses are already there,
    // the name is unused, or the name is this client's and has no address.
    if job.is_unconfirmed {
        let present = addresses()
            .map(|address| exact(name, DNSClass::IN, address))
            .collect();
        let has_dhcid = job.conflict_resolution != ConflictResolution::NoCheckWithoutDhcid;
        let attempts = vec![
            Update {
                prerequisites: present,
                changes: Vec::new(),
            },
            if has_dhcid {
                if_unused
            } else {
                update(vec![none(RecordType::ANY)], &[])
            },
            update(vec![is_ours, none(RecordType::AAAA)], &[]),
        ];
        return try_in_order(attempts, server).await;
    }

    let attempts = match job.conflict_resolution {
        // Servers silently ignore an address that is added to an alias.
        ConflictResolution::NoCheckWithDhcid => {
            let always = update(vec![none(RecordType::CNAME)], &new_owner);
            return try_in_order(vec![always], server).await;
        }
        ConflictResolution::NoCheckWithoutDhcid => {
            return try_in_order(vec![update(vec![none(RecordType::CNAME)], &[])], server).await;
        }
        ConflictResolution::CheckExistsWithDhcid => vec![update(vec![any(DHCID)], &new_owner)],
        ConflictResolution::Unspecified if may_displace(job) => vec![
            update(vec![any(DHCID), none(RecordType::A)], &new_owner),
            // The DHCPv4 server needs its DHCID to maintain the A record.
            update(vec![any(DHCID)], &[]),
        ],
        ConflictResolution::Unspecified => Vec::new(),
    };

    let mut verdict = try_in_order(vec![if_unused.clone()], server).await?;
    if verdict == Verdict::Taken {
        let if_ours = update_own_name(job, name, is_ours, server).await?;
        verdict = try_in_order([vec![if_ours], attempts].concat(), server).await?;
    }
    if verdict != Verdict::Taken {
        return Ok(verdict);
    }

    // The name may have been added by ISC dhcpd, which marks its owner with a TXT record instead of
    // a DHCID.
    let mut unchanged = vec![none(DHCID)];
    let mut is_available = false;
    for data in server.lookup(name, RecordType::TXT).await? {
        let RData::TXT(text) = data else { continue };
        let guard =
            guard(&text, &job.row).filter(|guard| *guard == Guard::ThisClient || may_displace(job));
        is_available |= guard.is_some();
        if guard.is_some_and(|guard| guard != Guard::V4) {
            new_owner.push(exact(name, DNSClass::NONE, RData::TXT(text.clone())));
        }
        unchanged.push(exact(name, DNSClass::IN, RData::TXT(text)));
    }

    let mut attempts = Vec::new();
    if is_available {
        attempts.push(update(unchanged, &new_owner));
    }
    // The name may have been removed since the first attempt (RFC 4703 §5.3.2).
    attempts.push(if_unused);
    try_in_order(attempts, server).await
}

/// The update for a name that is already the client's. It keeps the addresses that an operator has added.
async fn update_own_name<S: Server>(
    job: &NameJob,
    name: &Name,
    is_ours: Record,
    server: &mut S,
) -> Result<Update, S::Problem> {
    let mut changes = Vec::new();
    for data in server.lookup(name, RecordType::AAAA).await? {
        if matches!(&data, RData::AAAA(address) if job.is_former_address(address.0.to_bits())) {
            changes.push(exact(name, DNSClass::NONE, data));
        }
    }

    for address in &job.addresses {
        let data = RData::AAAA(AAAA((*address).into()));
        changes.push(Record::from_rdata(name.clone(), job.row.ttl_secs, data));
    }
    Ok(Update {
        prerequisites: vec![is_ours],
        changes,
    })
}

/// Sends updates until the prerequisites of one are met.
async fn try_in_order<S: Server>(
    updates: Vec<Update>,
    server: &mut S,
) -> Result<Verdict, S::Problem> {
    for update in updates {
        match server.send(update).await? {
            ResponseCode::NoError => return Ok(Verdict::Done),
            ResponseCode::YXDomain
            | ResponseCode::NXDomain
            | ResponseCode::YXRRSet
            | ResponseCode::NXRRSet => {}
            code => return Ok(refused(code)),
        }
    }
    Ok(Verdict::Taken)
}

/// DN-09: removes the address, and then frees the name unless it has other records.
async fn remove_address<S: Server>(
    job: &NameJob,
    name: &Name,
    owner: RData,
    server: &mut S,
) -> Result<Verdict, S::Problem> {
    let prerequisites = match job.conflict_resolution {
        ConflictResolution::NoCheckWithoutDhcid => {
            let update = address_removal(name, job.address, Vec::new());
            return Ok(removed(server.send(update).await?));
        }
        ConflictResolution::NoCheckWithDhcid => Vec::new(),
        _ if may_displace(job) => vec![bare(name, DNSClass::ANY, DHCID)],
        _ => vec![exact(name, DNSClass::IN, owner.clone())],
    };
    remove_records(name, job.address, prerequisites, owner, server).await
}

/// Removes an address that has no lease, and then frees the name unless it has other records.
pub(super) async fn remove_stray<S: Server>(
    name: &Name,
    address: u128,
    owner: RData,
    server: &mut S,
) -> Result<Verdict, S::Problem> {
    let prerequisites = vec![exact(name, DNSClass::IN, owner.clone())];
    remove_records(name, address, prerequisites, owner, server).await
}

fn address_removal(name: &Name, address: u128, prerequisites: Vec<Record>) -> Update {
    let data = RData::AAAA(AAAA(address.into()));
    Update {
        prerequisites,
        changes: vec![exact(name, DNSClass::NONE, data)],
    }
}

/// Removes an address, and the DHCID if it was the last one. Unlike in RFC 4703 §5.5, an operator's records stay.
async fn remove_records<S: Server>(
    name: &Name,
    address: u128,
    prerequisites: Vec<Record>,
    owner: RData,
    server: &mut S,
) -> Result<Verdict, S::Problem> {
    let is_checked = !prerequisites.is_empty();
    let none = |kind| bare(name, DNSClass::NONE, kind);
    let has_no_address = [none(RecordType::A), none(RecordType::AAAA)];
    let mut steps = vec![
        address_removal(name, address, prerequisites.clone()),
        Update {
            prerequisites: [&prerequisites[..], &has_no_address].concat(),
            changes: vec![bare(name, DNSClass::ANY, DHCID)],
        },
    ];

    // Without its DHCID, the client could not return to a name that still has other records. No prerequisite can
    // test for those while the DHCID exists.
    if is_checked {
        let is_in_use = bare(name, DNSClass::ANY, RecordType::ANY);
        steps.push(Update {
            prerequisites: [&[is_in_use, none(DHCID)][..], &has_no_address].concat(),
            changes: vec![Record::from_rdata(name.clone(), TTL_SECS.0, owner)],
        });
    }

    for step in steps {
        let code = server.send(step).await?;
        if code != ResponseCode::NoError {
            return Ok(removed(code));
        }
    }
    Ok(Verdict::Done)
}

/// If a prerequisite of a removal fails, there is nothing of this lease to remove.
fn removed(code: ResponseCode) -> Verdict {
    match code {
        ResponseCode::NoError
        | ResponseCode::NXRRSet
        | ResponseCode::YXRRSet
        | ResponseCode::NXDomain => Verdict::Done,
        code => refused(code),
    }
}
