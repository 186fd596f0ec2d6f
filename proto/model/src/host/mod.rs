//! Host reservations: individually configured clients and their reserved addresses and prefixes
//! (docs/design/safety.md).

mod claims;
mod direct;
mod holder;
mod index;
mod key;
mod overlap;
mod record;
mod reservation;

pub use claims::HostClaims;
pub use holder::Holder;
pub use index::HostIndex;
pub use key::{HostKey, KeyField, KeyFields};
pub use overlap::PrefixLengths;
pub use record::{Host, HostName, HostSettings};
pub use reservation::{Access, DECLINE_BACKOFF, FixedBounds, HostEvent, Reservation};
