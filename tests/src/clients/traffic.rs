//! Captures the traffic on the frontends' link and pairs each Reply with its request.
//!
//! Clients are identified by link-local address, which relays preserve as the peer-address. A Reply is paired with
//! the client's last message with the same transaction ID. This also works for clients that reuse an ID across
//! message types, provided they wait for each response before sending the next type.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;

use crate::dhcp::{CLIENT_PORT, Parsed, SERVER_PORT, code, kind};
use crate::netns::{Capture, Datagram, Lab, Prefix};

/// A message and the Reply to it.
#[derive(Clone, Debug)]
pub struct Exchange {
    /// The type of the message, one of [`kind`].
    pub msg_type: u8,
    /// Capture time of the first transmission.
    pub since: Duration,
    /// Capture time of the Reply.
    pub at: Duration,
    /// Source of the Reply.
    pub from: Ipv6Addr,
    pub reply: Parsed,
}

/// A summary of the Replies that a client received.
#[derive(Clone, Debug, Default)]
pub struct ReplySummary {
    /// Addresses and prefixes with a valid lifetime.
    pub leases: BTreeSet<Prefix>,
    /// The same leases in order of first assignment.
    pub in_order: Vec<Prefix>,
    /// The longest wait from a message's first transmission to the Reply.
    pub wait: Duration,
    /// Capture time of the last Reply.
    pub at: Duration,
    /// Sources of the Replies.
    pub from: BTreeSet<Ipv6Addr>,
    /// The largest number of relay levels around a Reply.
    pub levels: usize,
}

#[derive(Clone, Debug)]
pub struct CapturedReconfigure {
    pub at: Duration,
    pub from: Ipv6Addr,
    pub message: Parsed,
    /// The raw datagram, including any relay levels.
    pub payload: Vec<u8>,
}

#[derive(Debug, Default)]
struct Record {
    sent: Vec<(Duration, u8, u32)>,
    exchanges: Vec<Exchange>,
    reconfigures: Vec<CapturedReconfigure>,
    accepts_reconfigure: bool,
}

/// The capture on the frontends' link.
#[derive(Debug)]
pub struct Traffic {
    records: Arc<Mutex<BTreeMap<Ipv6Addr, Record>>>,
    capture: Capture,
}

impl Traffic {
    /// Starts the capture.
    ///
    /// # Errors
    /// When the kernel refuses the capture.
    pub fn open(lab: &Lab) -> Result<Self> {
        let records = Arc::new(Mutex::new(BTreeMap::new()));
        let seen = Arc::clone(&records);
        let capture = lab.capture("near", move |datagram| {
            record_datagram(&mut seen.lock(), datagram);
        })?;
        Ok(Self { records, capture })
    }

    /// Stops the capture. Dropped frames would invalidate checks that a message was never sent.
    ///
    /// # Errors
    ///
    /// If the kernel dropped frames, or the capture failed.
    pub fn close(self) -> Result<()> {
        let missed = self.capture.stop()?;
        ensure!(missed == 0, "the capture missed {missed} frames");
        Ok(())
    }

    /// Counts a client's messages of this type from `since` on. A message relayed to two servers counts twice.
    #[must_use]
    pub fn count_sent(&self, client: Ipv6Addr, msg_type: u8, since: Duration) -> usize {
        self.with_record(client, |record| {
            record
                .sent
                .iter()
                .filter(|(at, kind, _)| *kind == msg_type && *at >= since)
                .count()
        })
    }

    /// Counts a client's transactions of this type from `since` on. Undercounts if the client reuses an ID.
    #[must_use]
    pub fn count_transactions(&self, client: Ipv6Addr, msg_type: u8, since: Duration) -> usize {
        self.with_record(client, |record| {
            let of_kind = record
                .sent
                .iter()
                .filter(|(at, kind, _)| *kind == msg_type && *at >= since);
            of_kind.map(|(.., id)| *id).collect::<BTreeSet<_>>().len()
        })
    }

    /// When a client first sent this message type, from `since` on.
    #[must_use]
    pub fn first_sent(&self, client: Ipv6Addr, msg_type: u8, since: Duration) -> Option<Duration> {
        self.with_record(client, |record| {
            record
                .sent
                .iter()
                .find(|(at, kind, _)| *kind == msg_type && *at >= since)
                .map(|(at, ..)| *at)
        })
    }

    /// A client's first completed exchange of this type from `since` on.
    #[must_use]
    pub fn first_exchange(
        &self,
        client: Ipv6Addr,
        msg_type: u8,
        since: Duration,
    ) -> Option<Exchange> {
        self.with_record(client, |record| {
            record
                .exchanges
                .iter()
                .find(|exchange| exchange.msg_type == msg_type && exchange.at >= since)
                .cloned()
        })
    }

    /// Summarises the Replies to these message types from `since` on.
    #[must_use]
    pub fn summarize_replies(
        &self,
        client: Ipv6Addr,
        msg_types: &[u8],
        since: Duration,
    ) -> ReplySummary {
        let mut summary = ReplySummary::default();
        self.with_record(client, |record| {
            for exchange in record
                .exchanges
                .iter()
                .filter(|e| msg_types.contains(&e.msg_type) && e.at >= since)
            {
                for lease in exchange.reply.assigned() {
                    if summary.leases.insert(lease) {
                        summary.in_order.push(lease);
                    }
                }
                summary.wait = summary.wait.max(exchange.at.saturating_sub(exchange.since));
                summary.at = summary.at.max(exchange.at);
                summary.from.insert(exchange.from);
                summary.levels = summary.levels.max(exchange.reply.levels.len());
            }
        });
        summary
    }

    /// The Reconfigures sent to a client from `since` on, oldest first.
    #[must_use]
    pub fn reconfigures(&self, client: Ipv6Addr, since: Duration) -> Vec<CapturedReconfigure> {
        self.with_record(client, |record| {
            record
                .reconfigures
                .iter()
                .filter(|reconfigure| reconfigure.at >= since)
                .cloned()
                .collect()
        })
    }

    /// Whether a client has ever sent Reconfigure Accept.
    #[must_use]
    pub fn accepts_reconfigure(&self, client: Ipv6Addr) -> bool {
        self.with_record(client, |record| record.accepts_reconfigure)
    }

    fn with_record<T: Default>(&self, client: Ipv6Addr, f: impl FnOnce(&Record) -> T) -> T {
        let records = self.records.lock();
        records.get(&client).map(f).unwrap_or_default()
    }
}

/// The current time on the capture's clock.
///
/// # Errors
///
/// If the clock is before 1970.
pub fn now() -> Result<Duration> {
    SystemTime::UNIX_EPOCH
        .elapsed()
        .context("the clock is before 1970")
}

fn record_datagram(records: &mut BTreeMap<Ipv6Addr, Record>, datagram: &Datagram<'_>) {
    let Ok(message) = Parsed::new(datagram.payload) else {
        return;
    };

    if message.kind == kind::REPLY {
        if datagram.source.1 != SERVER_PORT {
            return;
        }
        let client = message.peer().unwrap_or(datagram.destination.0);
        let Some(record) = records.get_mut(&client) else {
            return;
        };
        let Some(msg_type) = record
            .sent
            .iter()
            .rev()
            .find(|(.., id)| *id == message.transaction_id)
        else {
            return;
        };

        let msg_type = msg_type.1;
        let before = record.exchanges.iter().rev();
        let before = before
            .filter(|exchange| {
                exchange.msg_type == msg_type
                    && exchange.reply.transaction_id == message.transaction_id
            })
            .map(|exchange| exchange.at)
            .next();
        let since = record
            .sent
            .iter()
            .find(|(at, kind, id)| {
                *kind == msg_type && *id == message.transaction_id && before.is_none_or(|b| *at > b)
            })
            .map_or(datagram.at, |(at, ..)| *at);

        let at = datagram.at;
        let from = datagram.source.0;
        record.exchanges.push(Exchange {
            msg_type,
            since,
            at,
            from,
            reply: message,
        });
    } else if message.kind == kind::RECONFIGURE {
        let at = datagram.at;
        let from = datagram.source.0;
        let payload = datagram.payload.to_vec();
        let client = message.peer().unwrap_or(datagram.destination.0);
        records
            .entry(client)
            .or_default()
            .reconfigures
            .push(CapturedReconfigure {
                at,
                from,
                message,
                payload,
            });
    } else if datagram.destination.1 == SERVER_PORT || datagram.source.1 == CLIENT_PORT {
        let client = message.peer().unwrap_or(datagram.source.0);
        let record = records.entry(client).or_default();
        record
            .sent
            .push((datagram.at, message.kind, message.transaction_id));
        record.accepts_reconfigure |= message.option(code::RECONF_ACCEPT).is_some();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn capture(records: &mut BTreeMap<Ipv6Addr, Record>, at: u64, kind: u8, id: u8) {
        let client: Ipv6Addr = "fe80::c".parse().unwrap();
        let server: Ipv6Addr = "fe80::a".parse().unwrap();
        let (source, destination) = if kind == kind::REPLY {
            ((server, SERVER_PORT), (client, CLIENT_PORT))
        } else {
            ((client, CLIENT_PORT), (server, SERVER_PORT))
        };
        let payload = [kind, 0, 0, id];
        record_datagram(
            records,
            &Datagram {
                at: Duration::from_secs(at),
                source,
                destination,
                payload: &payload,
            },
        );
    }

    #[test]
    fn reply_is_paired_by_id_and_timed_from_first_transmission() {
        let mut records = BTreeMap::new();
        let messages = [
            (1, kind::REQUEST, 7),
            (2, kind::REPLY, 7),
            (20, kind::RENEW, 7),
            (30, kind::RENEW, 7),
            (31, kind::REPLY, 7),
            (50, kind::RENEW, 7),
            (51, kind::REPLY, 7),
            (52, kind::REPLY, 9),
        ];
        for (at, kind, id) in messages {
            capture(&mut records, at, kind, id);
        }
        let record = records.values().next().unwrap();
        let waits: Vec<_> = record
            .exchanges
            .iter()
            .map(|e| (e.msg_type, (e.at - e.since).as_secs()))
            .collect();
        assert_eq!(
            waits,
            [(kind::REQUEST, 1), (kind::RENEW, 11), (kind::RENEW, 1)]
        );
    }

    #[test]
    fn reconfigure_is_recorded_for_its_recipient() {
        let client: Ipv6Addr = "fe80::c".parse().unwrap();
        let server: Ipv6Addr = "fe80::a".parse().unwrap();
        let payload = [kind::RECONFIGURE, 0, 0, 0];
        let source = (server, SERVER_PORT);
        let destination = (client, CLIENT_PORT);
        let mut records = BTreeMap::new();
        record_datagram(
            &mut records,
            &Datagram {
                at: Duration::from_secs(3),
                source,
                destination,
                payload: &payload,
            },
        );
        let record = &records[&client];
        assert!(
            record.sent.is_empty() && records.len() == 1,
            "it is not a client message"
        );
        let reconfigures: Vec<_> = record
            .reconfigures
            .iter()
            .map(|p| (p.at.as_secs(), p.from, &p.payload[..]))
            .collect();
        assert_eq!(reconfigures, [(3, server, &payload[..])]);
    }
}
