//! The join exchange, which is the only request that needs no client certificate.
//!
//! It has its own ALPN protocol, with one length-prefixed message in each direction. The connection never reaches the
//! gRPC server, and counts as a handshake, so the limits on their number and duration apply.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leasehold_proto::v1::{JoinAnswer, JoinRequest, Joined};
use prost::Message;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tonic::{Code, Status};

use super::connect::CONNECT_TIMEOUT;
use super::error::explain_io;
use super::material::Material;
use super::provider::crypto_provider;
use super::verify::{ExpectedServer, certificate_info, key_hash, refused};
use crate::succession::is_endorsed;
use crate::token::Token;
use crate::unavailable::LEADER_METADATA;

const REQUEST_LEN_MAX: u32 = 4096;
/// A response includes the revocation lists.
const ANSWER_LEN_MAX: u32 = 4 << 20;
/// Long enough for an election. Retries are safe, because the store recognises the key.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A request that the listener has received.
#[derive(Debug)]
pub struct JoinCall {
    pub request: JoinRequest,
    pub peer: SocketAddr,
    pub reply: oneshot::Sender<Result<Joined, Status>>,
}

/// Passes one request to `calls` and sends the response.
pub(super) async fn serve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    peer: SocketAddr,
    calls: &mpsc::Sender<JoinCall>,
) -> io::Result<()> {
    let request = receive(&mut stream, REQUEST_LEN_MAX).await?;
    let (reply, result) = oneshot::channel();
    // A full queue drops `reply`.
    drop(calls.try_send(JoinCall {
        request,
        peer,
        reply,
    }));

    let answer = match result
        .await
        .unwrap_or_else(|_| Err(Status::unavailable("too many join requests")))
    {
        Ok(joined) => JoinAnswer {
            joined: Some(joined),
            ..JoinAnswer::default()
        },
        Err(status) => {
            let leader = status
                .metadata()
                .get(LEADER_METADATA)
                .and_then(|leader| leader.to_str().ok());
            JoinAnswer {
                joined: None,
                code: status.code().into(),
                message: status.message().to_owned(),
                leader: leader.unwrap_or_default().to_owned(),
            }
        }
    };
    send(&mut stream, &answer).await
}

/// Exchanges a token for a certificate. The secret is sent only to a store node of the CA in the token.
///
/// # Errors
/// `Unavailable` if no node could handle the request. Any other code is a refusal.
pub async fn join(token: &Token, mut request: JoinRequest) -> Result<Joined, Status> {
    request.secret = token.secret.to_vec();

    let mut retrying_since = None;
    loop {
        let mut next: VecDeque<String> = token.store.iter().cloned().collect();
        let mut tried = BTreeMap::new();
        let mut may_recover = false;
        while let Some(address) = next.pop_front() {
            if tried.contains_key(&address) {
                continue;
            }

            let result = timeout(
                RETRY_TIMEOUT,
                exchange(&address, Some(token.ca_hash), &request),
            )
            .await;
            let why = match result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(JoinAnswer {
                    joined: Some(joined),
                    ..
                }) => return Ok(joined),
                Ok(JoinAnswer {
                    code,
                    message,
                    leader,
                    ..
                }) => {
                    if !leader.is_empty() {
                        next.push_front(leader);
                    } else if Code::from(code) != Code::Unavailable {
                        return Err(Status::new(code.into(), message));
                    }
                    may_recover = true;
                    message
                }
                Err(error) => {
                    let tls = error
                        .get_ref()
                        .and_then(|inner| inner.downcast_ref::<Error>());
                    // A TLS error would only happen again, but a network error may pass.
                    may_recover |= tls.is_none();
                    if matches!(
                        tls,
                        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer))
                    ) {
                        "the server's CA does not match the token, which may be for another cluster"
                            .to_owned()
                    } else {
                        explain_io(&error)
                    }
                }
            };
            tried.insert(address, why);
        }

        // Counted from the end of the first round, in which one dead node can use up all the time.
        let since = retrying_since.get_or_insert_with(Instant::now);
        if !may_recover || since.elapsed() > RETRY_TIMEOUT {
            let lines: String = tried
                .iter()
                .map(|(address, why)| format!("\n  {address}: {why}"))
                .collect();
            return Err(Status::unavailable(format!(
                "cannot join through any store node:{lines}"
            )));
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Asks one node to renew a certificate whose CA was replaced. Returns `None` if the node is unreachable, or its CA does
/// not succeed one that `material` trusts.
///
/// The server cannot be verified beforehand, which is safe because the request contains no secret.
pub async fn rejoin(address: &str, material: &Material) -> Option<Result<Joined, String>> {
    let chain = material.certificates().iter();
    let request = JoinRequest {
        old_chain: chain.map(|der| der.to_vec()).collect(),
        ..JoinRequest::default()
    };

    let answer = exchange(address, None, &request).await.ok()?;
    let Some(joined) = answer.joined else {
        let is_refusal = Code::from(answer.code) == Code::PermissionDenied;
        return is_refusal.then_some(Err(answer.message));
    };

    let endorsements = joined.endorsements.iter().map(|der| der[..].into());
    let endorsements: Vec<CertificateDer<'_>> = endorsements.collect();
    let cas = joined.cluster_files.as_ref()?.ca.as_bytes();
    let is_successor = CertificateDer::pem_slice_iter(cas)
        .all(|ca| ca.is_ok_and(|ca| is_endorsed(&ca, material.cas(), &endorsements)));
    is_successor.then_some(Ok(joined))
}

async fn exchange(
    address: &str,
    ca_hash: Option<[u8; 32]>,
    request: &JoinRequest,
) -> io::Result<JoinAnswer> {
    let provider = crypto_provider();
    let verifier = PinnedStore {
        ca_hash,
        algorithms: provider.signature_verification_algorithms,
    };
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = vec![super::material::JOIN_PROTOCOL.to_vec()];

    let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
    let name = ServerName::IpAddress(stream.peer_addr()?.ip().into());
    let mut stream = TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await?;

    send(&mut stream, request).await?;
    receive(&mut stream, ANSWER_LEN_MAX).await
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &impl Message) -> io::Result<()> {
    let len = u32::try_from(message.encoded_len()).map_err(io::Error::other)?;
    stream
        .write_all(&[len.to_be_bytes().to_vec(), message.encode_to_vec()].concat())
        .await?;
    stream.flush().await
}

async fn receive<M: Message + Default>(
    stream: &mut (impl AsyncRead + Unpin),
    len_max: u32,
) -> io::Result<M> {
    let len = stream.read_u32().await?;
    if len > len_max {
        return Err(io::Error::other(format!(
            "the join message exceeds {len_max} bytes"
        )));
    }

    let mut bytes = vec![0; len as usize];
    stream.read_exact(&mut bytes).await?;
    M::decode(&bytes[..]).map_err(io::Error::other)
}

/// Accepts a store node whose chain leads to the CA with this key. The server includes the CA in its chain.
#[derive(Debug)]
struct PinnedStore {
    /// `None` accepts any server.
    ca_hash: Option<[u8; 32]>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for PinnedStore {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.ca_hash.is_none() {
            return Ok(ServerCertVerified::assertion());
        }

        let ca = intermediates.iter().find(|ca| key_hash(ca) == self.ca_hash);
        let mut roots = RootCertStore::empty();
        roots.add(ca.ok_or(CertificateError::UnknownIssuer)?.clone())?;

        let parsed = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;

        let peer = certificate_info(end_entity).map_err(refused)?.identity;
        ExpectedServer::any_store(peer.cluster())
            .check(&peer)
            .map_err(refused)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, cert, dss, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Role;
    use crate::tls::tests::ca::TestCa;
    use crate::tls::{ConnectionLimits, Security, listen};

    #[tokio::test]
    async fn only_a_bounded_request_to_a_store_node_of_the_pinned_ca_is_delivered() {
        for (role, is_pinned, len, is_delivered) in [
            (Role::Store, true, 16, true),
            (Role::Store, false, 16, false),
            (Role::Frontend, true, 16, false),
            (Role::Store, true, 5000, false),
        ] {
            let mut ca = TestCa::new();
            let security = Security::open(ca.issue("berlin", role, "a").files).unwrap();
            let listener = tokio::net::TcpListener::bind("[::1]:0").await.unwrap();
            let incoming = listen(listener, &security, ConnectionLimits::default()).unwrap();
            let mut calls = incoming.accept_joins();
            let address = incoming.local_address().to_string();

            let ca_hash = if is_pinned {
                security.material().unwrap().ca_hash().unwrap()
            } else {
                [0; 32]
            };
            let request = JoinRequest {
                secret: vec![1; len],
                ..JoinRequest::default()
            };

            tokio::select! {
                _ = calls.recv() => assert!(is_delivered),
                result = exchange(&address, Some(ca_hash), &request) => assert!(!is_delivered && result.is_err(), "{result:?}"),
            }
            assert_eq!(
                incoming.stats().accepted(),
                0,
                "the connection must not reach gRPC"
            );
        }
    }
}
