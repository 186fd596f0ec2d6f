//! Splits a partial command line like a shell, without evaluating it.

/// A line up to the cursor.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PartialLine {
    /// Without quotes. The last one is the word at the cursor, and may be empty.
    pub(super) words: Vec<String>,
    /// The quote that is open at the cursor, or an empty string.
    quote: &'static str,
}

impl PartialLine {
    pub(super) fn parse(line: &str) -> Option<Self> {
        // The extra `x` preserves an empty last word and completes a trailing backslash.
        let closed = |quote| Some((shlex::split(&format!("{line}x{quote}"))?, quote));
        let (mut words, quote) = ["", "\"", "'"].into_iter().find_map(closed)?;
        words.last_mut()?.pop().filter(|last| *last == 'x')?;
        Some(Self { words, quote })
    }

    /// Returns the replacement for `end` that completes the current word to `whole`. Bash also splits words at `:`
    /// and `=`, so `end` may be only a suffix of the word.
    pub(super) fn bash_replacement(&self, end: &str, whole: &str) -> Option<String> {
        let rest = whole.strip_prefix(self.words.last()?.as_str())?;

        // A trailing backslash that escapes nothing yet is dropped, because the rest is escaped here.
        let is_open =
            self.quote != "'" && end.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1;
        let mut replacement = end[..end.len() - usize::from(is_open)].to_owned();
        for c in rest.chars() {
            replacement += &self.escaped(c);
        }
        Some(replacement)
    }

    /// How bash needs a character to be written within the open quote, if any.
    fn escaped(&self, c: char) -> String {
        match (self.quote, c) {
            ("'", '\'') => r"'\''".to_owned(),
            ("\"", '!') => r#""\!""#.to_owned(),
            ("\"", '"' | '\\' | '$' | '`') => format!("\\{c}"),
            ("", c) if !c.is_alphanumeric() && !"-_.,/:=@%+#".contains(c) => format!("\\{c}"),
            _ => c.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_words_like_a_shell() {
        let words = |line| PartialLine::parse(line).unwrap().words.join("|");
        assert_eq!(
            words("leasehold --store [::1]:7547 --pool="),
            "leasehold|--store|[::1]:7547|--pool="
        );
        assert_eq!(words(r"leasehold -c 'a b' c\ d "), "leasehold|-c|a b|c d|");
        assert_eq!(words("leasehold \"it's o"), "leasehold|it's o");
        assert_eq!(words("leasehold 'a\"b"), "leasehold|a\"b");
    }

    #[test]
    fn completion_is_escaped_in_every_quoting_style() {
        let name = "a b$(c)`d`'\"!*;";
        for (typed, end, closing) in [
            ("", "", ""),
            ("a", "a", ""),
            (r"a\", r"a\", ""),
            ("'a ", "a ", "'"),
            ("\"a", "a", "\""),
        ] {
            let reply = PartialLine::parse(&format!("leasehold {typed}"))
                .unwrap()
                .bash_replacement(end, name)
                .unwrap();
            let line = format!(
                "printf '<%s>' {}{reply}{closing}",
                typed.strip_suffix(end).unwrap()
            );
            let printed = std::process::Command::new("bash")
                .args(["-c", &line])
                .output()
                .unwrap()
                .stdout;
            assert_eq!(
                String::from_utf8(printed).unwrap(),
                format!("<{name}>"),
                "{line}"
            );
        }
        assert_eq!(
            PartialLine::parse("leasehold --pool=l")
                .unwrap()
                .bash_replacement("l", "--pool=lan#0")
                .unwrap(),
            "lan#0"
        );
    }
}
