//! A cluster with the HTTP API, and a blocking HTTPS client.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddrV6, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;

use leasehold_load::local::LocalCluster;
use leasehold_proto_grpc::tls::TlsFiles;
use leasehold_tests::cluster::{configure, lay_out};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value;

use crate::site::{TIMEOUT, admin_json, append_config};

pub(crate) struct Site {
    pub(crate) cluster: LocalCluster,
    addresses: BTreeMap<String, SocketAddrV6>,
    _dir: tempfile::TempDir,
}

impl Site {
    /// Three store nodes and two frontends, configured and serving.
    pub(crate) fn start() -> Self {
        Self::start_with(3, |_| {})
    }

    /// `edit` can change the node files before the processes start.
    pub(crate) fn start_with(stores: usize, edit: impl FnOnce(&LocalCluster)) -> Self {
        let (mut cluster, dir) = lay_out(stores, &["fe-a", "fe-b"]);
        let names = cluster
            .layout()
            .stores()
            .iter()
            .map(|(name, _)| name.clone());
        let addresses: BTreeMap<_, _> =
            names.zip(cluster.layout().enable_http().unwrap()).collect();
        for name in addresses.keys() {
            append_config(&cluster, name, "requests_per_second = 100000");
        }
        edit(&cluster);
        cluster.start_all().unwrap();
        configure(&mut cluster);
        let mut site = Self {
            cluster,
            addresses,
            _dir: dir,
        };
        for name in site.addresses.clone().keys() {
            let client = site.anonymous(name);
            let is_ready = || {
                client
                    .open("GET", "/healthz", "", b"")
                    .ok()
                    .filter(|head| head.status == 200)
            };
            site.cluster
                .wait_until("the HTTP port", TIMEOUT, |_| Ok(is_ready()))
                .unwrap();
        }
        site
    }

    pub(crate) fn ca(&self) -> PathBuf {
        self.cluster.layout().certificates().join("ca.pem")
    }

    /// A node other than the leader, if there is one.
    pub(crate) fn follower(&self) -> String {
        let status = admin_json(&self.cluster, &["status"]);
        self.addresses
            .keys()
            .min_by_key(|name| status["leader"] == **name)
            .unwrap()
            .clone()
    }

    pub(crate) fn token(&self, name: &str, role: &str) -> String {
        let created = admin_json(
            &self.cluster,
            &["token", "create", "--api", "--name", name, "--role", role],
        );
        created["token"].as_str().unwrap().to_owned()
    }

    /// A client of a follower, with a new token that is named after its role.
    pub(crate) fn client(&self, role: &str) -> Client {
        self.anonymous(&self.follower())
            .bearer(&self.token(role, role))
    }

    pub(crate) fn anonymous(&self, node: &str) -> Client {
        Client::new(self.addresses[node], self.ca())
    }
}

#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) address: SocketAddrV6,
    pub(crate) ca: PathBuf,
    pub(crate) certificate: Option<TlsFiles>,
    pub(crate) token: Option<String>,
    pub(crate) headers: String,
}

type Connection = StreamOwned<ClientConnection, TcpStream>;

impl Client {
    pub(crate) fn new(address: SocketAddrV6, ca: PathBuf) -> Self {
        Self {
            address,
            ca,
            certificate: None,
            token: None,
            headers: String::new(),
        }
    }

    pub(crate) fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    pub(crate) fn bearer(&self, token: &str) -> Self {
        Self {
            token: Some(token.to_owned()),
            ..self.clone()
        }
    }

    pub(crate) fn header(&self, name: &str, value: &str) -> Self {
        Self {
            headers: format!("{}{name}: {value}\r\n", self.headers),
            ..self.clone()
        }
    }

    pub(crate) fn on(&self, site: &Site, node: &str) -> Self {
        Self {
            address: site.addresses[node],
            ..self.clone()
        }
    }

    pub(crate) fn get(&self, path: &str) -> Response {
        self.send("GET", path, "", "")
    }

    pub(crate) fn delete(&self, path: &str) -> Response {
        self.send("DELETE", path, "", "")
    }

    pub(crate) fn put(&self, path: &str, body: &Value) -> Response {
        self.send("PUT", path, "application/json", body.to_string())
    }

    pub(crate) fn post(&self, path: &str, body: &Value) -> Response {
        self.send("POST", path, "application/json", body.to_string())
    }

    pub(crate) fn send(
        &self,
        method: &str,
        path: &str,
        content_type: &str,
        body: impl AsRef<[u8]>,
    ) -> Response {
        let Stream {
            status,
            head,
            mut reader,
        } = self
            .open(method, path, content_type, body.as_ref())
            .unwrap();
        let mut body = Vec::new();
        reader.read_to_end(&mut body).unwrap();
        Response {
            status,
            body,
            head,
            request: format!("{method} {path}"),
        }
    }

    pub(crate) fn stream(&self, path: &str) -> Stream {
        self.open("GET", path, "", b"").unwrap()
    }

    /// Sends a request and reads the response's head. With HTTP/1.0, the body is simply the rest of the connection.
    pub(crate) fn open(
        &self,
        method: &str,
        path: &str,
        content_type: &str,
        body: &[u8],
    ) -> io::Result<Stream> {
        let mut request = format!(
            "{method} {path} HTTP/1.0\r\nHost: {}\r\n{}",
            self.address, self.headers
        );
        request.extend(
            self.token
                .iter()
                .map(|token| format!("Authorization: Bearer {token}\r\n")),
        );
        if !content_type.is_empty() {
            request += &format!("Content-Type: {content_type}\r\n");
        }
        request += &format!("Content-Length: {}\r\n\r\n", body.len());

        let mut reader = BufReader::new(self.connect()?);
        let mut head = String::new();
        reader
            .get_mut()
            .write_all(&[request.as_bytes(), body].concat())?;
        while reader.read_line(&mut head)? > 2 {}

        let status = head
            .get(9..12)
            .ok_or(io::ErrorKind::UnexpectedEof)?
            .parse()
            .unwrap();
        Ok(Stream {
            status,
            head,
            reader,
        })
    }

    fn connect(&self) -> io::Result<Connection> {
        let read = |file: &PathBuf| {
            CertificateDer::pem_file_iter(file)
                .unwrap()
                .flatten()
                .collect::<Vec<_>>()
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(read(&self.ca));
        let config =
            ClientConfig::builder_with_provider(leasehold_proto_grpc::tls::crypto_provider())
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_root_certificates(roots);
        let config = match &self.certificate {
            Some(own) => config
                .with_client_auth_cert(
                    read(&own.cert),
                    PrivateKeyDer::from_pem_file(&own.key).unwrap(),
                )
                .unwrap(),
            None => config.with_no_client_auth(),
        };
        let socket = TcpStream::connect(self.address)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_nodelay(true)?;
        Ok(StreamOwned::new(
            ClientConnection::new(Arc::new(config), (*self.address.ip()).into()).unwrap(),
            socket,
        ))
    }
}

pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) body: Vec<u8>,
    head: String,
    request: String,
}

impl Response {
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// `Null` if the body is not JSON.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let mut fields = self.head.lines().filter_map(|line| line.split_once(": "));
        fields
            .find(|field| field.0.eq_ignore_ascii_case(name))
            .map(|field| field.1)
    }

    #[track_caller]
    pub(crate) fn expect(&self, status: u16) -> Value {
        assert_eq!(self.status, status, "{}: {}", self.request, self.text());
        self.json()
    }
}

pub(crate) struct Stream {
    pub(crate) status: u16,
    head: String,
    reader: BufReader<Connection>,
}

/// A server-sent event.
#[derive(Debug, Default)]
pub(crate) struct Event {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) data: Value,
}

impl Stream {
    /// `None` once the server has ended the stream.
    pub(crate) fn next_event(&mut self) -> Option<Event> {
        let mut event = Event::default();
        let start = std::time::Instant::now();
        for line in (&mut self.reader).lines() {
            assert!(
                start.elapsed() < TIMEOUT,
                "the stream sends only keep-alive comments"
            );
            match line.unwrap().split_once(':') {
                Some(("id", id)) => event.id = id.trim().to_owned(),
                Some(("event", name)) => event.name = name.trim().to_owned(),
                Some(("data", data)) => event.data = serde_json::from_str(data).unwrap(),
                None if event.name == "position" => event = Event::default(),
                None => {
                    return Some(event)
                        .inspect(|event| assert!(!event.data.is_null(), "a frame without data"));
                }
                _ => {}
            }
        }
        None
    }
}
