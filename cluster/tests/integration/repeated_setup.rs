//! Configuration management runs every set-up command again.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

fn run(dir: &Path, line: &str, code: i32) {
    let output = Command::new(env!("CARGO_BIN_EXE_leasehold"))
        .args(line.split(' '))
        .current_dir(dir)
        .env("XDG_CONFIG_HOME", dir)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(contents(&path));
        } else {
            files.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    files
}

#[test]
fn if_missing_accepts_an_earlier_result_and_nothing_else() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();

    for (line, code_without) in [
        ("init --prefix 2001:db8::/64 --dir one", 1),
        (
            "init --prefix 2001:db8::/64 --dir many --store a --frontend b",
            1,
        ),
        ("context add one -c one/admin.toml", 2),
        ("context add local --store [::1]:1 --insecure-loopback", 2),
        ("certs init --dir ca --cluster site", 1),
        ("certs issue --dir ca --role admin --name anna", 1),
        ("certs issue --dir ca --role viewer --name bob --out out", 1),
    ] {
        run(dir, &format!("{line} --if-missing"), 0);
        let before = contents(dir);

        run(dir, &format!("{line} --if-missing"), 0);
        run(dir, line, code_without);
        assert!(contents(dir) == before, "{line} changed a file");
    }

    run(dir, "certs revoke --dir ca ca/admin-anna.pem", 0);
    fs::write(dir.join("out/store.toml"), "").unwrap();
    for (line, code) in [
        ("init --prefix 2001:db8::/64 --dir out", 1),
        ("context add one -c many/admin.toml", 2),
        ("context add local --store [::1]:2 --insecure-loopback", 2),
        ("certs init --dir ca --cluster other", 1),
        ("certs issue --dir ca --role admin --name anna", 1),
        (
            "certs issue --dir one/authority --role viewer --name bob --out out",
            1,
        ),
    ] {
        run(dir, &format!("{line} --if-missing"), code);
    }
}
