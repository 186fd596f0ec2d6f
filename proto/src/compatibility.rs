//! Checks that the API is backward compatible with the latest release's `.proto` files in `tests/released`.

#![expect(
    clippy::disallowed_methods,
    reason = "this test reads the schema files"
)]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Lists every RPC, field and enum value in a directory of `.proto` files, as `message Lease: uint32 iaid = 3`.
fn api(dir: &Path) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for entry in std::fs::read_dir(dir.join("leasehold/v1")).unwrap() {
        let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
        let code: String = text
            .lines()
            .map(|line| line.split("//").next().unwrap().to_owned() + " ")
            .collect();
        let mut scopes: Vec<String> = Vec::new();
        let mut rest = code.as_str();
        while let Some(end) = rest.find([';', '{', '}']) {
            let statement = rest[..end].split_whitespace().collect::<Vec<_>>().join(" ");
            match rest.as_bytes()[end] {
                b'{' => scopes.push(statement),
                b'}' => drop(scopes.pop()),
                // Skip top-level statements such as `package` and `import`.
                _ if scopes.is_empty() || statement.is_empty() => {}
                _ => {
                    // On the wire, a `oneof` member is an ordinary field.
                    let path = scopes.iter().filter(|part| !part.starts_with("oneof "));
                    let path = path.map(String::as_str).collect::<Vec<_>>().join(".");
                    found.insert(format!("{path}: {statement}"));
                }
            }
            rest = &rest[end + 1..];
        }
    }
    found
}

/// The `.proto` files of this version and of the latest release, the only one that has them recorded.
fn current_and_released() -> (PathBuf, PathBuf) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let released = std::fs::read_dir(root.join("../tests/released"))
        .unwrap()
        .map(|release| release.unwrap().path().join("proto"))
        .find(|dir| dir.is_dir());
    (root.join("proto"), released.unwrap())
}

#[test]
fn api_is_backward_compatible() {
    let (current, released) = current_and_released();
    let released = api(&released);
    assert!(
        released.len() > 400,
        "{} calls, fields and values",
        released.len()
    );

    let missing = &released - &api(&current);
    assert!(missing.is_empty(), "removed or changed: {missing:#?}");
}

/// Lists the messages, enums and services that importing a file makes available.
fn exports(dir: &Path, file: &Path) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for line in std::fs::read_to_string(dir.join(file)).unwrap().lines() {
        match line.split([' ', '"']).collect::<Vec<_>>()[..] {
            ["message" | "enum" | "service", name, ..] => found.extend([name.to_owned()]),
            ["import", "public", "", path, ..] => found.extend(exports(dir, Path::new(path))),
            _ => {}
        }
    }
    found
}

/// Python has a module for each file, so moving a message breaks clients although the wire format stays.
#[test]
fn released_types_stay_available_from_their_files() {
    let (current, released) = current_and_released();
    for entry in std::fs::read_dir(released.join("leasehold/v1")).unwrap() {
        let path = entry.unwrap().path();
        let file = path.strip_prefix(&released).unwrap();
        let missing = &exports(&released, file) - &exports(&current, file);
        assert!(missing.is_empty(), "{}: {missing:?}", path.display());
    }
}
