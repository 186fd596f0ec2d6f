//! The UPDATE exchanges that add and remove a name (RFC 4703, RFC 4701, RFC 2136 §2.4 and §2.5).

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::rdata::{AAAA, NULL, PTR};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use leasehold_proto::network::names::reverse_name;
use leasehold_proto::options::encode_name;
use leasehold_store_core::machine::NameJob;
use sha2::{Digest, Sha256};

const DHCID: RecordType = RecordType::Unknown(49);
/// DHCID prefix: the identifier is a DUID and the digest is SHA-256.
const DHCID_HEAD: [u8; 3] = [0, 2, 1];
/// Maximum number of attempts if the name keeps disappearing between the two updates.
const ROUNDS_MAX: usize = 3;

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
}

/// The data of the DHCID record, which identifies a name's owner (DN-06).
pub(super) fn dhcid(duid: &[u8], fqdn: &str) -> Vec<u8> {
    let digest =
        Sha256::new().chain_update(duid).chain_update(encode_name(fqdn).unwrap_or_default()).finalize();
    [&DHCID_HEAD[..], &digest[..]].concat()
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
    Verdict::Refused(format!("the server returned {code}"))
}

pub(super) async fn execute<S: Server>(job: &NameJob, server: &mut S) -> Result<Verdict, S::Problem> {
    let (fqdn, removing) = job.subject();
    let [Ok(name), Ok(reverse)] =
        [fqdn, &reverse_name(job.address, 32)].map(|name| Name::from_ascii(format!("{name}.")))
    else {
        // Nothing was ever added under such a name.
        return Ok(if removing { Verdict::Done } else { Verdict::Refused("invalid domain name".to_owned()) });
    };
    let owner = RData::Unknown { code: DHCID, rdata: NULL::with(dhcid(&job.row.duid, &job.row.fqdn)) };
    match (job.is_reverse, removing) {
        (false, false) => add_addresses(job, &name, owner, server).await,
        (false, true) => remove_address(job.address, &name, owner, server).await,
        (true, false) => {
            let changes = vec![
                bare(&reverse, DNSClass::ANY, RecordType::PTR),
                Record::from_rdata(reverse.clone(), job.row.ttl_secs, RData::PTR(PTR(name))),
            ];
            Ok(match server.send(Update { prerequisites: Vec::new(), changes }).await? {
                ResponseCode::NoError => Verdict::Done,
                code => refused(code),
            })
        }
        (true, true) => {
            let prerequisites = vec![exact(&reverse, DNSClass::IN, RData::PTR(PTR(name)))];
            let changes = vec![bare(&reverse, DNSClass::ANY, RecordType::PTR)];
            Ok(removed(server.send(Update { prerequisites, changes }).await?))
        }
    }
}

/// DN-08: claims a name that is unused or has the client's DHCID.
async fn add_addresses<S: Server>(
    job: &NameJob,
    name: &Name,
    owner: RData,
    server: &mut S,
) -> Result<Verdict, S::Problem> {
    let record = |data| Record::from_rdata(name.clone(), job.row.ttl_secs, data);
    let addresses = || job.addresses.iter().map(|address| record(RData::AAAA(AAAA((*address).into()))));
    for _ in 0..ROUNDS_MAX {
        let prerequisites = vec![bare(name, DNSClass::NONE, RecordType::ANY)];
        let changes = addresses().chain([record(owner.clone())]).collect();
        match server.send(Update { prerequisites, changes }).await? {
            ResponseCode::NoError => return Ok(Verdict::Done),
            ResponseCode::YXDomain => {}
            code => return Ok(refused(code)),
        }
        let prerequisites =
            vec![bare(name, DNSClass::ANY, RecordType::ANY), exact(name, DNSClass::IN, owner.clone())];
        let changes = [bare(name, DNSClass::ANY, RecordType::AAAA)].into_iter().chain(addresses()).collect();
        match server.send(Update { prerequisites, changes }).await? {
            ResponseCode::NoError => return Ok(Verdict::Done),
            ResponseCode::NXRRSet => return Ok(Verdict::Taken),
            ResponseCode::NXDomain => {}
            code => return Ok(refused(code)),
        }
    }
    Ok(Verdict::Taken)
}

/// DN-09: removes the address, and then the whole name unless it has other addresses.
async fn remove_address<S: Server>(
    address: u128,
    name: &Name,
    owner: RData,
    server: &mut S,
) -> Result<Verdict, S::Problem> {
    let is_ours = exact(name, DNSClass::IN, owner);
    let changes = vec![exact(name, DNSClass::NONE, RData::AAAA(AAAA(address.into())))];
    let code = server.send(Update { prerequisites: vec![is_ours.clone()], changes }).await?;
    if code != ResponseCode::NoError {
        return Ok(removed(code));
    }
    let prerequisites = vec![
        is_ours,
        bare(name, DNSClass::NONE, RecordType::A),
        bare(name, DNSClass::NONE, RecordType::AAAA),
    ];
    let changes = vec![bare(name, DNSClass::ANY, RecordType::ANY)];
    Ok(removed(server.send(Update { prerequisites, changes }).await?))
}

/// If a prerequisite of a removal fails, there is nothing of this lease to remove.
fn removed(code: ResponseCode) -> Verdict {
    match code {
        ResponseCode::NoError | ResponseCode::NXRRSet | ResponseCode::YXRRSet | ResponseCode::NXDomain => {
            Verdict::Done
        }
        code => refused(code),
    }
}
