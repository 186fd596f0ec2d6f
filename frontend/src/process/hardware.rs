//! Reads what identifies this machine and is not on its disk (R12).

use leasehold_proto::v1::Hardware;
use std::fs;
use std::path::{Path, PathBuf};

/// Below `/sys`: DMI, Xen, and device trees of virtual and physical machines.
const SYSTEM_ID_FILES: [&str; 4] = [
    "class/dmi/id/product_uuid",
    "hypervisor/uuid",
    "firmware/devicetree/base/vm,uuid",
    "firmware/devicetree/base/serial-number",
];
/// Only root can read DMI's UUID, so the unit copies it to the runtime directory, which does not outlast a boot.
const COPIED_UUID: &str = "product_uuid";
/// The `addr_assign_type` of an address that is neither random nor configured.
const PERMANENT: &str = "0";

/// Parts that are missing or unreadable are left empty.
pub(super) fn identify() -> Hardware {
    let runtime_dirs = std::env::var_os("RUNTIME_DIRECTORY");
    let runtime_dir =
        runtime_dirs.and_then(|dirs| std::env::split_paths(&dirs).find(|dir| dir.is_absolute()));
    identify_in(Path::new("/sys"), runtime_dir)
}

fn identify_in(sys: &Path, runtime_dir: Option<PathBuf>) -> Hardware {
    let copy = runtime_dir.map(|dir| dir.join(COPIED_UUID));
    let mut files = copy
        .into_iter()
        .chain(SYSTEM_ID_FILES.map(|file| sys.join(file)));
    let system_id = files.find_map(|file| read_value(&file)).unwrap_or_default();

    let interfaces = fs::read_dir(sys.join("class/net")).into_iter().flatten();
    let mut adapters: Vec<String> = interfaces
        .filter_map(|entry| permanent_address(&entry.ok()?.path()))
        .collect();
    adapters.sort();
    adapters.dedup();

    Hardware {
        system_id,
        adapters,
    }
}

fn permanent_address(interface: &Path) -> Option<String> {
    // Bridges, VLANs and the like get their addresses from configuration, which is on the disk.
    if !interface.join("device").exists() {
        return None;
    }

    if read_value(&interface.join("addr_assign_type"))? == PERMANENT {
        read_value(&interface.join("address"))
    } else {
        read_value(&interface.join("bonding_slave/perm_hwaddr"))
    }
}

/// The case of DMI's UUID depends on the kernel's version.
fn read_value(file: &Path) -> Option<String> {
    let text = fs::read_to_string(file).ok()?;
    let value = text.trim_matches(['\0', '\n', ' ']);
    (!value.is_empty()).then(|| value.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(root: &Path, file: &str, value: &str) {
        let path = root.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, format!("{value}\n")).unwrap();
    }

    // Covers R12.
    #[test]
    fn copy_of_the_uuid_gives_the_same_identity_as_the_original() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        assert_eq!(identify_in(root, None), Hardware::default());

        write(root, "run/product_uuid", "AB-12");
        let unprivileged = identify_in(root, Some(root.join("run")));
        assert_eq!(unprivileged.system_id, "ab-12");

        write(root, "class/dmi/id/product_uuid", "ab-12");
        assert_eq!(identify_in(root, None), unprivileged);
    }

    // Covers R12.
    #[test]
    fn only_permanent_addresses_of_devices_count() {
        let dir = tempfile::tempdir().unwrap();
        let net = dir.path().join("class/net");
        for (name, assign_type) in [
            ("lo", "0"),
            ("plain", "0"),
            ("random", "1"),
            ("bonded", "3"),
        ] {
            write(&net.join(name), "address", name);
            write(&net.join(name), "addr_assign_type", assign_type);
            if name != "lo" {
                write(&net.join(name), "device", "");
            }
        }
        write(&net, "bonded/bonding_slave/perm_hwaddr", "original");

        assert_eq!(
            identify_in(dir.path(), None).adapters,
            ["original", "plain"]
        );
    }
}
