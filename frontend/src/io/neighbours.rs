//! How many neighbours the kernel can store: the link-layer addresses of hosts that are answered without a relay.
//!
//! Owns the reading of this limit, and the text about it. Does not change it: it belongs to the machine and is shared
//! by all its namespaces. Why it matters: each host takes an entry as soon as it is answered, and when all entries are
//! taken, the kernel refuses replies to new hosts.

use std::io::ErrorKind;

/// The file with the largest number of entries. Only the machine's first network namespace has it.
const BOUND: &str = "/proc/sys/net/ipv6/neigh/default/gc_thresh3";

/// The limit on most systems. If more clients than this on one link are answered within seconds, replies are lost.
const DEFAULT: u64 = 1024;

/// What the operator can do.
pub const REMEDY: &str = "raise the sysctls net.ipv6.neigh.default.gc_thresh2 and gc_thresh3 above the \
                          number of directly attached hosts (for example, to 8192 and 16384)";

/// The limit, if it can be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NeighboursMax {
    /// This many entries.
    Known(u64),
    /// The limit cannot be read in this network namespace.
    Elsewhere,
}

impl NeighboursMax {
    /// Reads the limit.
    ///
    /// # Errors
    /// The file cannot be read for another reason than that it is missing.
    pub fn read() -> std::io::Result<Self> {
        match std::fs::read_to_string(BOUND) {
            Ok(text) => {
                let bound = text.trim().parse().map_err(|_| std::io::Error::other("expected an integer"))?;
                Ok(Self::Known(bound))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::Elsewhere),
            Err(error) => Err(error),
        }
    }

    /// A warning for frontends that serve clients on links of this machine; `None` if the limit is high enough for
    /// most.
    #[must_use]
    pub fn words(self) -> Option<String> {
        match self {
            Self::Known(bound) if bound > DEFAULT => None,
            Self::Known(bound) => Some(format!(
                "the kernel's IPv6 neighbour table is limited to {bound} entries. If more clients are \
                 directly attached, responses can be lost during bursts; {REMEDY}"
            )),
            Self::Elsewhere => Some(format!(
                "cannot read the IPv6 neighbour table limit in this network namespace. If more than \
                 {DEFAULT} clients are directly attached, {REMEDY} outside the namespace"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bound_that_a_large_link_can_reach_is_told() {
        assert_eq!(NeighboursMax::Known(16_384).words(), None);
        for told in [NeighboursMax::Known(1024), NeighboursMax::Elsewhere] {
            assert!(told.words().is_some_and(|words| words.contains("gc_thresh3")), "{told:?}");
        }
        assert!(NeighboursMax::read().is_ok());
    }
}
