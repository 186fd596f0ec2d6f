//! A value of Kea's file, with its place, its comments, and the verdict on it.

use std::cell::RefCell;
use std::rc::Rc;

use crate::import::report::{Judged, Verdict};

#[derive(Debug)]
pub(super) struct Node {
    pub(super) file: Rc<str>,
    pub(super) line: usize,
    pub(super) value: Json,
    /// Those that are not in the network file yet.
    pub(super) comments: RefCell<Vec<String>>,
    pub(super) verdict: RefCell<Option<Verdict>>,
}

#[derive(Debug)]
pub(super) enum Json {
    Scalar(serde_json::Value),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Judged for Node {
    fn verdict_cell(&self) -> &RefCell<Option<Verdict>> {
        &self.verdict
    }
}

impl Node {
    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        let Json::Map(members) = &self.value else { return None };
        members.iter().find(|(name, _)| name == key).map(|(_, node)| node)
    }

    /// Whether it is this text. It does not count as taken.
    pub(super) fn is(&self, text: &str) -> bool {
        matches!(&self.value, Json::Scalar(value) if value == text)
    }

    /// The elements of the list under a key.
    pub(super) fn list(&self, key: &str) -> &[Self] {
        match self.get(key) {
            Some(Self { value: Json::List(items), .. }) => items,
            Some(other) => other.refuse("expected a list").unwrap_or_default(),
            None => &[],
        }
    }

    fn scalar<'n, T>(&'n self, what: &str, read: impl Fn(&'n serde_json::Value) -> Option<T>) -> Option<T> {
        let found = if let Json::Scalar(value) = &self.value { read(value) } else { None };
        self.judge(if found.is_some() {
            Verdict::Taken
        } else {
            Verdict::LeftOut(format!("expected {what}"))
        });
        found
    }

    /// The text under a key, unless it is empty. Like all that follow, it counts the parameter as taken.
    pub(super) fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.scalar("a string", serde_json::Value::as_str).filter(|text| !text.is_empty())
    }

    pub(super) fn number(&self, key: &str) -> Option<u32> {
        self.get(key)?.scalar("an integer from 0 to 4294967295", |value| value.as_u64()?.try_into().ok())
    }

    pub(super) fn real(&self, key: &str) -> Option<f64> {
        self.get(key)?.scalar("a number", serde_json::Value::as_f64)
    }

    pub(super) fn flag(&self, key: &str) -> Option<bool> {
        self.get(key)?.scalar("true or false", serde_json::Value::as_bool)
    }

    /// The texts under these keys, each of which has one or a list.
    pub(super) fn texts(&self, keys: &[&str]) -> Vec<&str> {
        let mut texts = Vec::new();
        for node in keys.iter().filter_map(|key| self.get(key)) {
            let items = if let Json::List(items) = &node.value { items } else { std::slice::from_ref(node) };
            for item in items {
                let text = item.scalar("a string", serde_json::Value::as_str);
                node.judge(item.verdict().unwrap_or(Verdict::Taken));
                texts.extend(text.filter(|text| !text.is_empty()));
            }
        }
        texts
    }

    /// Notes a change of the parameter under a key, if there is one.
    pub(super) fn change_key(&self, key: &str, how: impl Into<String>) {
        if let Some(node) = self.get(key) {
            node.change(how);
        }
    }

    /// Leaves out the parameter under a key, if there is one.
    pub(super) fn refuse_key(&self, key: &str, why: impl Into<String>) {
        self.get(key).and_then(|node| node.refuse::<()>(why));
    }

    /// Takes its comments, and those inside it.
    pub(super) fn take_comments(&self) -> Vec<String> {
        let mut comments = self.comments.take();
        match &self.value {
            Json::Scalar(_) => {}
            Json::List(items) => comments.extend(items.iter().flat_map(Self::take_comments)),
            Json::Map(members) => comments.extend(members.iter().flat_map(|(_, node)| node.take_comments())),
        }
        comments
    }

    pub(super) fn comments_of(&self, key: &str) -> Vec<String> {
        self.get(key).map(Self::take_comments).unwrap_or_default()
    }
}

/// The places from which an item inherits, beginning with itself.
pub(super) type Scopes<'k> = [&'k Node];

/// The innermost value of a key, and the place that has it.
pub(super) fn inherited<'k, T>(
    scopes: &Scopes<'k>,
    key: &str,
    read: fn(&'k Node, &str) -> Option<T>,
) -> Option<(T, &'k Node)> {
    // All are read, since those that are overridden are taken too.
    scopes
        .iter()
        .rev()
        .filter_map(|scope| Some((read(scope, key)?, *scope)))
        .fold(None, |_, inner| Some(inner))
}
