//! Why a message cannot be read, or gets no answer: one reason for each cause, with a stable name and index.
//!
//! The reasons of the decoder, of the checks and of the engine stand in one list, so that one array of
//! `Discard::COUNT` counters holds them all. A bad message normally gets no answer (SV-131). The names are part of the
//! metrics: new ones may be added, but none is changed. Source: RFC 9915 §16.

macro_rules! discards {
    ($($(#[$doc:meta])* $variant:ident => $name:literal, $text:literal;)+) => {
        /// The reason why a message got no answer.
        ///
        /// Order of variants is the order of [`Discard::ALL`] and of [`Discard::index`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, thiserror::Error)]
        pub enum Discard {
            $($(#[$doc])* #[error($text)] $variant,)+
        }

        impl Discard {
            /// Every reason, in index order, each once.
            pub const ALL: &'static [Discard] = &[$(Discard::$variant,)+];

            /// The name used in metrics: snake_case, stable.
            pub const fn name(self) -> &'static str {
                match self { $(Discard::$variant => $name,)+ }
            }
        }
    };
}

discards! {
    /// Longer than any UDP payload (SEC-06).
    OversizedDatagram => "oversized_datagram", "the datagram is longer than 65535 octets";
    /// Ends inside the fixed header of a message or relay level.
    TruncatedHeader => "truncated_header", "the message ends inside its header";
    /// An option runs past its container, or a header of an option is cut (SV-111).
    TruncatedOption => "truncated_option", "an option runs past the end of its container";
    /// An option whose length its definition does not allow (SV-111).
    BadOptionLength => "bad_option_length", "an option has a length that its definition does not allow";
    /// A Client or Server Identifier outside 3..=130 octets (SV-106).
    BadDuidLength => "bad_duid_length", "a DUID is shorter than 3 or longer than 130 octets";
    /// A prefix length above 128.
    BadPrefixLength => "bad_prefix_length", "a prefix length is above 128";
    /// More options than [`super::wire::OPTIONS_MAX`] (SEC-06).
    TooManyOptions => "too_many_options", "the message holds more options than are read";
    /// More IAs than [`super::wire::IAS_MAX`] (SEC-06).
    TooManyIas => "too_many_ias", "the message holds more IAs than are read";
    /// A list of option codes longer than [`super::wire::CODES_MAX`] (SEC-06).
    TooManyCodes => "too_many_codes", "a list of requested options is longer than is read";
    /// More relay levels than [`super::wire::RELAY_LEVELS_MAX`] (SV-175).
    RelayTooDeep => "relay_too_deep", "more relay levels than are read";
    /// A Relay-forward or Relay-reply without a Relay Message option.
    RelayWithoutMessage => "relay_without_message", "a Relay-forward carries no Relay Message";
    /// A message type that only servers send (docs/requirements.md#messages-that-are-discarded).
    ServerMessage => "server_message", "the message type is one that servers send";
    /// A registered message type that this server does not serve, or that is not expected from a server.
    UnsupportedMessage => "unsupported_message", "the message type is not served here";
    /// A message type nobody has registered (SV-108).
    UnknownMessage => "unknown_message", "the message type is unknown";
    /// No Client Identifier where one is required.
    NoClientId => "no_client_id", "a Client Identifier is required and absent";
    /// No Server Identifier where one is required.
    NoServerId => "no_server_id", "a Server Identifier is required and absent";
    /// A Server Identifier where none may stand.
    UnexpectedServerId => "unexpected_server_id", "a Server Identifier stands where none may";
    /// The Server Identifier names another server.
    OtherServer => "other_server", "the Server Identifier names another server";
    /// An Information-request with an IA_NA or IA_PD.
    IaInInformationRequest => "ia_in_information_request", "an Information-request contains an IA";
    /// An Addr-reg-inform with an Option Request (RFC 9686 §4.2).
    OroInRegistration => "oro_in_registration", "a registration asks for options";
    /// An Addr-reg-inform without an IA Address at top level, or with several.
    RegistrationAddress => "registration_address", "a registration does not name exactly one address";
    /// An Addr-reg-inform about another address than it comes from.
    RegistrationSource => "registration_source", "a registration does not come from the address that it names";
    /// An Addr-reg-inform on a link where addresses are not registered.
    RegistrationOff => "registration_off", "addresses are not registered on the link";
    /// An address outside the on-link prefixes of its client's link (RFC 9686 §4.2.1).
    RegistrationOffLink => "registration_off_link", "the address to be registered is not of the link";
    /// An address that is leased (RFC 9686 §4.2.1).
    RegistrationLeased => "registration_leased", "the address to be registered is leased";
    /// More registrations than a client may have, or than are kept.
    TooManyRegistrations => "too_many_registrations", "too many addresses are registered";
    /// Nothing can be recorded now: the leases are not loaded yet, or the session is ending.
    RegistrationNotNow => "registration_not_now", "no registration can be recorded now";
    /// A direct client message sent to a unicast address (SV-134).
    UnicastDestination => "unicast_destination", "a client message was sent to a unicast address";
    /// A Relay-forward from a source or interface where relays are not allowed (SEC-04, SEC-05).
    RelayNotAllowed => "relay_not_allowed", "Relay-forwards are not accepted from there";
    /// A client that the configuration does not allow (SEC-10).
    ClientNotAllowed => "client_not_allowed", "policy does not allow this client";
    /// The expressions of the classes need more steps for the message than it may cost (SEC-06).
    TestsTooCostly => "tests_too_costly", "the tests of the classes cost too much for this message";
    /// The client or relay sends more messages than it may (SEC-01).
    RateLimited => "rate_limited", "the sender exceeds its message rate";
    /// No network configuration has come from the store yet.
    NoConfiguration => "no_configuration", "no network configuration is loaded yet";
    /// No configured link matches (SV-155).
    NoLink => "no_link", "no configured link matches the message";
    /// A Confirm whose link is unknown (SV-322).
    UnknownLinkConfirm => "unknown_link_confirm", "a Confirm came from an unknown link";
    /// A Confirm without any address (SV-322).
    ConfirmWithoutAddress => "confirm_without_address", "a Confirm names no address";
    /// The partner is to answer this message.
    NotOurs => "not_ours", "the partner answers this message";
    /// The session's autonomy has ended, or its clock is in doubt: nothing may be promised (R4).
    AutonomyEnded => "autonomy_ended", "the session may not issue until it has heard from the store";
    /// This frontend has no free slot, and the store has not said that the pool is used up. New clients get no answer.
    RangesDry => "ranges_dry", "own ranges are dry and the pool may not be";
    /// There is no record of the lease, and nobody who could know has said whose it is (R7).
    UnrecordedLease => "unrecorded_lease", "the lease asked for is not on record here";
    /// Others were asked about a lease without a record (R7), but the message could not be kept until they answer.
    AdoptionPending => "adoption_pending", "others are asked about a lease that is not on record";
    /// The store was asked for a range, but the message could not be kept until it comes.
    RangePending => "range_pending", "the store was asked for more addresses";
    /// Another server gave all leases that a Renew or Rebind names.
    AnothersLease => "anothers_lease", "another server gave the leases that it names";
    /// The answer would have nothing to say in any IA (SV-342).
    NothingToSay => "nothing_to_say", "there is nothing to say in any IA";
    /// The answer is too long for its receiver (SV-113).
    ReplyTooLong => "reply_too_long", "the answer does not fit into a datagram";
    /// The answer was held for the commit, and the store refused a lease in it (FO-903).
    PromiseRefused => "promise_refused", "the store refused what the answer promised";
    /// The answer was computed too long ago, or the deadline has passed. It was dropped just before sending (R4).
    SentTooLate => "sent_too_late", "the answer was ready too long ago to be sent";
    /// More messages came in than can be answered. Those that were kept rank higher, or their relays have had fewer
    /// answers.
    Overload => "overload", "more messages wait than are kept, and others go first";
    /// The message waited so long in an overload that its client has sent again or turned to another server.
    WaitedTooLong => "waited_too_long", "the message waited too long to be worth an answer";
    /// A newer copy of the message came while it waited, and is answered instead.
    Superseded => "superseded", "a newer copy of the message took its place while it waited";
}

impl Discard {
    /// How many reasons there are: the length of an array of counters.
    pub const COUNT: usize = Self::ALL.len();

    /// Position in [`Discard::ALL`], below [`Discard::COUNT`].
    pub const fn index(self) -> usize {
        self as usize
    }
}
