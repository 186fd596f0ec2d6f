//! Basic domain types: DUIDs, prefixes, binding keys and identifiers.
//!
//! Every identifier is a newtype, and constructors validate external input.

mod binding;
mod duid;
mod ids;
mod prefix;
mod suggest;

pub use binding::{BindingKey, IaKind};
pub use duid::{Duid, DuidError, ParseDuidError, parse_hex, unquote};
pub use ids::{
    ClusterId, Epoch, FrontendId, Iaid, InvalidName, LinkId, LogIndex, PoolId, RangeId,
    RelationshipId, UpdateSeq,
};
pub use prefix::{ParsePrefixError, Prefix, PrefixError};
pub use suggest::{did_you_mean, nearest};
