//! Client classification (SV-157): compares message and relay fields byte for byte with the configuration, and
//! evaluates class expressions.
//!
//! If several relays supply a field, the one nearest the client wins; relay addresses match at every level. The work
//! is bounded by the configuration and the codec's limits. It is skipped if no classes are configured, and does not
//! allocate for up to four matches.
//!
//! See RFC 9915 §21.15 and §21.16, RFC 5970 §3.3, RFC 4649, RFC 4580 and RFC 6939.

use super::host;
use crate::codec::{Discard, RelayChain, RelayLevel};
use crate::engine::exchange::config::class_index::ClassIndex;
use crate::engine::exchange::message::Sender;
use crate::engine::leases::ClientLine;
use crate::engine::packet::Interface;
use leasehold_model::expression::{Evaluator, Facts, RelayFacts, ValueExpression};
use leasehold_model::host::Host;
use leasehold_model::identity::Device;
use leasehold_model::network::{Class, ClientField, ClientTest, Limits, Link, Network};
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::v1::TraceEvent;
use smallvec::SmallVec;
use std::sync::Arc;

/// Indexes of a client's classes, in configuration order.
pub(crate) type Classes = SmallVec<usize, 4>;

/// The configuration that applies to an admitted client.
pub(crate) struct ClientProfile {
    /// The hash used to look up its leases.
    pub(crate) client_hash: u64,
    /// Set if it is identified by its line.
    pub(crate) line: Option<ClientLine>,
    /// Set on links with `identify_by`.
    pub(crate) device: Option<Device>,
    pub(crate) host: Option<Arc<Host>>,
    pub(crate) classes: Classes,
    /// Overrides the link's limits.
    pub(crate) limits: Option<Limits>,
}

/// Inputs to classification other than the message.
#[derive(Clone, Copy)]
pub(crate) struct Environment<'a> {
    pub(crate) network: &'a Network,
    pub(crate) interfaces: &'a [Interface],
    pub(crate) link: &'a Link,
    pub(crate) host: Option<&'a Host>,
    /// The classes to which the link's lookup assigns a client without a host.
    pub(crate) listed: &'a [String],
    /// Set once leases are chosen.
    pub(crate) leased: Option<Leased<'a>>,
}

/// What is known about a client once its leases are chosen.
#[derive(Clone, Copy)]
pub(crate) struct Leased<'a> {
    /// The classes that it has already matched.
    pub(crate) classes: &'a [usize],
    /// The names of its leases' pools.
    pub(crate) pools: &'a [&'a str],
}

/// Classifies a client. One without a Client ID has no classes (SV-351).
#[inline]
pub(crate) fn classify(
    index: &ClassIndex,
    sender: Sender<'_, '_>,
    environment: Environment<'_>,
    event: Option<&mut TraceEvent>,
) -> Result<Classes, Discard> {
    if index.tests.is_empty() || sender.message.client_id.is_none() {
        return Ok(Classes::new());
    }
    evaluate(index, sender, environment, event)
}

fn evaluate(
    index: &ClassIndex,
    sender: Sender<'_, '_>,
    environment: Environment<'_>,
    mut event: Option<&mut TraceEvent>,
) -> Result<Classes, Discard> {
    let levels = sender.relay.map(RelayChain::levels).unwrap_or_default();
    let relays: SmallVec<_, 2> = levels.iter().map(relay_facts).collect();
    let mut facts = facts(sender, &environment, &relays);
    // Finding the MAC address scans the relay's options, so it is skipped if no class needs it.
    if index.needs_mac {
        facts.mac = host::mac_of(sender);
    }

    // Explanations use a separate evaluator, so that tracing does not consume the message's cost budget.
    let mut evaluator = Evaluator::new(&facts);
    let mut explainer = Evaluator::new(&facts);

    let host_classes = environment
        .host
        .map_or(environment.listed, |host| &host.settings().classes);
    let candidates = index.expressions.candidates(&facts);
    // A host may list a class whose expression is false, and a trace explains every class.
    let visits_all = !host_classes.is_empty() || event.is_some();

    for at in (0..index.tests.len()).filter(|at| visits_all || candidates.contains(*at)) {
        let class = &environment.network.classes[at];
        let tests = &index.tests[at];

        // Classes that depend on pools are evaluated in a second pass, once the leases are chosen.
        // That pass keeps the results of the first for all other classes.
        if class.needs_pools != environment.leased.is_some() {
            if environment
                .leased
                .is_some_and(|leased| leased.classes.contains(&at))
            {
                evaluator.classes.push(at);
            }
            continue;
        }

        let is_listed = host_classes.contains(&class.name);
        let failed = tests.iter().find(|test| is_listed || !passes(test, sender));
        let expression = if is_listed || failed.is_some() {
            None
        } else {
            class.expression.as_ref()
        };
        let holds = match expression {
            Some(expression) if candidates.contains(at) => evaluator.matches(expression),
            Some(_) => Ok(false),
            None => Ok(failed.is_none() && !tests.is_empty()),
        };
        let is_member = is_listed || holds == Ok(true);

        if let Some(event) = event.as_deref_mut() {
            explainer.classes.clone_from(&evaluator.classes);
            let parts = expression
                .map(|test| explainer.explain(test))
                .unwrap_or_default();
            trace_class(
                event,
                class,
                is_member,
                Evidence {
                    is_listed,
                    failed,
                    parts,
                },
            );
        }

        holds.map_err(|_| Discard::TestsTooCostly)?;
        if is_member {
            evaluator.classes.push(at);
        }
    }

    Ok(evaluator.classes)
}

/// Evaluates the link's naming rule, if any.
pub(crate) fn name_by_rule(
    sender: Sender<'_, '_>,
    environment: &Environment<'_>,
    classes: &Classes,
) -> Option<Vec<u8>> {
    value_of(
        environment.link.names.as_ref()?.rule.as_ref()?,
        sender,
        environment,
        classes,
    )
}

/// Evaluates an expression for a client of these classes. `None` if it is too costly or an argument is invalid.
pub(crate) fn value_of(
    expression: &ValueExpression,
    sender: Sender<'_, '_>,
    environment: &Environment<'_>,
    classes: &Classes,
) -> Option<Vec<u8>> {
    let levels = sender.relay.map(RelayChain::levels).unwrap_or_default();
    let relays: SmallVec<_, 2> = levels.iter().map(relay_facts).collect();
    let facts = Facts {
        mac: host::mac_of(sender),
        ..facts(sender, environment, &relays)
    };

    let mut evaluator = Evaluator::new(&facts);
    evaluator.classes.clone_from(classes);
    evaluator.value_of(expression)
}

fn relay_facts<'m>(level: &RelayLevel<'m>) -> RelayFacts<'m> {
    RelayFacts {
        link_address: level.header.link_address.octets(),
        peer_address: level.header.peer_address.octets(),
        options: level.options.as_bytes(),
    }
}

fn facts<'a>(
    sender: Sender<'a, '_>,
    environment: &Environment<'a>,
    relays: &'a [RelayFacts<'a>],
) -> Facts<'a> {
    let Sender {
        message, packet, ..
    } = sender;
    let interface = environment
        .interfaces
        .iter()
        .find(|interface| interface.index == packet.interface_index);

    Facts {
        message_type: message.kind.to_wire(),
        transaction_id: message.transaction_id.0,
        options: message.options.as_bytes(),
        relays,
        interface: interface.map_or("", |interface| &interface.name),
        source: packet.source.octets(),
        destination: packet.destination.octets(),
        len: packet.bytes.len(),
        link: &environment.link.name,
        mac: None,
        is_known: environment.host.is_some(),
        pools: environment.leased.map_or(&[], |leased| leased.pools),
    }
}

/// The lifetimes set by a client's host and classes. For each lifetime, the first setting wins.
pub(crate) fn lifetimes_of(
    network: &Network,
    ClientProfile { host, classes, .. }: &ClientProfile,
) -> LifetimeHint {
    let mut lifetimes = host
        .as_ref()
        .map(|host| host.settings().lifetimes)
        .unwrap_or_default();

    for class in classes.iter().map(|at| &network.classes[*at].lifetimes) {
        lifetimes.preferred = lifetimes.preferred.or(class.preferred);
        lifetimes.valid = lifetimes.valid.or(class.valid);
        lifetimes.timers = lifetimes.timers.or(class.timers);
    }
    lifetimes
}

/// The link's limits with class overrides applied; `None` if there are none. For each limit, the first class that
/// sets it wins.
pub(crate) fn limits_of(network: &Network, link: &Link, classes: &[usize]) -> Option<Limits> {
    // Apply the classes in reverse order, so that earlier ones overwrite later ones.
    let mut limits: Option<Limits> = None;
    for at in classes.iter().rev() {
        if let Some(overrides) = network.classes[*at].limits.as_ref() {
            limits = Some(limits.unwrap_or(link.limits).with(Some(overrides)));
        }
    }
    limits
}

/// The Preference of the first of these classes that has one.
pub(crate) fn preference_of(network: &Network, classes: &[usize]) -> Option<u8> {
    classes
        .iter()
        .find_map(|at| network.classes[*at].preference)
}

/// Whether the message has one of the test's values in the test's field.
fn passes(test: &ClientTest, sender: Sender<'_, '_>) -> bool {
    let Sender {
        message,
        relay,
        packet,
    } = sender;
    let matches = |field: &[u8]| {
        test.values
            .binary_search_by(|value| value.as_slice().cmp(field))
            .is_ok()
    };

    let levels = relay.map(RelayChain::levels).unwrap_or_default();
    let innermost = |field: for<'l> fn(&RelayLevel<'l>) -> Option<&'l [u8]>| {
        levels.iter().rev().find_map(field).is_some_and(matches)
    };

    match test.field {
        ClientField::Unspecified => false,
        ClientField::Duid => message.client_id.is_some_and(matches),
        // A value is an enterprise number followed by one item of that enterprise's Vendor Class.
        ClientField::VendorClass => message.has_vendor_class(|enterprise, item| {
            let field = || enterprise.iter().chain(item);
            test.values
                .binary_search_by(|value| value.iter().cmp(field()))
                .is_ok()
        }),
        ClientField::UserClass => message.has_user_class(matches),
        ClientField::Architecture => message.architectures().iter().any(|kind| matches(kind)),
        ClientField::LinkLayer => {
            relay
                .and_then(RelayChain::client_link_layer)
                .is_some_and(matches)
                || sender
                    .direct_link_layer()
                    .is_some_and(|direct| matches(&direct))
        }
        ClientField::Relay => {
            // The outermost relay's address is the datagram's source. Each other relay's is the
            // peer-address of the level around it.
            let inner = levels
                .split_last()
                .map(|(_, outer)| outer)
                .unwrap_or_default();
            relay.is_some() && matches(&packet.source.octets())
                || inner
                    .iter()
                    .any(|outer| matches(&outer.header.peer_address.octets()))
        }
        ClientField::RelayId => innermost(|level| level.relay_id),
        ClientField::InterfaceId => innermost(|level| level.interface_id),
        ClientField::RemoteId => innermost(|level| level.remote_id),
        ClientField::SubscriberId => innermost(|level| level.subscriber_id),
    }
}

/// Maximum bytes of class test output per event, so that one second's events fit in one message.
const TESTS_LEN_MAX: usize = 16 << 10;

const MORE_TESTS: &str = "further classes are not shown";

/// Maximum classes listed per event.
const CLASSES_MAX: usize = 128;

/// Limits on the tests shown for one expression. The last tests are kept, because they decide the result.
const PARTS_MAX: usize = 12;

const TEST_CHARS_MAX: usize = 1200;

/// What decided whether a client is in a class.
struct Evidence<'a> {
    /// The client's host or lookup lists the class.
    is_listed: bool,
    /// The first field test that failed. Meaningless if the class is listed.
    failed: Option<&'a ClientTest>,
    /// The tests that the class's expression evaluated.
    parts: Vec<String>,
}

/// Records whether the client is in a class, and why.
fn trace_class(event: &mut TraceEvent, class: &Class, is_member: bool, evidence: Evidence<'_>) {
    let Evidence {
        is_listed,
        failed,
        mut parts,
    } = evidence;

    if is_member && event.classes.len() < CLASSES_MAX && !event.classes.contains(&class.name) {
        event.classes.push(class.name.clone());
    }

    if event.tests.iter().map(String::len).sum::<usize>() >= TESTS_LEN_MAX {
        if event.tests.last().is_some_and(|last| last != MORE_TESTS) {
            event.tests.push(MORE_TESTS.to_owned());
        }
        return;
    }

    if parts.len() > PARTS_MAX {
        let omitted = parts.len() - PARTS_MAX + 1;
        parts.splice(..omitted, [format!("{omitted} tests")]);
    }

    let why = match failed {
        _ if is_listed => "its host reservation or lookup lists the class".to_owned(),
        Some(test) => {
            format!(
                "its {} matches none of the values",
                test.field
                    .as_str_name()
                    .replace("CLIENT_FIELD_", "")
                    .to_lowercase()
            )
        }
        None if !class.has_test() => "the class has no test".to_owned(),
        None if parts.is_empty() => "all keys match".to_owned(),
        None => parts.join("; ").chars().take(TEST_CHARS_MAX).collect(),
    };

    event.tests.push(format!(
        "{}: {}, {why}",
        class.name,
        if is_member { "yes" } else { "no" }
    ));
}
