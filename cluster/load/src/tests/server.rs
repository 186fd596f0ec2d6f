//! A minimal DHCPv6 server without sockets, which can inject one kind of fault.

use leasehold_frontend_core::codec::encode::{EncodeError, Writer};
use leasehold_frontend_core::codec::ia::{IaKind, LeaseTimes, Timers};
use leasehold_frontend_core::codec::message::{ClientMessage, MessageKind};
use leasehold_frontend_core::codec::wire::{msg, opt, status};
use leasehold_frontend_core::codec::{decode, encode_relay_reply};
use leasehold_proto::types::Prefix;

/// The fault or refusal to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quirk {
    None,
    /// Every client gets the same lease.
    SameLease,
    /// Replies carry a different Server Identifier.
    OtherServer,
    /// IAs are omitted.
    NoIas,
    /// T1 is above T2.
    Timers,
    /// The preferred lifetime is above the valid one.
    Lifetimes,
    /// Renews are answered with NoBinding.
    NoBinding,
    /// There are no free leases.
    Exhausted,
    /// The Client Identifier is omitted.
    NoClientId,
}

pub(super) const SERVER_DUID: [u8; 6] = [0, 3, 0, 1, 9, 9];

pub(super) struct Server {
    pub(super) quirk: Quirk,
    pub(super) valid_secs: u32,
    /// Whether a Solicit with Rapid Commit is answered with a Reply.
    pub(super) rapid_commit: bool,
}

impl Server {
    pub(super) fn new(quirk: Quirk) -> Self {
        Self {
            quirk,
            valid_secs: 1000,
            rapid_commit: false,
        }
    }

    pub(super) fn respond(&self, datagram: &[u8]) -> Option<Vec<u8>> {
        let decoded = decode(datagram).expect("client messages are valid");
        let mut bytes = Vec::new();
        let mut out = Writer::new(&mut bytes, 1232);
        let message = &decoded.message;
        match &decoded.relay {
            None => self.write(message, &mut out),
            Some(chain) => encode_relay_reply(chain, &mut out, |out| self.write(message, out)),
        }
        .expect("the response fits");
        Some(bytes)
    }

    fn write(&self, message: &ClientMessage<'_>, out: &mut Writer<'_>) -> Result<(), EncodeError> {
        let client = message.client_id.expect("clients send a Client Identifier");
        let [.., a, b, c, d] = *client else {
            panic!("DUID too short")
        };
        let number = match self.quirk {
            Quirk::SameLease => 0,
            _ => u32::from_be_bytes([a, b, c, d]),
        };
        let rapid = message.rapid_commit && self.rapid_commit;
        let advertises = message.kind == MessageKind::Solicit && !rapid;
        out.message(
            if advertises {
                msg::ADVERTISE
            } else {
                msg::REPLY
            },
            message.transaction_id,
        )?;
        if self.quirk != Quirk::NoClientId {
            out.option(opt::CLIENT_ID, client)?;
        }
        let other = self.quirk == Quirk::OtherServer && !advertises;
        out.option(
            opt::SERVER_ID,
            if other {
                &[0, 3, 0, 1, 7, 7]
            } else {
                &SERVER_DUID
            },
        )?;
        if rapid {
            out.option(opt::RAPID_COMMIT, &[])?;
        }
        if message.kind == MessageKind::Release {
            return out.status_code(status::SUCCESS, "");
        }
        if self.quirk == Quirk::NoIas {
            return Ok(());
        }
        let extends = matches!(message.kind, MessageKind::Renew | MessageKind::Rebind);
        for ia in &message.ias {
            let t1_secs = if self.quirk == Quirk::Timers {
                900
            } else {
                self.valid_secs / 2
            };
            out.begin_ia(
                ia.kind,
                ia.iaid,
                Timers {
                    t1_secs,
                    t2_secs: self.valid_secs * 8 / 10,
                },
            )?;
            if self.quirk == Quirk::Exhausted {
                out.status_code(status::NO_ADDRS_AVAIL, "none left")?;
            } else if extends && self.quirk == Quirk::NoBinding {
                out.status_code(status::NO_BINDING, "who are you?")?;
            } else {
                let preferred_secs = self.valid_secs + u32::from(self.quirk == Quirk::Lifetimes);
                let times = LeaseTimes {
                    preferred_secs,
                    valid_secs: self.valid_secs,
                };
                let lease = lease_of(number, ia.kind);
                match ia.kind {
                    IaKind::Na => out.ia_address(lease.bits(), times)?,
                    IaKind::Pd => out.ia_prefix(lease.bits(), lease.len_bits(), times)?,
                }
            }
            out.end_option()?;
        }
        Ok(())
    }
}

/// The lease that a client gets.
pub(super) fn lease_of(client: u32, kind: IaKind) -> Prefix {
    let net: Prefix = "2001:db8::/32".parse().expect("it is a prefix");
    match kind {
        IaKind::Na => Prefix::address(net.bits() | 0x1_0000 | u128::from(client)),
        IaKind::Pd => {
            Prefix::new(net.bits() | 1 << 95 | u128::from(client) << 72, 56).expect("no host bits")
        }
    }
}
