//! A TCP connection to a DNS server that signs and sends updates and verifies the responses (DN-13).

use std::io;
use std::net::Ipv6Addr;
use std::time::Duration;

use hickory_proto::op::Header;
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::tsig::TsigError;
use hickory_proto::rr::{Name, RData, RecordType, TSigner};
use hickory_proto::serialize::binary::{BinDecodable as _, BinDecoder, DecodeError};
use leasehold_proto::time::LocalTime;
use leasehold_store_core::machine::NameJob;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use super::updates::{Server, Update, Verdict, execute};
use crate::clock;

/// Timeout for connecting and for each response.
const TIMEOUT: Duration = Duration::from_secs(5);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(600);

/// Why a zone's updates must be retried later.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Problem {
    /// An error that would affect any update to the zone.
    Zone(String),
    /// This node may have been deposed. Another leader's updates must not be undone.
    NotLeading,
}

pub(super) struct Connection {
    pub(super) zone: String,
    pub(super) server: String,
    pub(super) signer: Option<TSigner>,
    /// Opened on demand and reused across jobs.
    pub(super) stream: Option<TcpStream>,
    /// When this node's confirmed leadership expires.
    pub(super) leader_until: watch::Receiver<LocalTime>,
}

async fn with_timeout<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let timed_out = |_| {
        io::Error::new(
            io::ErrorKind::TimedOut,
            format!("no response within {} s", TIMEOUT.as_secs()),
        )
    };
    timeout(TIMEOUT, work).await.map_err(timed_out)?
}

async fn connect(server: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(server).await?;
    // Otherwise the kernel keeps sending an abandoned update, which may undo a later one.
    stream.set_zero_linger()?;
    Ok(stream)
}

async fn exchange(stream: &mut TcpStream, request: &[u8]) -> io::Result<Vec<u8>> {
    let len = u16::try_from(request.len()).map_err(io::Error::other)?;
    stream
        .write_all(&[&len.to_be_bytes(), request].concat())
        .await?;
    receive(stream).await
}

async fn receive(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut response = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut response).await?;
    Ok(response)
}

/// A record's name, type and undecoded data.
type RawRecord<'m> = (Name, RecordType, &'m [u8]);

/// Reads a response without decoding the records' data. A zone may have any kind of record, and the library refuses the
/// whole message if one is empty or unusual.
fn read_answers(message: &[u8]) -> Result<(ResponseCode, Vec<RawRecord<'_>>), DecodeError> {
    const CLASS_AND_TTL_LEN: usize = 6;

    let decoder = &mut BinDecoder::new(message);
    let header = Header::read(decoder)?;
    for _ in 0..header.counts.queries {
        Query::read(decoder)?;
    }

    let mut records = Vec::new();
    for _ in 0..header.counts.answers {
        let name = Name::read(decoder)?;
        let kind = RecordType::read(decoder)?;
        decoder.read_slice(CLASS_AND_TTL_LEN)?;
        let len = decoder.read_u16()?.unverified();
        records.push((name, kind, decoder.read_slice(len.into())?.unverified()));
    }
    Ok((header.metadata.response_code, records))
}

impl Connection {
    /// Runs a job on the current server, then on the others in order until one accepts it. A refusal is not final,
    /// because the server may be a secondary.
    pub(super) async fn run(
        &mut self,
        job: &NameJob,
        servers: &[String],
    ) -> Result<Verdict, Problem> {
        let first = self.server.clone();
        let others = servers.iter().filter(|server| **server != first);
        let in_order: Vec<&String> = std::iter::once(&first).chain(others).collect();

        let mut reasons = Vec::new();
        let mut is_refused = false;
        for server in in_order {
            if self.server != *server {
                self.server.clone_from(server);
                self.stream = None;
            }

            match execute(job, self).await {
                Ok(Verdict::Refused(why)) => {
                    is_refused = true;
                    reasons.push(format!("{server}: {why}"));
                }
                Err(Problem::Zone(why)) => reasons.push(why),
                outcome => return outcome,
            }
        }

        reasons.sort();
        if is_refused {
            Ok(Verdict::Refused(reasons.join("; ")))
        } else {
            Err(Problem::Zone(reasons.join("; ")))
        }
    }

    /// Passes each AAAA record of the zone to `visit`. Like the results of a lookup, they are not authenticated.
    pub(super) async fn transfer(
        &mut self,
        mut visit: impl FnMut(Name, Ipv6Addr),
    ) -> Result<(), Problem> {
        let deadline = clock::now() + TRANSFER_TIMEOUT;
        let mut bytes = self.query(&self.apex()?, RecordType::AXFR).await?;
        let mut stream = self.stream.take();
        let mut soa_records = 0;
        while let Some(stream) = stream.as_mut()
            && clock::now() < deadline
        {
            let (code, records) = read_answers(&bytes).map_err(|error| self.problem(error))?;
            if code != ResponseCode::NoError {
                return Err(self.problem(format!(
                    "zone transfer failed ({code}): allow the store nodes to transfer the zone"
                )));
            }

            for (name, kind, data) in records {
                soa_records += usize::from(kind == RecordType::SOA);
                if let (RecordType::AAAA, Ok(address)) = (kind, <[u8; 16]>::try_from(data)) {
                    visit(name, address.into());
                }
            }

            // A zone transfer starts and ends with the zone's SOA record.
            if soa_records >= 2 {
                return Ok(());
            }
            bytes = with_timeout(receive(stream))
                .await
                .map_err(|error| self.problem(error))?;
        }
        Err(self.problem("zone transfer timed out"))
    }

    fn apex(&self) -> Result<Name, Problem> {
        Name::from_ascii(format!("{}.", self.zone)).map_err(|error| self.problem(error))
    }

    async fn query(&mut self, name: &Name, kind: RecordType) -> Result<Vec<u8>, Problem> {
        let mut message = Message::query();
        message.add_query(Query::query(name.clone(), kind));
        // The key may select the server's view.
        if let Some(signer) = &self.signer {
            message
                .finalize(signer, clock::unix_ms() / 1000)
                .map_err(|error| self.problem(error))?;
        }

        let request = message.to_vec().map_err(|error| self.problem(error))?;
        self.round_trip(&request).await
    }

    pub(super) fn problem(&self, why: impl std::fmt::Display) -> Problem {
        Problem::Zone(format!("{}: {why}", self.server))
    }

    async fn round_trip(&mut self, request: &[u8]) -> Result<Vec<u8>, Problem> {
        loop {
            let is_new = self.stream.is_none();
            let mut stream = match self.stream.take() {
                Some(stream) => stream,
                None => with_timeout(connect(&self.server))
                    .await
                    .map_err(|error| self.problem(error))?,
            };

            // Leadership may have expired while connecting. An update sent after that could undo
            // one from the next leader.
            if clock::now() >= *self.leader_until.borrow() {
                return Err(Problem::NotLeading);
            }
            match with_timeout(exchange(&mut stream, request)).await {
                Ok(response) => {
                    self.stream = Some(stream);
                    return Ok(response);
                }
                // Servers close connections that are idle or have carried many messages.
                Err(error) if !is_new && error.kind() != io::ErrorKind::TimedOut => {}
                Err(error) => return Err(self.problem(error)),
            }
        }
    }
}

impl Server for Connection {
    type Problem = Problem;

    /// A response that cannot be parsed counts as having no records. The response code is not checked.
    async fn lookup(&mut self, name: &Name, kind: RecordType) -> Result<Vec<RData>, Problem> {
        let response = Message::from_vec(&self.query(name, kind).await?);
        let answers = response.into_iter().flat_map(|response| response.answers);
        Ok(answers
            .filter(|record| record.record_type() == kind)
            .map(|record| record.data)
            .collect())
    }

    async fn send(
        &mut self,
        Update {
            prerequisites,
            changes,
        }: Update,
    ) -> Result<ResponseCode, Problem> {
        let mut message = Message::query();
        message.metadata.op_code = OpCode::Update;
        message
            .add_query(Query::query(self.apex()?, RecordType::SOA))
            .add_answers(prerequisites)
            .add_authorities(changes);

        let signed = self
            .signer
            .as_ref()
            .map(|signer| message.finalize(signer, clock::unix_ms() / 1000));
        let verifier = signed
            .transpose()
            .map_err(|error| self.problem(error))?
            .flatten();
        let request = message.to_vec().map_err(|error| self.problem(error))?;

        let bytes = self.round_trip(&request).await?;
        let is_response = |response: &Message| {
            (response.id, response.message_type) == (message.id, MessageType::Response)
        };
        let response = Message::from_vec(&bytes)
            .ok()
            .filter(is_response)
            .ok_or_else(|| self.problem("invalid DNS response"))?;

        let why = match (
            response.signature().and_then(|record| record.data.error),
            response.response_code,
        ) {
            (Some(TsigError::BadTime), _) => {
                "BADTIME: the clocks of the DNS server and this store node differ by more than five \
                 minutes: synchronise them"
            }
            (Some(TsigError::BadKey), _) => {
                "BADKEY: unknown key: configure the same key name and algorithm on the DNS server"
            }
            (Some(_), _) => {
                "BADSIG: invalid signature: configure the same secret on the DNS server"
            }
            // A server that is loading the zone may not sign its response.
            (None, code @ ResponseCode::ServFail) => return Ok(code),
            (None, ResponseCode::NotAuth) => {
                "NOTAUTH: the server is not the zone's primary, or does not allow updates with this key"
            }
            // The library subtracts the fudge from the signing time without checking for underflow.
            _ if response
                .signature()
                .is_some_and(|record| record.data.time < record.data.fudge.into()) =>
            {
                "the response is signed with an invalid timestamp"
            }
            _ if verifier.is_some_and(|mut verifier| verifier.verify(&bytes).is_err()) => {
                return Err(self.problem(format!(
                    "the response ({}) is not signed with the key",
                    response.response_code
                )));
            }
            (None, code) => return Ok(code),
        };
        Err(self.problem(why))
    }
}

#[cfg(test)]
mod tests {
    use hickory_proto::rr::Record;

    use super::*;

    #[test]
    fn a_record_without_data_does_not_hide_the_others() {
        let name = Name::from_ascii("host.example.net.").unwrap();
        let address = Ipv6Addr::LOCALHOST;
        let mut message = Message::query();
        message.add_answers([
            Record::update0(name.clone(), 60, RecordType::NULL),
            Record::from_rdata(name.clone(), 60, RData::AAAA(address.into())),
        ]);

        let bytes = message.to_vec().unwrap();
        let (_, records) = read_answers(&bytes).unwrap();
        assert_eq!(
            records[1..],
            [(name, RecordType::AAAA, &address.octets()[..])]
        );
    }
}
