//! Scanner for the words, operators and literals of an expression.

use std::net::IpAddr;
use std::str::FromStr;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {message}")]
pub struct ParseError {
    place: String,
    message: String,
}

/// A position in the source. Skips whitespace after each token.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'t> {
    text: &'t str,
    pub(super) at: usize,
    /// End of the last consumed token.
    pub(super) end: usize,
}

impl<'t> Cursor<'t> {
    pub(super) fn new(text: &'t str) -> Self {
        let mut cursor = Self {
            text,
            at: 0,
            end: 0,
        };
        cursor.advance(0);
        cursor
    }

    pub(super) fn rest(&self) -> &'t str {
        &self.text[self.at..]
    }

    fn advance(&mut self, len: usize) {
        self.end = self.at + len;
        self.at = self.text.len() - self.text[self.end..].trim_start().len();
    }

    /// Peeks at the leading characters that satisfy `predicate`.
    pub(super) fn peek_while(&self, predicate: impl Fn(char) -> bool) -> &'t str {
        self.rest()
            .split(|c| !predicate(c))
            .next()
            .unwrap_or_default()
    }

    /// Peeks at the next word.
    pub(super) fn word(&self) -> &'t str {
        self.peek_while(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
    }

    /// Consumes `token` if it is next.
    pub(super) fn eat(&mut self, token: &str) -> bool {
        let is_word = token.starts_with(char::is_alphabetic);
        let is_next = if is_word {
            self.word() == token
        } else {
            self.rest().starts_with(token)
        };

        if is_next {
            self.advance(token.len());
        }
        is_next
    }

    pub(super) fn expect(&mut self, token: &str) -> Result<(), ParseError> {
        if self.eat(token) {
            Ok(())
        } else {
            Err(self.expected(&format!("`{token}`")))
        }
    }

    /// Consumes the first matching token and returns its value.
    pub(super) fn one_of<T: Clone>(&mut self, choices: &[(&str, T)]) -> Option<T> {
        choices
            .iter()
            .find(|(word, _)| self.eat(word))
            .map(|(_, value)| value.clone())
    }

    /// Consumes a dot followed by one of `choices`.
    pub(super) fn field<T: Clone>(&mut self, choices: &[(&str, T)]) -> Result<T, ParseError> {
        let found = if self.eat(".") {
            self.one_of(choices)
        } else {
            None
        };
        found.ok_or_else(|| {
            let names: Vec<String> = choices
                .iter()
                .map(|(word, _)| format!("`.{word}`"))
                .collect();
            self.expected(&names.join(" or "))
        })
    }

    /// Consumes `text` if `value` is `Some`, and otherwise fails with "expected `what`".
    pub(super) fn take<T>(
        &mut self,
        text: &str,
        value: Option<T>,
        what: &str,
    ) -> Result<T, ParseError> {
        let value = value.ok_or_else(|| self.expected(what))?;
        self.advance(text.len());
        Ok(value)
    }

    pub(super) fn number<T: FromStr>(&mut self, what: &str) -> Result<T, ParseError> {
        let word = self.word();
        self.take(word, word.parse().ok(), what)
    }

    /// Consumes a single-quoted string.
    pub(super) fn quoted(&mut self) -> Result<&'t str, ParseError> {
        let Some(inside) = self.rest().strip_prefix('\'') else {
            return Err(self.expected("a string in single quotes"));
        };

        let (text, _) = inside
            .split_once('\'')
            .ok_or_else(|| self.error("unterminated string"))?;
        self.advance(text.len() + 2);
        Ok(text)
    }

    /// Consumes a string, hex, address or number literal, if one is next.
    pub(super) fn literal(&mut self) -> Result<Option<Vec<u8>>, ParseError> {
        if self.rest().starts_with('\'') {
            return Ok(Some(self.quoted()?.as_bytes().to_vec()));
        }

        let word = self.word();
        if let Some(digits) = word.strip_prefix("0x").or_else(|| word.strip_prefix("0X")) {
            return self
                .take(word, hex(digits), "hexadecimal digits after 0x")
                .map(Some);
        }

        let address = self.peek_while(|c| c.is_ascii_hexdigit() || c == ':' || c == '.');
        let starts_with_digit = word.starts_with(|c: char| c.is_ascii_digit());
        if address.contains(':') || address.contains('.') && starts_with_digit {
            let what = "an IP address (write a hardware address as 0x525400123456)";
            return Ok(Some(
                match self.take(address, address.parse().ok(), what)? {
                    IpAddr::V4(address) => address.octets().to_vec(),
                    IpAddr::V6(address) => address.octets().to_vec(),
                },
            ));
        }

        if starts_with_digit || word.starts_with('-') {
            let number = self.number::<u32>("a number from 0 to 4294967295")?;
            return Ok(Some(number.to_be_bytes().to_vec()));
        }
        Ok(None)
    }

    pub(super) fn expected(&self, what: &str) -> ParseError {
        self.error(format!("expected {what}"))
    }

    pub(super) fn error(&self, message: impl Into<String>) -> ParseError {
        let near: String = self
            .rest()
            .lines()
            .next()
            .unwrap_or_default()
            .chars()
            .take(24)
            .collect();
        let place = match self.text[..self.at].chars().count() + 1 {
            _ if near.is_empty() => "at the end of the expression".to_owned(),
            column => format!("at character {column}, `{}`", near.trim_end()),
        };
        ParseError {
            place,
            message: message.into(),
        }
    }
}

/// Pads an odd number of digits with a leading zero.
fn hex(digits: &str) -> Option<Vec<u8>> {
    if digits.is_empty() {
        return None;
    }

    let digits: Vec<u32> = digits
        .chars()
        .map(|digit| digit.to_digit(16))
        .collect::<Option<_>>()?;
    let bytes = digits
        .rchunks(2)
        .rev()
        .map(|pair| pair.iter().fold(0, |byte, digit| byte << 4 | digit));
    bytes.map(|byte| u8::try_from(byte).ok()).collect()
}
