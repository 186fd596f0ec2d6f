//! Result tables, stored in `test-tables` in cargo's target directory.
//!
//! Columns are separated by ` | `. A line replaces any older one with the same key, so each test updates only its own
//! lines. Concurrent writers are safe.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use crate::cluster::binary;

/// Puts lines into the table `NAME.table`. The first `key_columns` columns are the key.
///
/// # Errors
/// When the file cannot be read or written.
pub fn put(name: &str, head: &str, key_columns: usize, lines: &[String]) -> Result<()> {
    let path = path(name)?;
    update(&path, head, key_columns, lines)
        .with_context(|| format!("cannot write {}", path.display()))
}

fn update(path: &Path, head: &str, key_columns: usize, lines: &[String]) -> io::Result<()> {
    let mut file = File::options()
        .create(true)
        .truncate(false)
        .read(true)
        .write(true)
        .open(path)?;
    file.lock()?;
    let mut table = String::new();
    file.read_to_string(&mut table)?;
    for line in lines {
        table = upsert(&table, head, key_columns, line);
    }
    file.set_len(0)?;
    file.rewind()?;
    file.write_all(table.as_bytes())
}

fn path(name: &str) -> Result<PathBuf> {
    let target = binary()
        .ancestors()
        .nth(2)
        .context("the binary is not in a target directory")?
        .to_owned();
    let dir = target.join("test-tables");
    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    Ok(dir.join(format!("{name}.table")))
}

/// Replaces the line with the same key, or appends.
fn upsert(table: &str, head: &str, key_columns: usize, line: &str) -> String {
    let mut lines: Vec<&str> = table.lines().filter(|old| *old != head).collect();
    let found = lines.iter_mut().find(|old| {
        old.split(" | ")
            .take(key_columns)
            .eq(line.split(" | ").take(key_columns))
    });
    match found {
        Some(old) => *old = line,
        None => lines.push(line),
    }
    lines.insert(0, head);
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::upsert;

    #[test]
    fn line_replaces_older_line_with_same_key() {
        let mut table = String::new();
        for line in [
            "kill | a | 1",
            "kill again | a | 2",
            "kill | b | 3",
            "kill | a | 4",
        ] {
            table = upsert(&table, "failure | who | ms", 2, line);
        }
        assert_eq!(
            table,
            "failure | who | ms\nkill | a | 4\nkill again | a | 2\nkill | b | 3\n"
        );
    }
}
