//! Step 5: turns a plan into a datagram. `encode` writes and addresses it, and `pending` keeps Replies that await a
//! commit.

pub(super) mod encode;
pub(super) mod legacy;
pub(super) mod pending;
