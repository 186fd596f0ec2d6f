//! The scripts, one file per group.
//!
//! Each script has its own clients, and builds later messages from earlier responses. Constant hints differ between
//! scripts, because leases stay assigned after a script ends.

mod confirm;
mod decline;
mod information;
mod malformed;
mod malformed_relays;
mod rebind;
mod relayed;
mod release;
mod renew;
mod request;
mod solicit;

use anyhow::Result;

use super::conversation::{Conversation, Received};

/// The steps of a script. Returns the last answer.
pub type ScriptFn = fn(&mut Conversation<'_>) -> Result<Received>;

#[derive(Debug)]
pub struct Script {
    /// Unique across all groups.
    pub name: &'static str,
    pub run: ScriptFn,
}

/// Scripts about one subject.
#[derive(Debug)]
pub struct Group {
    pub name: &'static str,
    pub scripts: &'static [Script],
}

/// All scripts.
pub const GROUPS: &[Group] = &[
    Group {
        name: "Solicit",
        scripts: solicit::SCRIPTS,
    },
    Group {
        name: "Request",
        scripts: request::SCRIPTS,
    },
    Group {
        name: "Confirm",
        scripts: confirm::SCRIPTS,
    },
    Group {
        name: "Renew",
        scripts: renew::SCRIPTS,
    },
    Group {
        name: "Rebind",
        scripts: rebind::SCRIPTS,
    },
    Group {
        name: "Release",
        scripts: release::SCRIPTS,
    },
    Group {
        name: "Decline",
        scripts: decline::SCRIPTS,
    },
    Group {
        name: "Information-request",
        scripts: information::SCRIPTS,
    },
    Group {
        name: "Relays",
        scripts: relayed::SCRIPTS,
    },
    Group {
        name: "Malformed",
        scripts: malformed::SCRIPTS,
    },
    Group {
        name: "Malformed relays",
        scripts: malformed_relays::SCRIPTS,
    },
];

const fn script(name: &'static str, run: ScriptFn) -> Script {
    Script { name, run }
}

/// The relay's address on each of these links, for the link-address of a Relay-forward.
const FAR: &str = "2001:db8:2::1";
const FULL: &str = "2001:db8:4::1";
const PORT: &str = "2001:db8:6::1";

/// An address outside every configured link.
const OFF_LINK: &str = "2001:db8:99::7/128";
/// An address on the direct link's prefix and in no pool.
const NO_POOL: &str = "2001:db8:1::aaaa/128";
/// A prefix in no pool.
const NO_PREFIX_POOL: &str = "2001:db8:9900::/56";
/// DUID of a server that does not exist.
const OTHER_SERVER: [u8; 10] = [0, 2, 0, 0, 9, 0xbf, b'n', b'o', b'n', b'e'];

#[cfg(test)]
mod tests {
    use super::GROUPS;
    use std::collections::BTreeSet;

    #[test]
    fn script_names_are_unique() {
        let names: Vec<&str> = GROUPS
            .iter()
            .flat_map(|group| group.scripts)
            .map(|script| script.name)
            .collect();
        let unique: BTreeSet<&str> = names.iter().copied().collect();
        assert_eq!(unique.len(), names.len());
        assert!(names.len() >= 80, "{} scripts", names.len());
    }
}
