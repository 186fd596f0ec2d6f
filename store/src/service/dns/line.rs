//! A TCP connection to a DNS server: signs updates, sends them, and checks the answers (DN-13).

use super::updates::{Server, Update};
use crate::service::clock;
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::tsig::TsigError;
use hickory_proto::rr::{Name, RecordType, TSigner};
use leasehold_proto::time::LocalTime;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a server may take to accept a connection, and to answer an update.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Why the updates of a zone have to wait.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Problem {
    /// It would be the same for any update.
    OfZone(String),
    /// SERVFAIL: the server is starting, or cannot take this update.
    Failure,
    /// This node may have been deposed. Another leader's updates must not be undone.
    NotLeading,
}

pub(super) struct Line {
    pub(super) zone: String,
    pub(super) server: String,
    pub(super) signer: Option<TSigner>,
    /// It is opened when it is needed, and may serve many jobs.
    pub(super) stream: Option<TcpStream>,
    /// Until when this node counts as the leader.
    pub(super) leads_until: watch::Receiver<LocalTime>,
}

async fn within<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let silent =
        |_| io::Error::new(io::ErrorKind::TimedOut, format!("no response within {} s", TIMEOUT.as_secs()));
    timeout(TIMEOUT, work).await.map_err(silent)?
}

async fn connect(server: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(server).await?;
    // Otherwise the kernel goes on sending an update that was given up, and it may undo a later one.
    stream.set_zero_linger()?;
    Ok(stream)
}

async fn exchange(stream: &mut TcpStream, request: &[u8]) -> io::Result<Vec<u8>> {
    let len = u16::try_from(request.len()).map_err(io::Error::other)?;
    stream.write_all(&[&len.to_be_bytes(), request].concat()).await?;
    let mut answer = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}

impl Line {
    fn problem(&self, why: impl std::fmt::Display) -> Problem {
        Problem::OfZone(format!("{}: {why}", self.server))
    }

    async fn answer_to(&mut self, request: &[u8]) -> Result<Vec<u8>, Problem> {
        loop {
            let is_new = self.stream.is_none();
            let mut stream = match self.stream.take() {
                Some(stream) => stream,
                None => within(connect(&self.server)).await.map_err(|error| self.problem(error))?,
            };
            if clock::now() >= *self.leads_until.borrow() {
                return Err(Problem::NotLeading);
            }
            match within(exchange(&mut stream, request)).await {
                Ok(answer) => {
                    self.stream = Some(stream);
                    return Ok(answer);
                }
                // Servers close connections that are idle, or have had many messages.
                Err(error) if !is_new && error.kind() != io::ErrorKind::TimedOut => {}
                Err(error) => return Err(self.problem(error)),
            }
        }
    }
}

impl Server for Line {
    type Problem = Problem;

    async fn send(&mut self, Update { prerequisites, changes }: Update) -> Result<ResponseCode, Problem> {
        let mut message = Message::query();
        message.metadata.op_code = OpCode::Update;
        let zone = Name::from_ascii(format!("{}.", self.zone)).map_err(|error| self.problem(error))?;
        message
            .add_query(Query::query(zone, RecordType::SOA))
            .add_answers(prerequisites)
            .add_authorities(changes);
        let signed = self.signer.as_ref().map(|signer| message.finalize(signer, clock::unix_ms() / 1000));
        let verifier = signed.transpose().map_err(|error| self.problem(error))?.flatten();
        let request = message.to_vec().map_err(|error| self.problem(error))?;
        let octets = self.answer_to(&request).await?;
        let is_answer =
            |answer: &Message| (answer.id, answer.message_type) == (message.id, MessageType::Response);
        let answer = Message::from_vec(&octets)
            .ok()
            .filter(is_answer)
            .ok_or_else(|| self.problem("invalid DNS response"))?;
        let why = match (answer.signature().and_then(|record| record.data.error), answer.response_code) {
            (Some(TsigError::BadTime), _) => {
                "BADTIME: the clocks of the DNS server and this store node differ by more than five \
                 minutes: synchronise them"
            }
            (Some(TsigError::BadKey), _) => {
                "BADKEY: unknown key: configure the same key name and algorithm on the DNS server"
            }
            (Some(_), _) => "BADSIG: invalid signature: configure the same secret on the DNS server",
            (None, ResponseCode::ServFail) => return Err(Problem::Failure),
            (None, ResponseCode::NotAuth) => {
                "NOTAUTH: the server is not the zone's primary, or does not allow updates with this key"
            }
            // The library subtracts the fudge from the time of signing without a check.
            _ if answer.signature().is_some_and(|record| record.data.time < record.data.fudge.into()) => {
                "the response is signed with an invalid timestamp"
            }
            _ if verifier.is_some_and(|mut verifier| verifier.verify(&octets).is_err()) => {
                return Err(self
                    .problem(format!("the response ({}) is not signed with the key", answer.response_code)));
            }
            (None, code) => return Ok(code),
        };
        Err(self.problem(why))
    }
}
