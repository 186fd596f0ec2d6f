//! The hash that divides a relationship's clients between its partners.

use siphasher::sip::SipHasher24;

/// The bucket is the low byte of the hash.
const BUCKETS: u64 = 256;

/// Key of one relationship's buckets: the same on both partners, and stable for the life of the server DUID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BucketKey(u64, u64);

impl BucketKey {
    /// Derives the key from a server DUID.
    pub(crate) fn of_server(server_duid: &[u8]) -> Self {
        Self(
            SipHasher24::new_with_keys(0, 0).hash(server_duid),
            SipHasher24::new_with_keys(0, 1).hash(server_duid),
        )
    }

    /// The bucket of a client: by its DUID, or by its address when it has sent no DUID.
    pub(crate) fn bucket(self, client: &[u8]) -> u8 {
        let hash = SipHasher24::new_with_keys(self.0, self.1).hash(client) % BUCKETS;
        u8::try_from(hash).expect("a remainder of 256 fits in a byte")
    }
}
