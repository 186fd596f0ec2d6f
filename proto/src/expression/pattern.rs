//! The regular expressions of `match()`. They are matched against octets, in time that is linear in these.

use regex_automata::meta::Regex;
use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_automata::util::syntax;

/// The most memory for a pattern, and for what matching it remembers.
const BYTES_MAX: usize = 64 << 10;
/// The longest pattern, in octets.
const LEN_MAX: usize = 4096;

#[derive(Debug, Clone)]
pub(super) struct Pattern {
    text: String,
    regex: Regex,
    /// The states of its automaton. Each octet may have to be tried in all of them.
    pub(super) states: usize,
}

impl Pattern {
    pub(super) fn new(text: &str) -> Result<Self, String> {
        if text.len() > LEN_MAX {
            return Err(format!("longer than {LEN_MAX} bytes"));
        }
        // Whether the library has Unicode's tables depends on the build, and all nodes must accept the same patterns.
        let mut flags =
            text.split("(?").skip(1).map(|rest| rest.chars().take_while(char::is_ascii_alphabetic));
        if flags.any(|mut flags| flags.any(|flag| flag == 'u')) {
            return Err("the `u` flag is not supported, because patterns match bytes".to_owned());
        }
        let syntax = syntax::Config::new().unicode(false).utf8(false);
        // The pattern is read alone first, so that it cannot close the group around it.
        let config =
            NFA::config().which_captures(WhichCaptures::Implicit).utf8(false).nfa_size_limit(Some(BYTES_MAX));
        let alone = NFA::compiler().syntax(syntax).configure(config).build(text).map_err(|e| cause(&e))?;
        let config = Regex::config()
            .which_captures(WhichCaptures::Implicit)
            .utf8_empty(false)
            .hybrid_cache_capacity(BYTES_MAX)
            .dfa(false)
            .backtrack(false);
        let whole = Regex::builder().syntax(syntax).configure(config).build(&format!(r"\A(?:{text})\z"));
        Ok(Self { text: text.to_owned(), regex: whole.map_err(|e| cause(&e))?, states: alone.states().len() })
    }

    /// Whether it matches all of the value.
    pub(super) fn matches(&self, value: &[u8]) -> bool {
        self.regex.is_match(value)
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

/// The last line of the innermost cause. Those before it draw the pattern.
fn cause(error: &dyn std::error::Error) -> String {
    let last =
        || error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned();
    error.source().map_or_else(last, cause)
}
