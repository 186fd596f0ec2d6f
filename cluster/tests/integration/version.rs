//! `leasehold --version` names the release and the commit.

use std::process::Command;

#[test]
fn version_names_the_commit() {
    let head = Command::new("git")
        .args(["--git-dir=../.git", "rev-parse", "--short=8", "HEAD"])
        .output();
    let commit = match head {
        Ok(head) if head.status.success() => String::from_utf8(head.stdout).unwrap(),
        _ => "unknown commit".to_owned(),
    };

    let output = Command::new(env!("CARGO_BIN_EXE_leasehold"))
        .arg("--version")
        .output()
        .unwrap();

    // The packaging scripts read the second word.
    assert_eq!(
        String::from_utf8(output.stdout).unwrap(),
        format!(
            "leasehold {} ({})\n",
            env!("CARGO_PKG_VERSION"),
            commit.trim()
        )
    );
}
