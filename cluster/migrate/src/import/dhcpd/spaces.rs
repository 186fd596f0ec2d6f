//! Option spaces that a DHCPv6 option encapsulates.

use std::collections::BTreeMap;

#[derive(Debug, Clone)]
pub(super) struct Space {
    /// The qualified name of the option that carries the space's options.
    pub(super) container: String,
    /// The bytes of a sub-option's code and of its length.
    widths: [usize; 2],
}

/// Finds the encapsulated spaces, by name. `statements` are the words of the file's `option` statements.
pub(super) fn read<'w>(statements: impl Iterator<Item = &'w [String]>) -> BTreeMap<String, Space> {
    let mut widths = BTreeMap::new();
    let mut containers = BTreeMap::new();
    for words in statements {
        match &Vec::from_iter(words.iter().map(String::as_str))[..] {
            [_, "space", name, rest @ ..] => {
                widths.insert(*name, ["code", "length"].map(|field| width(rest, field)));
            }
            [_, name, "code", _, "=", "encapsulate", space]
                if name.contains('.') && !name.starts_with("vsio.") =>
            {
                containers.insert(*space, *name);
            }
            _ => {}
        }
    }

    let space = |(name, container): (&str, &str)| {
        let space = Space {
            container: container.to_owned(),
            widths: *widths.get(name)?,
        };
        Some((name.to_owned(), space))
    };
    containers.into_iter().filter_map(space).collect()
}

/// dhcpd's default is one byte, also for DHCPv6.
fn width(words: &[&str], field: &str) -> usize {
    let found = words
        .windows(3)
        .find(|words| words[..2] == [field, "width"]);
    found.and_then(|words| words[2].parse().ok()).unwrap_or(1)
}

impl Space {
    /// A sub-option with its code and length.
    pub(super) fn encode(&self, code: u16, data: &[u8]) -> Result<Vec<u8>, String> {
        let mut encoded = Vec::new();
        for (number, width) in [usize::from(code), data.len()].into_iter().zip(self.widths) {
            let bytes = number.to_be_bytes();
            let (high, low) = bytes.split_at(bytes.len().saturating_sub(width));
            if width > 0 && high.iter().any(|byte| *byte != 0) {
                return Err(
                    "the code or the length does not fit the width of the option space".to_owned(),
                );
            }
            encoded.extend(low);
        }

        encoded.extend(data);
        Ok(encoded)
    }
}
