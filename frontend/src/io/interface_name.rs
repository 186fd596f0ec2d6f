//! Interface names and shell-style patterns, such as `vlan*`.

use std::str::FromStr;

use glob::Pattern;

/// `IFNAMSIZ` without the final zero.
const NAME_LEN_MAX: usize = 15;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceName(Pattern);

impl InterfaceName {
    #[must_use]
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    #[must_use]
    pub fn is_pattern(&self) -> bool {
        self.as_str().contains(['*', '?', '['])
    }

    /// Patterns skip the loopback interface, which has no neighbours.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.as_str() == name || name != "lo" && self.0.matches(name)
    }
}

impl FromStr for InterfaceName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = Pattern::new(text).map(Self).map_err(|_| {
            format!("`{text}` is not a valid pattern: use `*`, `?` or a range such as `[0-9]`")
        })?;

        let is_valid = (text.len() <= NAME_LEN_MAX || name.is_pattern())
            && !matches!(text, "" | "." | "..")
            && !text.contains(|c: char| c == '/' || c.is_whitespace() || c.is_control());
        if !is_valid {
            return Err(format!(
                "`{text}` is not a valid interface name: expected 1 to 15 bytes, without `/` or whitespace"
            ));
        }
        Ok(name)
    }
}
