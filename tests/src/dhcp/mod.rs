//! DHCPv6 for scripted clients: build a [`Message`], send it through a [`Relay`], and check the [`Parsed`] response.
//!
//! Nothing here uses the frontend's codec, since it is under test.

mod message;
mod numbers;
mod parsed;
mod relay;

pub use message::{
    Level, Message, cidr, codes_data, ia_address, ia_data, ia_prefix, option, option_claiming,
};
pub use numbers::{CLIENT_PORT, SERVER_PORT, code, kind, status};
pub use parsed::{
    Ia, Lease, Opt, Parsed, ParsedLevel, ReconfigureAuthentication, read_lease, read_options,
};
pub use relay::Relay;
