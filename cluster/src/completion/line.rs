//! Reads a command line as a shell would, and runs nothing of it.

/// A line up to the cursor.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Typed {
    /// Without quotes. The last one is the word at the cursor, and may be empty.
    pub(super) words: Vec<String>,
    /// The quote that is open at the cursor, or nothing.
    quote: &'static str,
}

impl Typed {
    pub(super) fn read(line: &str) -> Option<Self> {
        // The letter makes a word of nothing, too, and gives a last backslash something to act on.
        let closed = |quote| Some((shlex::split(&format!("{line}x{quote}"))?, quote));
        let (mut words, quote) = ["", "\"", "'"].into_iter().find_map(closed)?;
        words.last_mut()?.pop().filter(|last| *last == 'x')?;
        Some(Self { words, quote })
    }

    /// What bash must put in the place of `end`, so that the word at the cursor becomes `whole`. For bash a word
    /// ends at `:` and `=`, so `end` may be only a part of it.
    pub(super) fn for_bash(&self, end: &str, whole: &str) -> Option<String> {
        let rest = whole.strip_prefix(self.words.last()?.as_str())?;
        let is_open = self.quote != "'" && end.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1;
        let quoted = |c: char| match (self.quote, c) {
            ("'", '\'') => r"'\''".to_owned(),
            ("\"", '!') => r#""\!""#.to_owned(),
            ("\"", '"' | '\\' | '$' | '`') => format!("\\{c}"),
            ("", c) if !c.is_alphanumeric() && !"-_.,/:=@%+#".contains(c) => format!("\\{c}"),
            _ => c.to_string(),
        };
        Some(
            end[..end.len() - usize::from(is_open)].to_owned()
                + &rest.chars().map(quoted).collect::<String>(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_end_where_the_shell_ends_them_for_a_program() {
        let words = |line| Typed::read(line).unwrap().words.join("|");
        assert_eq!(words("leasehold --store [::1]:7547 --pool="), "leasehold|--store|[::1]:7547|--pool=");
        assert_eq!(words(r"leasehold -c 'a b' c\ d "), "leasehold|-c|a b|c d|");
        assert_eq!(words("leasehold \"it's o"), "leasehold|it's o");
        assert_eq!(words("leasehold 'a\"b"), "leasehold|a\"b");
    }

    #[test]
    fn a_name_stays_one_word_of_text_however_it_was_begun() {
        let name = "a b$(c)`d`'\"!*;";
        for (typed, end, closing) in
            [("", "", ""), ("a", "a", ""), (r"a\", r"a\", ""), ("'a ", "a ", "'"), ("\"a", "a", "\"")]
        {
            let reply = Typed::read(&format!("leasehold {typed}")).unwrap().for_bash(end, name).unwrap();
            let line = format!("printf '<%s>' {}{reply}{closing}", typed.strip_suffix(end).unwrap());
            let printed = std::process::Command::new("bash").args(["-c", &line]).output().unwrap().stdout;
            assert_eq!(String::from_utf8(printed).unwrap(), format!("<{name}>"), "{line}");
        }
        assert_eq!(
            Typed::read("leasehold --pool=l").unwrap().for_bash("l", "--pool=lan#0").unwrap(),
            "lan#0"
        );
    }
}
