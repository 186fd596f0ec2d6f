//! `leasehold trace`: shows how the frontends handle one client's messages, in real time.
//!
//! Each event is printed immediately, as a text block or a JSON line.

use std::io::Write;
use std::net::Ipv6Addr;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use leasehold_client::StoreAccess;
use leasehold_client::selectors::{LinkLayer, parse_duid};
use leasehold_client::trace::{Line, each_line, text};
use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_common::output::print_to;
use leasehold_config::{hardware_address_hint, parse_duration};
use leasehold_proto::trace::TracedClient;
use leasehold_proto::types::Duid;

/// Arguments of `leasehold trace`.
#[derive(Args, Debug)]
pub(crate) struct TraceArguments {
    #[command(flatten)]
    client: ClientSelector,
    /// How long to trace, such as 30s, 10m or 2h (at most 1d).
    #[arg(long = "for", value_name = "DURATION", default_value = "10m", value_parser = parse_duration)]
    span: Duration,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
struct ClientSelector {
    /// Trace the client with this DUID (colons or dashes are optional).
    #[arg(long, value_parser = parse_duid, value_name = "HEX")]
    duid: Option<Duid>,
    /// Trace the client with this hardware address, such as 02:00:5e:10:00:01.
    ///
    /// The address must be reported by the relay (RFC 6939) or contained in the client's DUID.
    #[arg(long, visible_alias = "mac", value_name = "MAC")]
    link_layer: Option<LinkLayer>,
    /// Trace the client with this IPv6 address, usually its link-local address.
    ///
    /// Matches the source address, or the innermost peer-address of a relayed message.
    #[arg(long, value_name = "ADDRESS")]
    peer: Option<Ipv6Addr>,
    /// Trace every client on the line with this Interface-Id, Remote-Id or Subscriber-Id.
    ///
    /// Write it as for `leasehold find`.
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    line: Option<String>,
}

impl TraceArguments {
    /// A hint to print first, if the given DUID looks like a hardware address.
    pub(super) fn hint(&self) -> Option<String> {
        let hint = hardware_address_hint(self.client.duid.as_ref()?)?;
        Some(format!(
            "{hint}; to trace a hardware address, use --link-layer"
        ))
    }
}

impl ClientSelector {
    fn client(&self) -> Option<TracedClient> {
        if let Some(duid) = &self.duid {
            Some(TracedClient::Duid(duid.clone()))
        } else if let Some(mac) = &self.link_layer {
            Some(TracedClient::LinkLayer(mac.0.clone()))
        } else if let Some(address) = self.peer {
            Some(TracedClient::Peer(address.to_bits()))
        } else {
            self.line.clone().map(TracedClient::Line)
        }
    }
}

/// Prints events until the duration has elapsed.
pub(crate) async fn run(
    output: Output,
    access: &StoreAccess,
    arguments: &TraceArguments,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let print = async |line: &Line| print_to(out, output.render_item(line, text::block)?);
    each_line(access, arguments.client.client(), arguments.span, print).await
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Arguments {
        #[command(flatten)]
        trace: TraceArguments,
    }

    fn parse(line: &[&str]) -> Result<TraceArguments, clap::Error> {
        Arguments::try_parse_from([&["trace"], line].concat()).map(|arguments| arguments.trace)
    }

    #[test]
    fn exactly_one_client_selector_is_required() {
        let client = |line: &[&str]| parse(line).unwrap().client.client().unwrap();
        assert_eq!(
            client(&["--duid", "00:01:aa"]),
            TracedClient::Duid(Duid::new(&[0, 1, 0xaa]).unwrap())
        );
        assert_eq!(
            client(&["--link-layer", "02-00-5e-10-00-01"]),
            TracedClient::LinkLayer(vec![2, 0, 0x5e, 16, 0, 1])
        );
        assert_eq!(
            client(&["--peer", "fe80::1", "--for", "2h"]),
            TracedClient::Peer(0xfe80 << 112 | 1)
        );
        assert_eq!(
            parse(&["--peer", "::1"]).unwrap().span,
            Duration::from_secs(600)
        );
        for wrong in [
            &[][..],
            &["--duid", "0001aa", "--peer", "::1"],
            &["--link-layer", "02:"],
            &["--link-layer", "zz:00"],
            &["--link-layer", "+1:+2"],
            &["--duid", "0001+a"],
            &["--peer", "::1", "--for", "long"],
        ] {
            assert!(parse(wrong).is_err(), "{wrong:?}");
        }
    }
}
