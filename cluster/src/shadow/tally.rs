//! Counts the differences by their kinds, and keeps the first of each.

use std::collections::HashMap;

use serde::Serialize;

use super::compare::Difference;
use crate::output::harmless;

/// The most kinds that are kept.
const KINDS_MAX: usize = 1000;
/// The most characters of a value in a line.
const SHOWN_MAX: usize = 200;

#[derive(Default, Serialize)]
pub(super) struct Tally {
    pub(super) compared: u64,
    /// By the live server.
    pub(super) answered: u64,
    pub(super) alike: u64,
    /// Messages with no other differences than those that every network has.
    pub(super) only_expected: u64,
    /// Messages whose answers might yet have come.
    pub(super) unfinished: u64,
    pub(super) lone_answers: u64,
    pub(super) missed_packets: u64,
    /// Differences of kinds beyond [`KINDS_MAX`].
    others: u64,
    differences: Vec<Kind>,
    #[serde(skip)]
    places: HashMap<[String; 4], usize>,
}

/// A kind of difference, with the values of the first client that had it.
#[derive(Serialize)]
pub(super) struct Kind {
    count: u64,
    message: String,
    link: String,
    about: String,
    live: String,
    leasehold: String,
    reason: String,
    client: String,
}

impl Kind {
    pub(super) fn line(&self) -> String {
        let Self { message, link, about, reason, client, .. } = self;
        let shown = |value: &str| value.chars().take(SHOWN_MAX).collect::<String>();
        let (live, ours, on) =
            (shown(&self.live), shown(&self.leasehold), if link.is_empty() { "" } else { " on " });
        harmless(&format!(
            "{message}{on}{link}: {about}: live {live}, Leasehold {ours}: {reason} (first: {client})"
        ))
    }
}

impl Tally {
    /// Counts a difference. Returns its kind if it is the first of that.
    pub(super) fn add(
        &mut self,
        [message, link, client]: [&str; 3],
        difference: Difference,
    ) -> Option<&Kind> {
        let Difference { about, live, ours, reason, .. } = difference;
        let key = [message.to_owned(), link.to_owned(), about, reason];
        if let Some(at) = self.places.get(&key) {
            self.differences[*at].count += 1;
            return None;
        } else if self.differences.len() == KINDS_MAX {
            self.others += 1;
            return None;
        }
        self.places.insert(key.clone(), self.differences.len());
        let [message, link, about, reason] = key;
        self.differences.push(Kind {
            count: 1,
            message,
            link,
            about,
            live,
            leasehold: ours,
            reason,
            client: client.to_owned(),
        });
        self.differences.last()
    }

    /// Puts the most frequent kinds first. Nothing may be added afterwards.
    pub(super) fn close(&mut self) {
        self.differences.sort_by_key(|kind| std::cmp::Reverse(kind.count));
    }

    pub(super) fn text(&self) -> String {
        let mut lines: Vec<String> =
            self.differences.iter().map(|kind| format!("{:>8}  {}", kind.count, kind.line())).collect();
        let notes = [
            (self.others, "more differences of other kinds"),
            (
                self.only_expected,
                "messages differ only because `mclt` limits the first lease, which is expected",
            ),
            (
                if self.answered == 0 { self.compared } else { 0 },
                "messages but no responses were captured: check that the capture covers both directions",
            ),
            (self.unfinished, "messages were not compared because the live server had not responded yet"),
            (self.lone_answers, "responses were duplicates or matched no captured message"),
            (
                self.missed_packets,
                "packets were dropped, truncated or fragmented: some of the live server's responses may \
                 be missing",
            ),
        ];
        lines.extend(
            notes.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count:>8}  {what}")),
        );
        lines.push(format!(
            "{} messages compared: {} same, {} different.",
            self.compared,
            self.alike,
            self.compared - self.alike
        ));
        lines.join("\n")
    }
}
