//! The command line of `leasehold join`.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use leasehold_common::exit::Failure;
use leasehold_config::security::name;
use leasehold_frontend::io::InterfaceName;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::text;
use leasehold_proto_grpc::token::Token;

use crate::setup::address::{HttpListen, parse_address, parse_http};

const TOKEN_LEN_MAX: u64 = 16 << 10;

/// Arguments of `leasehold join`.
#[derive(Args, Debug)]
#[command(
    after_help = "The key is generated on this machine. If the command is interrupted, run it again."
)]
pub(crate) struct JoinCommand {
    /// Token from `leasehold token create`, a file that contains it, or `-` for standard input.
    ///
    /// A machine that runs both services can pass a store token and a frontend token.
    #[arg(value_name = "TOKEN", required_unless_present = "local_admin")]
    tokens: Vec<String>,
    /// Only write admin.toml for this machine's store node, with its signing key. Needs no token and no quorum.
    #[arg(long, conflicts_with_all = [
        "tokens", "start", "name", "role", "address", "interface", "relay_interface", "metrics", "http",
    ])]
    pub(super) local_admin: bool,
    /// Start the service with systemd, and wait until it is part of the cluster.
    #[arg(long, conflicts_with = "dir")]
    pub(super) start: bool,
    /// Name of the node or user [default: the token's name, or the next unused one].
    #[arg(long, value_parser = |text: &str| name("name")(text))]
    pub(super) name: Option<String>,
    /// Fail unless the token is for this role.
    #[arg(long)]
    role: Option<Role>,
    /// Address at which others reach this store node [default: this machine's address towards the store].
    #[arg(long, value_name = "HOST[:PORT]", value_parser = parse_address)]
    pub(super) address: Option<String>,
    /// Frontend interface on a client link; may be repeated.
    ///
    /// Without this option and --relay-interface, the frontend serves each interface that has an address on a
    /// configured link. If there is none, it accepts relayed messages on all interfaces.
    #[arg(long, value_name = "NAME")]
    pub(super) interface: Vec<InterfaceName>,
    /// Frontend interface that receives relayed messages.
    #[arg(long, value_name = "NAME")]
    pub(super) relay_interface: Option<InterfaceName>,
    /// Listen address for metrics [default: ::1, or none with --dir].
    #[arg(long, value_name = "ADDRESS")]
    pub(super) metrics: Option<IpAddr>,
    /// Listen address for the HTTP API and console, or `off` [default: the store node's, with port 8547].
    ///
    /// If --address has a port, the default port is 1000 above it.
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = parse_http)]
    pub(super) http: Option<HttpListen>,
    /// Output directory [default: /etc/leasehold for a node, a new context for a user].
    #[arg(long)]
    pub(super) dir: Option<PathBuf>,
}

impl JoinCommand {
    /// Reads the tokens, a store node's first, and checks that the options suit their roles.
    pub(super) fn tokens(&self) -> Result<Vec<Token>, Failure> {
        let mut tokens = self
            .tokens
            .iter()
            .map(|text| read_token(text))
            .collect::<Result<Vec<_>, _>>()?;
        tokens.sort_by_key(|token| token.role);

        match &tokens[..] {
            [only] => self.check_options(only.role)?,
            [store, frontend]
                if (store.role, frontend.role) == (Role::Store, Role::Frontend)
                    && store.ca_hash == frontend.ca_hash =>
            {
                if self.name.is_some() || self.role.is_some() {
                    return Err(Failure::usage("--name and --role need a single token"));
                }
            }
            _ => {
                return Err(Failure::usage(
                    "pass one token, or a store token and a frontend token of the same cluster",
                ));
            }
        }
        Ok(tokens)
    }

    fn check_options(&self, role: Role) -> Result<(), Failure> {
        let unsuitable = [
            ("--role", self.role.is_some_and(|wanted| wanted != role)),
            ("--address", self.address.is_some() && role != Role::Store),
            ("--http", self.http.is_some() && role != Role::Store),
            (
                "--interface",
                !self.interface.is_empty() && role != Role::Frontend,
            ),
            (
                "--relay-interface",
                self.relay_interface.is_some() && role != Role::Frontend,
            ),
            ("--metrics", self.metrics.is_some() && !role.is_node()),
            ("--start", self.start && !role.is_node()),
        ];
        match unsuitable.iter().find(|(_, is_unsuitable)| *is_unsuitable) {
            Some((option, _)) => Err(Failure::usage(format!(
                "the token is for the {role} role, which conflicts with {option}; omit it or use another token"
            ))),
            None => Ok(()),
        }
    }
}

/// Errors never quote the token.
fn read_token(argument: &str) -> Result<Token, Failure> {
    let line = match (argument, File::open(argument)) {
        ("-", _) => line_from_stdin(),
        (token, Err(_)) if !token.contains(['/', '.']) => Ok(token.to_owned()),
        (_, file) => file.and_then(line_from_file),
    };
    line.map_err(|error| Failure::usage(format!("cannot read the token file: {error}")))?
        .parse()
        .map_err(Failure::usage)
}

/// Does not wait for the end of the input, so that a token can be pasted into a terminal.
fn line_from_stdin() -> io::Result<String> {
    let mut bytes = Vec::new();
    let mut input = io::stdin().lock().take(TOKEN_LEN_MAX);
    input.read_until(b'\n', &mut bytes)?;
    first_line(&bytes)
}

fn line_from_file(file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.take(TOKEN_LEN_MAX).read_to_end(&mut bytes)?;
    first_line(&bytes)
}

fn first_line(bytes: &[u8]) -> io::Result<String> {
    let decoded = text::decode(bytes)?;
    Ok(decoded.text.lines().next().unwrap_or_default().to_owned())
}
