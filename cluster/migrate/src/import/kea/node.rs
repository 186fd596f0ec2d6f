//! A value in Kea's configuration, with its location, comments and verdict.

use std::cell::RefCell;
use std::rc::Rc;

use crate::import::report::{HasVerdict, Verdict};

#[derive(Debug)]
pub(super) struct Node {
    pub(super) file: Rc<str>,
    pub(super) line: usize,
    pub(super) value: Json,
    /// Comments not yet written to the network file.
    pub(super) comments: RefCell<Vec<String>>,
    pub(super) verdict: RefCell<Option<Verdict>>,
}

#[derive(Debug)]
pub(super) enum Json {
    Scalar(serde_json::Value),
    /// A string that is not valid UTF-8.
    Bytes(Vec<u8>),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl HasVerdict for Node {
    fn verdict_cell(&self) -> &RefCell<Option<Verdict>> {
        &self.verdict
    }
}

impl Node {
    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        let Json::Map(members) = &self.value else {
            return None;
        };
        members
            .iter()
            .find(|(name, _)| name == key)
            .map(|(_, node)| node)
    }

    /// Compares with a string, without marking the node as converted.
    pub(super) fn is(&self, text: &str) -> bool {
        matches!(&self.value, Json::Scalar(value) if value == text)
    }

    /// The elements of the list under a key.
    pub(super) fn list(&self, key: &str) -> &[Self] {
        match self.get(key) {
            Some(Self {
                value: Json::List(items),
                ..
            }) => items,
            Some(other) => other.refuse("expected a list").unwrap_or_default(),
            None => &[],
        }
    }

    fn scalar<'n, T>(
        &'n self,
        expected: &str,
        read: impl Fn(&'n serde_json::Value) -> Option<T>,
    ) -> Option<T> {
        let found = if let Json::Scalar(value) = &self.value {
            read(value)
        } else {
            None
        };

        self.add_verdict(if found.is_some() {
            Verdict::Converted
        } else if matches!(self.value, Json::Bytes(_)) {
            Verdict::Skipped(
                "the escaped bytes are not valid UTF-8; write them in hexadecimal".to_owned(),
            )
        } else {
            Verdict::Skipped(format!("expected {expected}"))
        });
        found
    }

    /// Returns the non-empty string under `key`. Like the accessors below, marks the parameter as converted.
    pub(super) fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?
            .scalar("a string", serde_json::Value::as_str)
            .filter(|text| !text.is_empty())
    }

    /// Like `text`, but the string need not be valid UTF-8.
    pub(super) fn bytes(&self, key: &str) -> Option<&[u8]> {
        let node = self.get(key)?;
        let Json::Bytes(bytes) = &node.value else {
            return self.text(key).map(str::as_bytes);
        };
        node.mark_converted();
        Some(bytes)
    }

    pub(super) fn number(&self, key: &str) -> Option<u32> {
        self.get(key)?
            .scalar("an integer from 0 to 4294967295", |value| {
                value.as_u64()?.try_into().ok()
            })
    }

    pub(super) fn float(&self, key: &str) -> Option<f64> {
        self.get(key)?.scalar("a number", serde_json::Value::as_f64)
    }

    pub(super) fn flag(&self, key: &str) -> Option<bool> {
        self.get(key)?
            .scalar("true or false", serde_json::Value::as_bool)
    }

    /// Collects the strings under `keys`. Each key may hold a string or a list.
    pub(super) fn strings(&self, keys: &[&str]) -> Vec<&str> {
        let mut strings = Vec::new();
        for node in keys.iter().filter_map(|key| self.get(key)) {
            let items = if let Json::List(items) = &node.value {
                items
            } else {
                std::slice::from_ref(node)
            };
            for item in items {
                let text = item.scalar("a string", serde_json::Value::as_str);
                node.add_verdict(item.verdict().unwrap_or(Verdict::Converted));
                strings.extend(text.filter(|text| !text.is_empty()));
            }
        }
        strings
    }

    /// Like [`Self::strings`], without marking anything as converted.
    pub(super) fn peek_strings(&self, keys: &[&str]) -> Vec<&str> {
        let mut strings = Vec::new();
        for node in keys.iter().filter_map(|key| self.get(key)) {
            let items = if let Json::List(items) = &node.value {
                items
            } else {
                std::slice::from_ref(node)
            };
            for item in items {
                if let Json::Scalar(serde_json::Value::String(text)) = &item.value {
                    strings.push(text.as_str());
                }
            }
        }
        strings
    }

    /// Marks the parameter under `key` as changed, if present.
    pub(super) fn mark_key_changed(&self, key: &str, description: impl Into<String>) {
        if let Some(node) = self.get(key) {
            node.mark_changed(description);
        }
    }

    /// Marks the parameter under `key` as skipped, if present.
    pub(super) fn mark_key_skipped(&self, key: &str, reason: impl Into<String>) {
        if let Some(node) = self.get(key) {
            node.mark_skipped(reason);
        }
    }

    /// Marks the parameter under `key` as not needed, if present.
    pub(super) fn mark_key_unneeded(&self, key: &str, reason: &str) {
        if let Some(node) = self.get(key) {
            node.mark_unneeded(reason);
        }
    }

    /// The entry of the server's `hooks-libraries` whose file name contains `name`.
    pub(super) fn hook(&self, name: &str) -> Option<&Self> {
        let is_named = |path: &str| {
            path.rsplit('/')
                .next()
                .is_some_and(|file| file.contains(name))
        };
        self.list("hooks-libraries")
            .iter()
            .find(|hook| hook.text("library").is_some_and(is_named))
    }

    /// Takes the comments of this node and its descendants.
    pub(super) fn take_comments(&self) -> Vec<String> {
        let mut comments = self.comments.take();
        match &self.value {
            Json::Scalar(_) | Json::Bytes(_) => {}
            Json::List(items) => comments.extend(items.iter().flat_map(Self::take_comments)),
            Json::Map(members) => {
                comments.extend(members.iter().flat_map(|(_, node)| node.take_comments()))
            }
        }
        comments
    }

    pub(super) fn comments_of(&self, key: &str) -> Vec<String> {
        self.get(key).map(Self::take_comments).unwrap_or_default()
    }
}

/// An item's inheritance chain, starting with the item itself.
pub(super) type Scopes<'k> = [&'k Node];

/// Returns the innermost value of `key` and the scope that sets it.
pub(super) fn inherited<'k, T>(
    scopes: &Scopes<'k>,
    key: &str,
    read: fn(&'k Node, &str) -> Option<T>,
) -> Option<(T, &'k Node)> {
    // Read every scope, so that overridden values are also marked as converted.
    scopes
        .iter()
        .rev()
        .filter_map(|scope| Some((read(scope, key)?, *scope)))
        .fold(None, |_, inner| Some(inner))
}

/// Finds the `Dhcp6` object in a configuration file or a `config-get` response.
pub(super) fn server_of(root: &Node) -> Result<&Node, String> {
    let top = if let Json::List(responses) = &root.value {
        responses.first().unwrap_or(root)
    } else {
        root
    };
    let server = top.get("arguments").unwrap_or(top).get("Dhcp6");
    server.ok_or_else(|| {
        format!(
            "{}: missing \"Dhcp6\"; specify the configuration file for kea-dhcp6, not kea-dhcp4",
            root.file
        )
    })
}
