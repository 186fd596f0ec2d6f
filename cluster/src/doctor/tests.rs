//! Checks the commands that `status` and `doctor` advise.

use std::path::Path;

use clap::CommandFactory;

use crate::cli::Cli;

/// The source files under a path, without tests and comments, and with continued strings on one line.
fn source_text(path: &Path) -> String {
    if path.is_dir() {
        return path
            .read_dir()
            .unwrap()
            .map(|entry| source_text(&entry.unwrap().path()))
            .collect();
    }
    let mut text = String::new();
    if !path.ends_with("tests.rs") {
        for line in std::fs::read_to_string(path)
            .unwrap()
            .lines()
            .map(str::trim_start)
        {
            if line == "mod tests {" {
                break;
            } else if !line.starts_with("//") {
                text += line.strip_suffix('\\').unwrap_or(line);
            }
        }
    }
    text
}

#[test]
fn advised_commands_are_complete() {
    for path in [
        "src/doctor",
        "client/src/health",
        "../store/src/service/admin/warnings.rs",
    ] {
        let text = source_text(&Path::new(env!("CARGO_MANIFEST_DIR")).join(path));
        assert!(text.contains("`leasehold "), "{path}");
        for rest in text.split("`leasehold ").skip(1) {
            let command = rest
                .split('`')
                .next()
                .unwrap()
                .replace("{role}", "store")
                .replace("ROLE", "store");
            let command = command.replace(['{', '}'], "");
            if let Err(error) =
                Cli::command().try_get_matches_from(format!("leasehold {command}").split(' '))
            {
                panic!("{path}: leasehold {command}: {error}");
            }
        }
    }
}
