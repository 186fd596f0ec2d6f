//! Strict integer parsing, shared by files and command-line arguments.

use std::str::FromStr;

/// Reads a decimal number. Refuses a sign, which Rust's own parser accepts.
pub(crate) fn parse_digits<N: FromStr>(text: &str) -> Option<N> {
    if text.bytes().all(|digit| digit.is_ascii_digit()) {
        text.parse().ok()
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_digits_only() {
        assert_eq!(
            (parse_digits("65535"), parse_digits("007")),
            (Some(u16::MAX), Some(7u16))
        );
        for wrong in ["", "+1", "-1", "65536", " 1", "1 ", "x", "\u{661}"] {
            assert_eq!(parse_digits::<u16>(wrong), None, "{wrong}");
        }
    }
}
