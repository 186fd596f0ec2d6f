//! Node files that include other files.

use std::fs;
use std::path::{Path, PathBuf};

use leasehold_store_hooks::Target;

use crate::config::{AnyConfig, StoreFile, enable_backups};

const OWN: &str = "[store]\nname = 's1'\nlisten = '[::1]:7001'\n";
const SHARED: &str = "insecure_loopback = true
[store]
cluster = 'demo'
data = 'data'
[[store.node]]
name = 's1'
address = '[::1]:7001'
";

/// Writes `node.toml`, which includes `shared/site.toml`, and returns its path.
fn write(dir: &Path, own: &str, shared: &str) -> PathBuf {
    fs::create_dir_all(dir.join("shared")).unwrap();
    fs::write(dir.join("shared/site.toml"), shared).unwrap();

    let file = dir.join("node.toml");
    fs::write(&file, format!("include = 'shared'\n{own}")).unwrap();
    file
}

#[test]
fn split_files_mean_the_same_as_one() {
    let dir = tempfile::tempdir().unwrap();
    let whole = SHARED.replace("[store]\n", OWN);
    let single = dir.path().join("single.toml");
    fs::write(&single, &whole).unwrap();
    let expected = AnyConfig::load(&single).unwrap();

    for (own, shared) in [(OWN, SHARED), ("", &whole)] {
        let file = write(dir.path(), own, shared);
        assert_eq!(AnyConfig::load(&file).unwrap(), expected);
    }
}

#[test]
fn a_frontend_has_the_interfaces_of_all_its_files() {
    let dir = tempfile::tempdir().unwrap();
    let own = "[frontend]\nname = 'fe'\n[[interface]]\nname = 'eth0'\nlink = 'lan'\n";
    let shared = "insecure_loopback = true\n[frontend]\ncluster = 'demo'\nstore = ['[::1]:7001']\n\
                  [[interface]]\nname = 'eth1'\nrelays = true\n";

    let config = AnyConfig::load(&write(dir.path(), own, shared)).unwrap();
    assert!(matches!(config, AnyConfig::Frontend(file) if file.interfaces.len() == 2));
}

#[test]
fn errors_and_warnings_name_their_file_and_line() {
    let dir = tempfile::tempdir().unwrap();
    for (own, added, expected) in [
        (
            OWN,
            "[log]\nlevel = 'loud'",
            "site.toml:9: log.level: invalid",
        ),
        (OWN, "[log", "site.toml:8: invalid TOML"),
        (
            OWN,
            "include = 'more.toml'",
            "site.toml:8: store.node[1].include: unknown key in this table",
        ),
        (
            "[store]\nname = 's1'",
            "",
            "node.toml:2: store.listen: missing",
        ),
        (
            "[store]\ndata = 'd'",
            "",
            "site.toml:4: store.data: is already defined at",
        ),
    ] {
        let file = write(dir.path(), own, &format!("{SHARED}{added}"));
        let errors = StoreFile::load(&file).unwrap_err().to_string();
        assert!(errors.contains(expected), "{errors}");
    }

    let checked = AnyConfig::check(&write(dir.path(), OWN, SHARED)).unwrap();
    let warnings = leasehold_config::lines(&checked.warnings);
    assert!(warnings.contains("site.toml:1: "), "{warnings}");
}

#[test]
fn hook_programs_cannot_read_included_files() {
    let dir = tempfile::tempdir().unwrap();
    let shared = format!("{SHARED}[[hook]]\nname = 'h'\nprogram = ['/bin/true', 'secret']\n");
    let store = StoreFile::load(&write(dir.path(), OWN, &shared)).unwrap();

    let Target::Program(program) = &store.process.hooks[0].target else {
        panic!("expected a program");
    };
    assert!(
        program
            .protected
            .contains(&dir.path().join("shared/site.toml"))
    );
}

#[test]
fn backups_can_be_enabled_in_a_file_with_includes() {
    let dir = tempfile::tempdir().unwrap();
    let file = write(dir.path(), OWN, SHARED);

    enable_backups::run(&file).unwrap();
    assert!(StoreFile::load(&file).unwrap().process.backup.is_some());
}
