//! Warns if the kernel's IPv6 neighbour table may be too small.
//!
//! Every directly attached client takes an entry when it is answered, and the kernel refuses replies to new hosts
//! once the table is full. The limit is shared by all namespaces on the machine, so the frontend never changes it.

use std::io::ErrorKind;

/// The table's hard limit. Exists only in the initial network namespace.
const LIMIT_PATH: &str = "/proc/sys/net/ipv6/neigh/default/gc_thresh3";

/// The default on most systems. Replies are lost if more clients than this on a link are answered within seconds.
const DEFAULT: u64 = 1024;

/// Advice for the operator.
pub const REMEDY: &str = "raise the sysctls net.ipv6.neigh.default.gc_thresh2 and gc_thresh3 above the \
                          number of directly attached hosts (for example, to 8192 and 16384)";

/// The maximum number of neighbour table entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NeighboursMax {
    Known(u64),
    /// The limit cannot be read in this network namespace.
    Unavailable,
}

impl NeighboursMax {
    /// Reads the limit. A missing file is not an error.
    pub fn read() -> std::io::Result<Self> {
        match std::fs::read_to_string(LIMIT_PATH) {
            Ok(text) => {
                let limit = text
                    .trim()
                    .parse()
                    .map_err(|_| std::io::Error::other("expected an integer"))?;
                Ok(Self::Known(limit))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::Unavailable),
            Err(error) => Err(error),
        }
    }

    /// A warning for frontends with directly attached clients, or `None` if the limit has been raised above the
    /// default.
    #[must_use]
    pub fn warning(self) -> Option<String> {
        match self {
            Self::Known(limit) if limit > DEFAULT => None,
            Self::Known(limit) => Some(format!(
                "the kernel's IPv6 neighbour table is limited to {limit} entries. If more clients are \
                 directly attached, responses can be lost during bursts; {REMEDY}"
            )),
            Self::Unavailable => Some(format!(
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
    fn warns_only_if_limit_is_low_or_unknown() {
        assert_eq!(NeighboursMax::Known(16_384).warning(), None);
        for limit in [NeighboursMax::Known(1024), NeighboursMax::Unavailable] {
            assert!(
                limit
                    .warning()
                    .is_some_and(|warning| warning.contains("gc_thresh3")),
                "{limit:?}"
            );
        }
        assert!(NeighboursMax::read().is_ok());
    }
}
