//! Ties the files to the machine that wrote them (docs/design/safety.md#reverted-and-cloned-disks).
//!
//! A new boot ID proves that the writer has terminated only on the same machine. Elsewhere the disk may be a copy.

use super::format::{self, Tag};
use leasehold_model::session::HostProof;
use leasehold_proto::v1::{self, Hardware};
use prost::Message;

/// Adds the hardware to the author of a file.
pub(super) fn stamp(author: &mut Option<v1::FileAuthor>, hardware: &Hardware) {
    if let Some(author) = author
        && *hardware != Hardware::default()
    {
        author.hardware = Some(Box::new(hardware.clone()));
    }
}

/// Whether a file may have been written on another machine. One that names no hardware is trusted.
pub(super) fn is_foreign(file: &[u8], host: &HostProof, hardware: &Hardware) -> bool {
    let Some(author) = author_of(file) else {
        return false;
    };

    // Within one boot, the lock is the proof, and adapters may come and go.
    let is_same_boot = author
        .host
        .is_some_and(|writer| writer.boot_id == host.boot_id);
    !is_same_boot
        && author
            .hardware
            .is_some_and(|recorded| !is_same_machine(&recorded, hardware))
}

fn author_of(file: &[u8]) -> Option<v1::FileAuthor> {
    match format::split_record(file)?.0 {
        (Tag::Journal, body) => v1::JournalSummary::decode(body).ok()?.author,
        (Tag::WorkingSet, body) => v1::WorkingSet::decode(body).ok()?.author,
        _ => None,
    }
}

/// Each recorded part must match, because a copy may keep the other. One adapter is enough, since the rest may have
/// been replaced, or appear later in the boot.
fn is_same_machine(recorded: &Hardware, current: &Hardware) -> bool {
    let has_system_id = recorded.system_id.is_empty() || recorded.system_id == current.system_id;
    let has_adapter = recorded.adapters.is_empty()
        || recorded
            .adapters
            .iter()
            .any(|adapter| current.adapters.contains(adapter));
    has_system_id && has_adapter
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hardware(system_id: &str, adapters: &[&str]) -> Hardware {
        Hardware {
            system_id: system_id.to_owned(),
            adapters: adapters
                .iter()
                .map(|adapter| (*adapter).to_owned())
                .collect(),
        }
    }

    // Covers R12.
    #[test]
    fn every_recorded_part_of_the_identity_must_match() {
        let machine = hardware("1", &["a", "b"]);
        assert!(is_same_machine(&machine, &hardware("1", &["b", "c"])));
        assert!(!is_same_machine(&machine, &hardware("2", &["a", "b"])));
        assert!(!is_same_machine(&machine, &hardware("1", &["c"])));

        for partial in [hardware("", &["a"]), hardware("1", &[]), hardware("", &[])] {
            assert!(is_same_machine(&partial, &machine));
            assert!(!is_same_machine(&machine, &partial));
        }
    }
}
