//! Exchanges one request with a list of servers: retransmits it, and fails over in the order of the list.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use std::{fmt, io};

use parking_lot::Mutex;
use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout_at};

use super::config::RadiusConfig;
use super::packet::{self, Attributes, BadResponse, PACKET_LEN_MAX};
use crate::error::{Failure, FailureKind};
use crate::files;

/// The interval at which one request tries the first server again after a failover.
const FAILBACK_INTERVAL: Duration = Duration::from_secs(30);
/// RFC 5080 §2.2.1. It exceeds the second for which servers delay an Access-Reject.
const FIRST_WAIT: Duration = Duration::from_secs(2);

pub(crate) struct Client {
    pub(super) config: RadiusConfig,
    secret: Vec<u8>,
    /// For each server.
    timeout: Duration,
    current: Mutex<Current>,
}

/// The server with which requests start.
struct Current {
    /// The position of the server that answered last.
    position: usize,
    /// When to try the first server again.
    failback_at: Instant,
}

#[derive(Debug, thiserror::Error)]
enum NoResponse {
    #[error(
        "no response; check the address, the secret, the server's database, and that it accepts this node as a client"
    )]
    Silence,
    #[error(transparent)]
    Bad(BadResponse),
    #[error("{}", .0.kind())]
    Io(#[from] io::Error),
}

impl Client {
    pub(crate) fn open(config: &RadiusConfig, timeout: Duration) -> Result<Self, String> {
        let secret = files::read_secret(&config.secret_file)?
            .trim_ascii()
            .to_vec();
        if secret.is_empty() || secret.iter().any(|byte| b"\r\n".contains(byte)) {
            return Err(format!(
                "{}: expected one line with the shared secret",
                config.secret_file.display()
            ));
        }

        Ok(Self {
            config: config.clone(),
            secret,
            timeout,
            current: Mutex::new(Current {
                position: 0,
                failback_at: Instant::now(),
            }),
        })
    }

    /// Returns the code and attributes of the response.
    pub(super) async fn exchange(
        &self,
        code: u8,
        attributes: &Attributes,
    ) -> Result<(u8, Attributes), Failure> {
        let servers = &self.config.servers;
        let first = self.first_server();

        let mut problems = Vec::new();
        let mut kind = FailureKind::Unavailable;
        for at in (first..servers.len()).chain(0..first) {
            let mut random = [0; 17];
            getrandom::fill(&mut random)
                .map_err(|error| Failure::unavailable("cannot get random numbers", error))?;
            let Some(request) = packet::encode(code, random, attributes, &self.secret) else {
                let failure = Failure::unavailable("the request is too long for RADIUS", "");
                return Err(Failure {
                    kind: FailureKind::Rejected,
                    ..failure
                });
            };

            match self.ask(servers[at], &request).await {
                Ok(response) => {
                    let mut current = self.current.lock();
                    if current.position != at {
                        current.position = at;
                        current.failback_at = Instant::now() + FAILBACK_INTERVAL;
                    }
                    return Ok(response);
                }
                Err(problem) => {
                    if matches!(problem, NoResponse::Silence) {
                        kind = FailureKind::Unanswered;
                    }
                    problems.push(format!("server {}: {problem}", at + 1));
                }
            }
        }

        problems.sort();
        Err(Failure {
            kind,
            ..Failure::unavailable(problems.join("; "), "")
        })
    }

    fn first_server(&self) -> usize {
        let now = Instant::now();
        let mut current = self.current.lock();
        if now < current.failback_at {
            return current.position;
        }

        // Only this request tries the first server. The others stay with the one that works.
        current.failback_at = now + FAILBACK_INTERVAL;
        0
    }

    /// A socket per request makes identifiers unique, and reports an unreachable port at once.
    async fn ask(
        &self,
        server: SocketAddr,
        request: &[u8],
    ) -> Result<(u8, Attributes), NoResponse> {
        let any = if server.is_ipv4() {
            IpAddr::from(Ipv4Addr::UNSPECIFIED)
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let socket = UdpSocket::bind((any, 0)).await?;
        socket.connect(server).await?;

        let end = Instant::now() + self.timeout;
        let mut wait = FIRST_WAIT;
        let mut buffer = vec![0; PACKET_LEN_MAX];
        let mut problem = NoResponse::Silence;
        while Instant::now() < end {
            socket.send(request).await?;
            let deadline = end.min(Instant::now() + with_jitter(wait));
            wait *= 2;

            while Instant::now() < deadline
                && let Ok(received) = timeout_at(deadline, socket.recv(&mut buffer)).await
            {
                let is_strict = self.config.responses.require_message_authenticator;
                match packet::decode(&buffer[..received?], request, &self.secret, is_strict) {
                    Ok(response) => return Ok(response),
                    // It may be forged, so the real one may still come.
                    Err(bad) => problem = NoResponse::Bad(bad),
                }
            }
        }
        Err(problem)
    }
}

/// Up to 10% more or less, so that requests that were lost together are not retransmitted together.
fn with_jitter(wait: Duration) -> Duration {
    wait * (900 + getrandom::u32().unwrap_or(0) % 201) / 1000
}

impl fmt::Debug for Client {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Client").finish_non_exhaustive()
    }
}
