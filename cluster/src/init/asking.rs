//! The questions of `leasehold init`, for what its options leave open.

use std::io::{BufRead, Write};
use std::net::Ipv6Addr;

use nix::ifaddrs::getifaddrs;

use super::InitCommand;
use super::site::{parse_host, parse_prefix};
use crate::exit::{ExitKind, Failure};
use crate::output;

/// How often a question is asked before the command gives up.
const TRIES: usize = 5;

struct Talk<'t, W, R> {
    out: &'t mut W,
    input: &'t mut R,
}

impl<W: Write, R: BufRead> Talk<'_, W, R> {
    /// Asks until the answer can be read. An empty answer stands for `default`.
    fn ask<T>(
        &mut self,
        question: &str,
        default: &str,
        read: impl Fn(&str) -> Result<T, String>,
    ) -> Result<T, Failure> {
        for _ in 0..TRIES {
            let shown = if default.is_empty() { String::new() } else { format!(" [{default}]") };
            let _ = write!(self.out, "{question}{shown}: ").and_then(|()| self.out.flush());
            let mut answer = String::new();
            if !self.input.read_line(&mut answer).is_ok_and(|len| len > 0) {
                break;
            }
            match read(Some(answer.trim()).filter(|answer| !answer.is_empty()).unwrap_or(default)) {
                Ok(answer) => return Ok(answer),
                Err(why) => drop(writeln!(self.out, "  {}", output::harmless(&why))),
            }
        }
        Err(Failure::new(
            ExitKind::Usage,
            "\nNo files were written. Run `leasehold init --help` to list the options.",
        ))
    }

    /// Asks for a list; `none` is the empty one.
    fn ask_all<T>(
        &mut self,
        question: &str,
        default: &str,
        counts: &[usize],
        read: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Vec<T>, Failure> {
        self.ask(question, default, |answer| {
            let words = answer.split([',', ' ']).filter(|word| !["", "none"].contains(word));
            let all: Vec<T> = words.map(&read).collect::<Result<_, _>>()?;
            if counts.is_empty() || counts.contains(&all.len()) {
                Ok(all)
            } else {
                let allowed: Vec<String> = counts.iter().map(ToString::to_string).collect();
                Err(format!("wrong number of values: got {}, expected {}", all.len(), allowed.join(" or ")))
            }
        })
    }
}

/// The interfaces of this machine that have a routed IPv6 address, each with its prefix.
fn interfaces() -> Vec<(String, String)> {
    let routed = getifaddrs().into_iter().flatten().filter_map(|interface| {
        let (address, mask) =
            (interface.address?.as_sockaddr_in6()?.ip(), interface.netmask?.as_sockaddr_in6()?.ip());
        let prefix = format!("{}/{}", address & mask, mask.to_bits().count_ones());
        (!address.is_loopback() && !address.is_unicast_link_local())
            .then_some((interface.interface_name, prefix))
    });
    routed.collect()
}

pub(super) fn ask(
    command: &mut InitCommand,
    out: &mut impl Write,
    input: &mut impl BufRead,
) -> Result<(), Failure> {
    let mut talk = Talk { out, input };
    if command.store.is_empty() && !command.start {
        let question = "Store node hostnames (three or five, or none to run everything on this machine)";
        command.store = talk.ask_all(question, "none", &[0, 1, 3, 5], parse_host)?;
    }
    if command.frontend.is_empty() && !command.store.is_empty() {
        let first = command.store[..command.store.len().min(2)].join(" ");
        command.frontend =
            talk.ask_all("Frontend hostnames", &first, &(1..=26).collect::<Vec<_>>(), parse_host)?;
    }
    let here = interfaces();
    let name = |word: &str| {
        if word.contains('/') || word.parse::<Ipv6Addr>().is_ok() {
            Err(format!("`{word}` is not an interface name; enter a name such as eth0"))
        } else {
            Ok(word.to_owned())
        }
    };
    if command.interface.is_none() {
        let first = here.first().map_or("none", |(name, _)| name);
        command.interface =
            talk.ask_all("Frontend interface on the client link, or none", first, &[0, 1], name)?.pop();
    }
    if command.relay_interface.is_none() {
        command.relay_interface =
            talk.ask_all("Frontend interface for relayed messages", "none", &[0, 1], name)?.pop();
    }
    let own = here
        .iter()
        .find(|(name, _)| Some(name) == command.interface.as_ref())
        .map_or("", |(_, prefix)| prefix);
    command.prefix = Some(talk.ask("IPv6 prefix of the client link", own, parse_prefix)?);
    if command.delegate.is_none() {
        let length = command.delegated_length.unwrap_or(56);
        let wide_enough = |word: &str| match parse_prefix(word)? {
            prefix if prefix.len_bits() > length => {
                Err(format!("{prefix} is too small to contain a /{length}; enter a shorter prefix"))
            }
            prefix => Ok(prefix),
        };
        command.delegate = talk
            .ask_all(
                &format!("Prefix pool for delegation (one /{length} per router)"),
                "none",
                &[0, 1],
                wide_enough,
            )?
            .pop();
    }
    if command.dns.is_empty() {
        let address =
            |word: &str| word.parse::<Ipv6Addr>().map_err(|_| format!("`{word}` is not an IPv6 address"));
        command.dns = talk.ask_all("DNS servers for clients", "none", &[], address)?;
    }
    if command.store.is_empty()
        && command.dir.is_none()
        && !command.start
        && super::start::need_systemd().is_ok()
    {
        command.start = output::ask("Start the services and serve clients now?", talk.out, talk.input);
    }
    Ok(())
}
