//! Reads TSIG keys in the format of BIND's `tsig-keygen`. Errors never quote the file's contents.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hickory_proto::rr::rdata::tsig::TsigAlgorithm;
use hickory_proto::rr::{Name, TSigner};
use leasehold_proto::time::LocalTime;
use leasehold_proto_grpc::files::read_limited;
use leasehold_proto_grpc::text;

use crate::clock;

/// Allowed clock skew between a store node and a DNS server (RFC 8945 §10).
const FUDGE_SECS: u16 = 300;
const FILE_LEN_MAX: u64 = 1 << 20;
const FORMAT_HINT: &str = "expected the format of `tsig-keygen NAME`: key \"NAME\" { algorithm hmac-sha256; secret \"BASE64\"; \
     };";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}{}: {why}", file.display(), line.map(|line| format!(":{line}")).unwrap_or_default())]
pub struct KeysError {
    file: PathBuf,
    line: Option<usize>,
    why: String,
}

/// Keys by name, in lower case and without the trailing dot.
#[derive(Default)]
pub(crate) struct Keys(BTreeMap<String, TSigner>);

fn normalize(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

impl Keys {
    pub(crate) fn read(file: &Path) -> Result<Self, KeysError> {
        let error = |line, why| KeysError {
            file: file.to_owned(),
            line,
            why,
        };

        let read = File::open(file).and_then(|opened| read_limited(opened, FILE_LEN_MAX));
        let bytes = read.map_err(|why| match why.kind() {
            ErrorKind::FileTooLarge => error(None, format!("is larger than 1 MiB: {FORMAT_HINT}")),
            _ => error(
                None,
                format!("cannot read the TSIG keys for DNS updates: {why}"),
            ),
        })?;

        let decoded = text::decode(&bytes).map_err(|why| error(None, why.to_string()))?;
        Self::parse(&decoded.text).map_err(|(line, why)| error(Some(line), why.to_owned()))
    }

    pub(super) fn parse(text: &str) -> Result<Self, (usize, &'static str)> {
        let tokens = tokenize(text);
        let mut keys = Self::default();
        for key in tokens.split_inclusive(|(_, token)| *token == "}") {
            let line = key[0].0;
            let (name, algorithm, secret) =
                match key.iter().map(|(_, token)| *token).collect::<Vec<_>>()[..] {
                    [
                        "key",
                        name,
                        "{",
                        "algorithm",
                        algorithm,
                        "secret",
                        secret,
                        "}",
                    ]
                    | [
                        "key",
                        name,
                        "{",
                        "secret",
                        secret,
                        "algorithm",
                        algorithm,
                        "}",
                    ] => (normalize(name), algorithm, secret),
                    _ => return Err((line, FORMAT_HINT)),
                };

            let algorithm = match normalize(algorithm).as_str() {
                "hmac-sha256" => TsigAlgorithm::HmacSha256,
                "hmac-sha384" => TsigAlgorithm::HmacSha384,
                "hmac-sha512" => TsigAlgorithm::HmacSha512,
                _ => {
                    return Err((
                        line,
                        "the algorithm must be hmac-sha256, hmac-sha384 or hmac-sha512: generate a new \
                         key",
                    ));
                }
            };

            let secret = data_encoding::BASE64
                .decode(secret.split_whitespace().collect::<String>().as_bytes())
                .ok()
                .filter(|secret| !secret.is_empty())
                .ok_or((line, "the secret is not Base64"))?;
            let signer = Name::from_ascii(format!("{name}."))
                .ok()
                .and_then(|name| TSigner::new(secret, algorithm, name, FUDGE_SECS).ok())
                .ok_or((
                    line,
                    "the key name must be a domain name in straight quotes",
                ))?;

            if keys.0.insert(name, signer).is_some() {
                return Err((line, "an earlier key has the same name"));
            }
        }

        if keys.0.is_empty() {
            Err((1, FORMAT_HINT))
        } else {
            Ok(keys)
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&TSigner> {
        self.0.get(&normalize(name))
    }
}

/// Splits the text into words, strings and braces with their line numbers, skipping comments and semicolons.
fn tokenize(text: &str) -> Vec<(usize, &str)> {
    let mut rest = text;
    let mut line = 1;
    let mut tokens = Vec::new();
    while let Some(first) = rest.chars().next() {
        let until = |end: &str, from: usize| {
            rest[from..]
                .find(end)
                .map_or(rest.len(), |at| from + at + end.len())
        };
        let (len, is_token) = match first {
            '#' => (until("\n", 1), false),
            '/' if rest.starts_with("//") => (until("\n", 2), false),
            '/' if rest.starts_with("/*") => (until("*/", 2), false),
            '"' => (until("\"", 1), true),
            '{' | '}' => (1, true),
            _ if first == ';' || first.is_whitespace() => (first.len_utf8(), false),
            _ => (
                rest.find(|c: char| c.is_whitespace() || "{};\"".contains(c))
                    .unwrap_or(rest.len()),
                true,
            ),
        };

        let (consumed, after) = rest.split_at(len);
        if is_token {
            tokens.push((line, consumed.trim_matches('"')));
        }
        line += consumed.matches('\n').count();
        rest = after;
    }
    tokens
}

/// The key file is reloaded at this interval, so that keys can change without a restart.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// The current keys in the node's key file.
pub(super) struct KeyFile {
    path: Option<PathBuf>,
    keys: Option<(LocalTime, Result<Keys, String>)>,
}

impl KeyFile {
    pub(super) fn new(path: Option<PathBuf>) -> Self {
        Self { path, keys: None }
    }

    pub(super) fn signer(&mut self, key: &str) -> Result<Option<TSigner>, String> {
        if key.is_empty() {
            return Ok(None);
        }

        let file = self
            .path
            .as_ref()
            .ok_or("`[dns] keys` is not set on the leader: set it on all store nodes")?;

        let now = clock::now();
        if self
            .keys
            .as_ref()
            .is_some_and(|(read_at, _)| *read_at + RELOAD_INTERVAL <= now)
        {
            self.keys = None;
        }

        let (_, keys) = self
            .keys
            .get_or_insert_with(|| (now, Keys::read(file).map_err(|error| error.to_string())));
        let signer = keys.as_ref().map_err(Clone::clone)?.get(key);
        signer
            .cloned()
            .map(Some)
            .ok_or_else(|| format!("{} on the leader has no key `{key}`", file.display()))
    }
}
