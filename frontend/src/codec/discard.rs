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
    OversizedDatagram => "oversized_datagram", "the datagram exceeds 65535 bytes";
    /// Ends inside the fixed header of a message or relay level.
    TruncatedHeader => "truncated_header", "the message header is truncated";
    /// An option runs past its container, or a header of an option is cut (SV-111).
    TruncatedOption => "truncated_option", "an option runs past the end of its container";
    /// An option whose length its definition does not allow (SV-111).
    BadOptionLength => "bad_option_length", "an option has an invalid length";
    /// A Client or Server Identifier outside 3..=130 octets (SV-106).
    BadDuidLength => "bad_duid_length", "a DUID is shorter than 3 or longer than 130 bytes";
    /// A prefix length above 128.
    BadPrefixLength => "bad_prefix_length", "a prefix length exceeds 128";
    /// More options than [`super::wire::OPTIONS_MAX`] (SEC-06).
    TooManyOptions => "too_many_options", "the message has too many options";
    /// More IAs than [`super::wire::IAS_MAX`] (SEC-06).
    TooManyIas => "too_many_ias", "the message has too many IAs";
    /// A list of option codes longer than [`super::wire::CODES_MAX`] (SEC-06).
    TooManyCodes => "too_many_codes", "the list of requested options is too long";
    /// More relay levels than [`super::wire::RELAY_LEVELS_MAX`] (SV-175).
    RelayTooDeep => "relay_too_deep", "the message has too many relay levels";
    /// A Relay-forward or Relay-reply without a Relay Message option.
    RelayWithoutMessage => "relay_without_message", "the Relay-forward has no Relay Message option";
    /// A message type that only servers send (tests/requirements.md#messages-that-are-discarded).
    ServerMessage => "server_message", "only servers may send this message type";
    /// A registered message type that this server does not serve, or that is not expected from a server.
    UnsupportedMessage => "unsupported_message", "unsupported message type";
    /// A message type nobody has registered (SV-108).
    UnknownMessage => "unknown_message", "unknown message type";
    /// No Client Identifier where one is required.
    NoClientId => "no_client_id", "the Client Identifier is missing";
    /// No Server Identifier where one is required.
    NoServerId => "no_server_id", "the Server Identifier is missing";
    /// A Server Identifier where none may stand.
    UnexpectedServerId => "unexpected_server_id", "this message type must not have a Server Identifier";
    /// The Server Identifier names another server.
    OtherServer => "other_server", "the Server Identifier belongs to another server";
    /// An Information-request with an IA_NA or IA_PD.
    IaInInformationRequest => "ia_in_information_request", "the Information-request contains an IA";
    /// An Addr-reg-inform with an Option Request (RFC 9686 §4.2).
    OroInRegistration => "oro_in_registration", "the registration has an Option Request option";
    /// An Addr-reg-inform without an IA Address at top level, or with several.
    RegistrationAddress => "registration_address", "the registration must contain exactly one address";
    /// An Addr-reg-inform about another address than it comes from.
    RegistrationSource => "registration_source", "the address to register is not the source address";
    /// An Addr-reg-inform on a link where addresses are not registered.
    RegistrationOff => "registration_off", "address registration is disabled on this link";
    /// An address outside the on-link prefixes of its client's link (RFC 9686 §4.2.1).
    RegistrationOffLink => "registration_off_link", "the address to register is not on this link";
    /// An address that is leased (RFC 9686 §4.2.1).
    RegistrationLeased => "registration_leased", "the address to register is leased";
    /// More registrations than a client may have, or than are kept.
    TooManyRegistrations => "too_many_registrations", "too many addresses are registered";
    /// Nothing can be recorded now: the leases are not loaded yet, or the session is ending.
    RegistrationNotNow => "registration_not_now", "registration is temporarily unavailable";
    /// A direct client message sent to a unicast address (SV-134).
    UnicastDestination => "unicast_destination", "a client message was sent to a unicast address";
    /// A Relay-forward from a source or interface where relays are not allowed (SEC-04, SEC-05).
    RelayNotAllowed => "relay_not_allowed", "Relay-forward is not allowed from this address or interface";
    /// A client that the configuration does not allow (SEC-10).
    ClientNotAllowed => "client_not_allowed", "the client is denied by policy";
    /// The expressions of the classes need more steps for the message than it may cost (SEC-06).
    TestsTooCostly => "tests_too_costly", "class expressions exceeded the evaluation limit for this message";
    /// The client or relay sends more messages than it may (SEC-01).
    RateLimited => "rate_limited", "the sender exceeded its rate limit";
    /// No network configuration has come from the store yet.
    NoConfiguration => "no_configuration", "no network configuration is loaded yet";
    /// No configured link matches (SV-155).
    NoLink => "no_link", "no configured link matches the message";
    /// A Confirm whose link is unknown (SV-322).
    UnknownLinkConfirm => "unknown_link_confirm", "a Confirm came from an unknown link";
    /// A Confirm without any address (SV-322).
    ConfirmWithoutAddress => "confirm_without_address", "the Confirm contains no address";
    /// The partner is to answer this message.
    NotOurs => "not_ours", "deferred to the partner";
    /// The session's autonomy has ended, or its clock is in doubt: nothing may be promised (R4).
    AutonomyEnded => "autonomy_ended", "cannot assign leases until the store confirms the session";
    /// This frontend has no free slot, and the store has not said that the pool is used up. New clients get no answer.
    RangesDry => "ranges_dry", "this frontend's ranges are exhausted, but the pool may not be";
    /// There is no record of the lease, and nobody who could know has said whose it is (R7).
    UnrecordedLease => "unrecorded_lease", "this frontend has no record of the requested lease";
    /// Others were asked about a lease without a record (R7), but the message could not be kept until they answer.
    AdoptionPending => "adoption_pending", "a query about the unknown lease is pending";
    /// The store was asked for a range, but the message could not be kept until it comes.
    RangePending => "range_pending", "a request to the store for more addresses is pending";
    /// Another server gave all leases that a Renew or Rebind names.
    AnothersLease => "anothers_lease", "another server assigned the requested leases";
    /// The answer would have nothing to say in any IA (SV-342).
    NothingToSay => "nothing_to_say", "there is no lease or status to return for any IA";
    /// The answer is too long for its receiver (SV-113).
    ReplyTooLong => "reply_too_long", "the response is too large for a datagram";
    /// The answer was held for the commit, and the store refused a lease in it (FO-903).
    PromiseRefused => "promise_refused", "the store rejected a lease in the response";
    /// The answer was computed too long ago, or the deadline has passed. It was dropped just before sending (R4).
    SentTooLate => "sent_too_late", "the response missed its send deadline";
    /// More messages came in than can be answered. Those that were kept rank higher, or their relays have had fewer
    /// answers.
    Overload => "overload", "the queue is full and other messages have priority";
    /// The message waited so long in an overload that its client has sent again or turned to another server.
    WaitedTooLong => "waited_too_long", "the message timed out in the queue";
    /// A newer copy of the message came while it waited, and is answered instead.
    Superseded => "superseded", "a retransmission replaced the message in the queue";
}

impl Discard {
    /// How many reasons there are: the length of an array of counters.
    pub const COUNT: usize = Self::ALL.len();

    /// Position in [`Discard::ALL`], below [`Discard::COUNT`].
    pub const fn index(self) -> usize {
        self as usize
    }
}
