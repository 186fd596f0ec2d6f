//! Tables that tests fill. They are stored in `test-tables` in cargo's target directory, and `make test-system` prints them.
//!
//! Columns are separated by ` | `. A line replaces an older one with the same key, so a single test renews only its own
//! lines. Several tests may write at once.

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
    update(&path, head, key_columns, lines).with_context(|| format!("cannot write {}", path.display()))
}

fn update(path: &Path, head: &str, key_columns: usize, lines: &[String]) -> io::Result<()> {
    let mut file = File::options().create(true).truncate(false).read(true).write(true).open(path)?;
    file.lock()?;
    let mut table = String::new();
    file.read_to_string(&mut table)?;
    for line in lines {
        table = with(&table, head, key_columns, line);
    }
    file.set_len(0)?;
    file.rewind()?;
    file.write_all(table.as_bytes())
}

/// Where a table is.
fn path(name: &str) -> Result<PathBuf> {
    let target = binary().ancestors().nth(2).context("the program lies in no target folder")?.to_owned();
    let folder = target.join("test-tables");
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    Ok(folder.join(format!("{name}.table")))
}

/// Puts a line into a table: in the place of the older one, or at the end.
fn with(table: &str, head: &str, key_columns: usize, line: &str) -> String {
    let mut lines: Vec<&str> = table.lines().filter(|old| *old != head).collect();
    let found = lines
        .iter_mut()
        .find(|old| old.split(" | ").take(key_columns).eq(line.split(" | ").take(key_columns)));
    match found {
        Some(old) => *old = line,
        None => lines.push(line),
    }
    lines.insert(0, head);
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::with;

    #[test]
    fn a_line_replaces_the_older_one_of_its_key() {
        let mut table = String::new();
        for line in ["kill | a | 1", "kill again | a | 2", "kill | b | 3", "kill | a | 4"] {
            table = with(&table, "failure | who | ms", 2, line);
        }
        assert_eq!(table, "failure | who | ms\nkill | a | 4\nkill again | a | 2\nkill | b | 3\n");
    }
}
