//! Interactive prompts for the `leasehold init` settings that are not on the command line.

use std::io::{BufRead, Write};
use std::net::Ipv6Addr;

use leasehold_admin::certs::parse_host;
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_proto::types::Prefix;

use super::arguments::{InitCommand, parse_prefix};
use crate::setup::address::{local_addresses, parse_address};
use crate::setup::services::require_systemd;

const ATTEMPTS_MAX: usize = 5;

struct Prompter<'t, W, R> {
    out: &'t mut W,
    input: &'t mut R,
}

impl<W: Write, R: BufRead> Prompter<'_, W, R> {
    /// Prompts until the input parses. Empty input selects `default`.
    fn prompt<T>(
        &mut self,
        question: &str,
        default: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<T, Failure> {
        for _ in 0..ATTEMPTS_MAX {
            let hint = if default.is_empty() {
                String::new()
            } else {
                format!(" [{default}]")
            };
            let _ = write!(self.out, "{question}{hint}: ").and_then(|()| self.out.flush());

            let mut answer = String::new();
            if !self.input.read_line(&mut answer).is_ok_and(|len| len > 0) {
                break;
            }

            let answer = match answer.trim() {
                "" => default,
                given => given,
            };
            match parse(answer) {
                Ok(answer) => return Ok(answer),
                Err(reason) => drop(writeln!(self.out, "  {}", output::brief(&reason))),
            }
        }

        Err(Failure::usage(
            "\nNo files were written. Run `leasehold init --help` to list the options.",
        ))
    }

    /// Prompts for a list. `none` means an empty list. `counts` has the allowed lengths, or is empty to allow any.
    fn prompt_list<T>(
        &mut self,
        question: &str,
        default: &str,
        counts: &[usize],
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Vec<T>, Failure> {
        self.prompt(question, default, |answer| {
            let words = answer
                .split([',', ' '])
                .filter(|word| !["", "none"].contains(word));
            let all: Vec<T> = words.map(&parse).collect::<Result<_, _>>()?;
            if counts.is_empty() || counts.contains(&all.len()) {
                Ok(all)
            } else {
                let allowed: Vec<String> = counts.iter().map(ToString::to_string).collect();
                Err(format!(
                    "wrong number of values: got {}, expected {}",
                    all.len(),
                    allowed.join(" or ")
                ))
            }
        })
    }
}

/// Returns the name and prefix of each local interface that has a routable IPv6 address.
fn interfaces() -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (name, address, length) in local_addresses() {
        if let Ok(prefix) = Prefix::containing(address.to_bits(), length) {
            found.push((name, prefix.to_string()));
        }
    }
    found
}

fn parse_interface_name(word: &str) -> Result<String, String> {
    if word.contains('/') || word.parse::<Ipv6Addr>().is_ok() {
        return Err(format!(
            "`{word}` is not an interface name; enter a name such as eth0"
        ));
    }
    Ok(word.to_owned())
}

pub(super) fn prompt(
    command: &mut InitCommand,
    out: &mut impl Write,
    input: &mut impl BufRead,
) -> Result<(), Failure> {
    let mut prompter = Prompter { out, input };
    if command.store.is_empty() && command.address.is_none() && !command.start {
        let question =
            "Store node hostnames (three or five, or none to run everything on this machine)";
        command.store = prompter.prompt_list(question, "none", &[0, 1, 3, 5], parse_host)?;
    }

    if command.frontend.is_empty() && !command.store.is_empty() {
        let first = command.store[..command.store.len().min(2)].join(" ");
        command.frontend = prompter.prompt_list(
            "Frontend hostnames",
            &first,
            &(1..=26).collect::<Vec<_>>(),
            parse_host,
        )?;
    }

    let local_interfaces = interfaces();

    if command.interface.is_none() {
        let first = local_interfaces.first().map_or("none", |(name, _)| name);
        command.interface = prompter
            .prompt_list(
                "Frontend interface on the client link, or none",
                first,
                &[0, 1],
                parse_interface_name,
            )?
            .pop();
    }
    if command.relay_interface.is_none() {
        command.relay_interface = prompter
            .prompt_list(
                "Frontend interface for relayed messages",
                "none",
                &[0, 1],
                parse_interface_name,
            )?
            .pop();
    }

    let default_prefix = local_interfaces
        .iter()
        .find(|(name, _)| Some(name) == command.interface.as_ref())
        .map_or("", |(_, prefix)| prefix);
    command.prefix = Some(prompter.prompt(
        "IPv6 prefix of the client link",
        default_prefix,
        parse_prefix,
    )?);

    if command.delegate.is_none() {
        let length = command.delegated_length.unwrap_or(56);
        let wide_enough = |word: &str| match parse_prefix(word)? {
            prefix if prefix.len_bits() > length => Err(format!(
                "{prefix} is too small to contain a /{length}; enter a shorter prefix"
            )),
            prefix => Ok(prefix),
        };
        command.delegate = prompter
            .prompt_list(
                &format!("Prefix pool for delegation (one /{length} per router)"),
                "none",
                &[0, 1],
                wide_enough,
            )?
            .pop();
    }

    if command.dns.is_empty() {
        let address = |word: &str| {
            word.parse::<Ipv6Addr>()
                .map_err(|_| format!("`{word}` is not an IPv6 address"))
        };
        command.dns = prompter.prompt_list("DNS servers for clients", "none", &[], address)?;
    }

    if command.store.is_empty() && command.address.is_none() {
        let question = "Hostname or address of this machine, if other machines will join it";
        command.address = prompter
            .prompt_list(question, "none", &[0, 1], parse_address)?
            .pop();
    }

    if command.store.is_empty()
        && command.dir.is_none()
        && !command.start
        && require_systemd().is_ok()
    {
        command.start = output::confirm(
            "Start the services and serve clients now?",
            prompter.out,
            prompter.input,
        );
    }
    Ok(())
}
