//! "Did you mean" suggestions for misspelt names. The cost is bounded, because every node validates every
//! configuration.

/// Longer input cannot be a valid name, and gets no suggestion.
const WORD_LEN_MAX: usize = 64;
/// Maximum number of candidates compared.
const KNOWN_MAX: usize = 1000;
/// Minimum length for input to match as a prefix of a name.
const PREFIX_LEN_MIN: usize = 3;

/// The known name most similar to `word`, if any is close enough.
#[must_use]
pub fn nearest<'k>(word: &str, known: impl IntoIterator<Item = &'k str>) -> Option<&'k str> {
    if word.len() > WORD_LEN_MAX {
        return None;
    }

    let word = normalize(word);
    known
        .into_iter()
        .take(KNOWN_MAX)
        .filter(|known| known.len() <= WORD_LEN_MAX)
        .filter_map(|known| Some((distance(&word, &normalize(known))?, known)))
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, known)| known)
}

fn normalize(text: &str) -> String {
    text.trim().to_lowercase().replace('-', "_")
}

/// How much two normalized words differ, or `None` if `known` is too different to suggest.
fn distance(word: &str, known: &str) -> Option<usize> {
    let edits = strsim::osa_distance(word, known);
    let longer = word.chars().count().max(known.chars().count());
    // At most one character in three may be wrong.
    if edits * 3 <= longer {
        return Some(edits);
    }

    let is_prefix = word.len() >= PREFIX_LEN_MIN && known.starts_with(word);
    is_prefix.then_some(longer)
}

/// `: did you mean …?` for the end of a message. Empty if no name is similar.
#[must_use]
pub fn did_you_mean<'k>(word: &str, known: impl IntoIterator<Item = &'k str>) -> String {
    nearest(word, known).map_or_else(String::new, |known| format!(": did you mean `{known}`?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        let known = ["dns_servers", "domain_search", "valid_lifetime", "lan"];
        for (word, expected) in [
            ("dns_server", "dns_servers"),
            ("dns-servers", "dns_servers"),
            ("domian_search", "domain_search"),
            ("valid", "valid_lifetime"),
            ("Lan", "lan"),
            ("lan.", "lan"),
        ] {
            assert_eq!(nearest(word, known), Some(expected), "{word}");
        }
        for word in ["", "x", "wpad", "no_such_key", &"a".repeat(100)] {
            assert_eq!(nearest(word, known), None, "{word}");
        }
        assert_eq!(did_you_mean("lann", known), ": did you mean `lan`?");
        assert_eq!(did_you_mean("wpad", known), "");
    }
}
