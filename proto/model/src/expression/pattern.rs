//! Regular expressions for `match()`. They match bytes, in linear time.

use regex_automata::meta::Regex;
use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_automata::util::syntax;

/// Memory limit for a compiled pattern, and for its match cache.
const BYTES_MAX: usize = 64 << 10;
/// Maximum pattern length in bytes.
const LEN_MAX: usize = 4096;

#[derive(Debug, Clone)]
pub(super) struct Pattern {
    text: String,
    regex: Regex,
    /// Number of NFA states, which bounds the cost per input byte.
    pub(super) states: usize,
}

impl Pattern {
    pub(super) fn new(text: &str) -> Result<Self, String> {
        if text.len() > LEN_MAX {
            return Err(format!("longer than {LEN_MAX} bytes"));
        }

        // Unicode support depends on build features, but all nodes must accept the same patterns.
        let mut flags = text
            .split("(?")
            .skip(1)
            .map(|rest| rest.chars().take_while(char::is_ascii_alphabetic));
        if flags.any(|mut flags| flags.any(|flag| flag == 'u')) {
            return Err("the `u` flag is not supported, because patterns match bytes".to_owned());
        }

        let syntax = syntax::Config::new().unicode(false).utf8(false);

        // Compile the bare pattern first, so that it cannot escape the enclosing group.
        let config = NFA::config()
            .which_captures(WhichCaptures::Implicit)
            .utf8(false)
            .nfa_size_limit(Some(BYTES_MAX));
        let nfa = NFA::compiler()
            .syntax(syntax)
            .configure(config)
            .build(text)
            .map_err(|e| root_cause(&e))?;

        let config = Regex::config()
            .which_captures(WhichCaptures::Implicit)
            .utf8_empty(false)
            .hybrid_cache_capacity(BYTES_MAX)
            .dfa(false)
            .backtrack(false);
        let anchored = Regex::builder()
            .syntax(syntax)
            .configure(config)
            .build(&format!(r"\A(?:{text})\z"));

        Ok(Self {
            text: text.to_owned(),
            regex: anchored.map_err(|e| root_cause(&e))?,
            states: nfa.states().len(),
        })
    }

    /// Whether the entire value matches.
    pub(super) fn matches(&self, value: &[u8]) -> bool {
        self.regex.is_match(value)
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

/// The last line of the root cause. Earlier lines only reproduce the pattern.
fn root_cause(error: &dyn std::error::Error) -> String {
    let last = || {
        error
            .to_string()
            .lines()
            .last()
            .unwrap_or_default()
            .trim_start_matches("error: ")
            .to_owned()
    };
    error.source().map_or_else(last, root_cause)
}
