//! `network show --source`: prints or saves the text from which a version was applied.

use std::io::{self, Write};
use std::path::{Component, Path};

use leasehold_client::network::{as_text, fetch_source, fetch_version, source_files};
use leasehold_client::{AdminError, StoreAccess};
use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_common::output;
use leasehold_config::NetworkConfig;
use leasehold_proto::v1;
use serde_json::json;

use super::base;
use crate::options::GlobalOptions;

pub(super) async fn show(
    global: &GlobalOptions,
    access: &StoreAccess,
    version: u64,
    dir: Option<&Path>,
) -> Result<String, Failure> {
    if let Some(dir) = dir {
        let source = fetch_for_editing(access, version, global.stale).await?;
        let paths = save(&source.files, dir)?;
        base::write(access, dir, source.version, global.stale).await?;
        warn_if_different(&source.files, &paths);
        return global.render(
            &json!({ "version": source.version, "paths": paths }),
            |_| paths.join("\n"),
        );
    }

    let source = fetch_source(access, version, global.stale).await?;
    if source.files.len() > 1 && global.output == Output::Table {
        return Err(Failure::usage(format!(
            "the source has {} files; add --dir DIR to save them, or omit --source to print the network as one file",
            source.files.len()
        )));
    }

    let files: Vec<_> = source
        .files
        .iter()
        .map(|file| json!({ "name": file.name, "text": file.text }))
        .collect();
    let view = json!({ "version": source.version, "files": files });
    let text = source.files.into_iter().map(|file| file.text).collect();
    global.render(&view, |_| text)
}

/// The source of a version, or a generated file if it has none.
async fn fetch_for_editing(
    access: &StoreAccess,
    version: u64,
    stale: bool,
) -> Result<v1::NetworkSource, Failure> {
    match fetch_source(access, version, stale).await {
        Err(AdminError::NotFound { .. }) => {}
        result => return Ok(result?),
    }

    let network = fetch_version(access, version, stale).await?;
    output::eprint(format_args!(
        "note: version {} was not applied from a file, so this one is generated and has no comments",
        network.version
    ));
    let file = v1::SourceFile {
        name: "network.toml".to_owned(),
        text: as_text(&network)?,
    };
    Ok(v1::NetworkSource {
        version: network.version,
        files: vec![file],
    })
}

/// Saves the files and returns their paths, the main file's first. The names come from whoever applied the version, so
/// no file is replaced or written outside `dir`.
fn save(files: &[v1::SourceFile], dir: &Path) -> Result<Vec<String>, Failure> {
    if let Some(file) = files.iter().find(|file| !is_inside(&file.name)) {
        return Err(Failure::other(format!(
            "cannot save {:?}, which is outside the main file's directory; run `leasehold network show` to get \
             the network as one file",
            file.name
        )));
    }
    if dir
        .read_dir()
        .is_ok_and(|mut entries| entries.next().is_some())
    {
        return Err(Failure::other(format!(
            "{} is not empty; name a new directory",
            dir.display()
        )));
    }

    let mut paths = Vec::new();
    for file in files {
        let path = dir.join(if file.name == "<stdin>" {
            "network.toml"
        } else {
            &file.name
        });
        create(&path, &file.text)
            .map_err(|error| Failure::other(format!("cannot write {}: {error}", path.display())))?;
        paths.push(path.display().to_string());
    }
    Ok(paths)
}

fn is_inside(name: &str) -> bool {
    let mut parts = Path::new(name).components();
    !name.contains(char::is_control)
        && parts.all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
}

fn create(path: &Path, text: &str) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)?;
    }
    std::fs::File::create_new(path)?.write_all(text.as_bytes())
}

/// Warns if the saved files do not load as they did originally. An `include` with an absolute path, or of an empty
/// directory, does not lead to the copies.
fn warn_if_different(files: &[v1::SourceFile], paths: &[String]) {
    let Some(main) = paths.first() else { return };
    let is_same = NetworkConfig::check(main.as_ref()).is_ok_and(|checked| {
        let read = source_files(&checked);
        read.len() == files.len() && read.iter().all(|file| is_inside(&file.name))
    });
    if !is_same {
        output::eprint(format_args!(
            "warning: {main} does not load as it did when it was applied; check the paths in its `include`"
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saving_stays_inside_the_directory_and_replaces_nothing() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("copy");
        let save_with = |name: &str| {
            let files = ["<stdin>", name].map(|name| v1::SourceFile {
                name: name.to_owned(),
                text: String::new(),
            });
            save(&files, &dir)
        };

        let absolute = root.path().join("a.toml");
        for name in [
            "../a.toml",
            "links/../../a.toml",
            absolute.to_str().unwrap(),
        ] {
            assert!(save_with(name).unwrap_err().message.contains("outside"));
        }
        assert_eq!(root.path().read_dir().unwrap().count(), 0);

        assert!(save_with("./links/a.toml").unwrap()[0].ends_with("copy/network.toml"));
        assert!(
            save_with("b.toml")
                .unwrap_err()
                .message
                .contains("not empty")
        );
    }
}
