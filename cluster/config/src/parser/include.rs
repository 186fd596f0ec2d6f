//! Finds and reads the files that `include` lists.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::document::Table;
use super::problems::Problems;
use super::source::{BYTES_MAX, Source};
use super::syntax::parse;
use crate::error::ConfigErrors;

/// Allows a file for every link.
const FILES_MAX: usize = 10_000;
/// Patterns can visit a directory many times, through symbolic links or from many files.
const ENTRIES_MAX: usize = 10 * FILES_MAX;
const WILDCARDS: [char; 3] = ['*', '?', '['];

struct Search {
    /// The canonical paths of the files found so far.
    seen: BTreeSet<PathBuf>,
    /// How many directory entries may still be examined.
    entries_left: usize,
}

/// Adds the files that `main` includes, directly or indirectly, in depth-first order.
pub fn read_includes(main: &Source) -> Result<(), ConfigErrors> {
    if !main.is_local {
        return check_sent(main);
    }
    if main.included.get().is_some() {
        return Ok(());
    }

    let mut search = Search {
        seen: main.path.canonicalize().into_iter().collect(),
        entries_left: ENTRIES_MAX,
    };
    let mut pending = listed(main, |entry| resolve(main, entry, &mut search))?;

    // `pending` is a stack, so files go on it in reverse order.
    pending.reverse();
    let mut files = Vec::new();
    let mut end = main.text.len();

    while let Some(path) = pending.pop() {
        let mut file = Source::read(&path)?;
        file.start = end + 1;
        end = file.start + file.text.len();
        if end as u64 > BYTES_MAX || search.seen.len() > FILES_MAX {
            let message = format!(
                "the included files exceed the limit of {FILES_MAX} files or {} MiB in total",
                BYTES_MAX >> 20
            );
            return Err(ConfigErrors::for_file(&main.path, message));
        }

        pending.extend(
            listed(&file, |entry| resolve(&file, entry, &mut search))?
                .into_iter()
                .rev(),
        );
        main.warnings.borrow_mut().extend(file.warnings.take());
        files.push(file);
    }

    main.included.get_or_init(|| files);
    Ok(())
}

/// A remote caller expands `include` itself, because only it has the directories. This catches forgotten files.
fn check_sent(main: &Source) -> Result<(), ConfigErrors> {
    let refuse = |message: String| Err(ConfigErrors::for_file(&main.path, message));
    if main.included().len() >= FILES_MAX {
        return refuse(format!(
            "the included files exceed the limit of {FILES_MAX} files"
        ));
    }

    let sent: BTreeSet<_> = main
        .included()
        .iter()
        .map(|file| file.path.file_name())
        .collect();
    let find = |entry: &str| {
        let is_file =
            !entry.contains(WILDCARDS) && (entry.ends_with(".toml") || entry.ends_with(".json"));
        let is_missing = is_file && !sent.contains(&Path::new(entry).file_name());
        if main.included.get().is_none() || is_missing {
            return Err(format!(
                "`{entry}` was not sent; send all files in `files`, or use `leasehold network apply`"
            ));
        }

        // Patterns cannot be expanded here, so the entry stands for whatever files were sent.
        if sent.is_empty() {
            Ok(Vec::new())
        } else {
            Ok(vec![PathBuf::from(entry)])
        }
    };

    if listed(main, find)?.is_empty() && !sent.is_empty() {
        return refuse(
            "has no `include`, but other files were sent; put the main file first".to_owned(),
        );
    }
    for file in main.included() {
        listed(file, find)?;
    }
    Ok(())
}

/// The new files that one file's `include` lists.
fn listed(
    file: &Source,
    mut expand: impl FnMut(&str) -> Result<Vec<PathBuf>, String>,
) -> Result<Vec<PathBuf>, ConfigErrors> {
    let mut paths = Vec::new();
    // Skipping files without the key avoids parsing most files twice. A quoted key can be spelled with escapes.
    if !file.text.contains("include") && !file.text.contains('\\') {
        return Ok(paths);
    }

    let problems = Problems::new(file);
    if let Some(document) = parse(&problems) {
        let mut root = Table::root(&document, &problems);
        for entry in root.one_or_list("include", |text| Ok(text.to_owned())) {
            match expand(&entry.value) {
                Ok(found) if found.is_empty() => {
                    root.warning(
                        entry.at,
                        "include",
                        format!("`{}` adds no files", entry.value),
                    );
                }
                Ok(found) => paths.extend(found),
                Err(message) => root.problem(entry.at, "include", message),
            }
        }
    }

    problems.finish(Some(paths))
}

/// Expands a file name, directory or pattern.
fn resolve(file: &Source, entry: &str, search: &mut Search) -> Result<Vec<PathBuf>, String> {
    let Search { seen, entries_left } = search;
    if entry.is_empty() || entry.contains("**") {
        return Err("expected a file, a directory, or a pattern without `**`".to_owned());
    }

    let path = file.resolve(entry);
    let matches = if let Some(wildcard) = entry.find(WILDCARDS) {
        let (directory, pattern) =
            entry.split_at(entry[..wildcard].rfind('/').map_or(0, |at| at + 1));
        matching(&file.resolve(directory), pattern, entries_left)?
    } else if path.is_dir() {
        matching(&path, "*", entries_left)?
    } else if is_new(&path, seen)? {
        return Ok(vec![path]);
    } else {
        return Err(format!(
            "{} is already included; remove the duplicate or cycle",
            path.display()
        ));
    };

    let mut paths = Vec::new();
    for path in matches {
        if is_new(&path, seen)? {
            paths.push(path);
        }
    }
    Ok(paths)
}

fn is_new(path: &Path, seen: &mut BTreeSet<PathBuf>) -> Result<bool, String> {
    let canonical = path
        .canonicalize()
        .map_err(|error| unreadable(path, &error))?;
    // Reading a pipe or a device could block.
    if !canonical.is_file() {
        return Err(format!("{} is not a regular file", path.display()));
    }
    Ok(seen.insert(canonical))
}

/// The sorted matches, without hidden files. Unlike `glob::glob`, this fails on a missing or unreadable directory,
/// because skipping it would remove its links from the network.
fn matching(
    directory: &Path,
    pattern: &str,
    entries_left: &mut usize,
) -> Result<Vec<PathBuf>, String> {
    let (first, rest) = match pattern.split_once('/') {
        Some((first, rest)) => (first, Some(rest)),
        None => (pattern, None),
    };
    let first = if first.is_empty() { "*" } else { first };
    let wanted = glob::Pattern::new(first)
        .map_err(|error| format!("invalid pattern `{first}`: {}", error.msg))?;
    let fail = |error: std::io::Error| unreadable(directory, &error);

    let mut paths = Vec::new();
    for entry in Path::new(".").join(directory).read_dir().map_err(fail)? {
        // The kernel's work for each entry grows with the length of the path.
        *entries_left = entries_left.checked_sub(1 + directory.components().count() / 8).ok_or_else(|| {
            format!(
                "the directories and patterns cover more than {ENTRIES_MAX} entries; check for a loop of symbolic \
                 links, and include each directory only once"
            )
        })?;

        let name = entry.map_err(fail)?.file_name();
        let path = directory.join(&name);
        let name = name.to_string_lossy();
        if name.starts_with('.') || !wanted.matches(&name) {
            continue;
        }

        // A final `*` would also match backups such as `a.toml~` and `a.toml.dpkg-old`.
        let is_config = !first.ends_with('*') || name.ends_with(".toml") || name.ends_with(".json");
        match rest {
            Some(rest) if path.is_dir() => paths.extend(matching(&path, rest, entries_left)?),
            None if is_config => paths.push(path),
            _ => {}
        }
    }

    paths.sort();
    Ok(paths)
}

fn unreadable(path: &Path, error: &std::io::Error) -> String {
    format!("cannot read {}: {error}", path.display())
}
