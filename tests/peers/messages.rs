//! Single messages, for measurements that cannot use the load generator.

use leasehold_load::FinalLease;
use leasehold_tests::dhcp::{Message, code, kind};
use leasehold_tests::netns::Prefix;

/// A Solicit for an address. The client's number determines the transaction id and DUID.
pub(crate) fn solicit(client: u32) -> Message {
    let duid = [&[0, 3, 0, 1, 2, 0], &client.to_be_bytes()[..]].concat();
    Message::new(kind::SOLICIT, client)
        .option(code::ELAPSED_TIME, [0, 0])
        .option(code::CLIENT_ID, duid)
        .na(0, &[])
}

pub(crate) fn renew(server_id: &[u8], lease: &FinalLease) -> Message {
    Message::new(kind::RENEW, lease.iaid)
        .option(code::ELAPSED_TIME, [0, 0])
        .identifiers(&lease.duid, server_id)
        .na(lease.iaid, &[Prefix::host(lease.prefix.ip())])
}
