//! Counts differences by kind, keeping the first example of each.

use std::collections::HashMap;

use leasehold_common::output::sanitize;
use serde::Serialize;

use super::compare::Difference;

const KINDS_MAX: usize = 1000;
/// Maximum number of characters shown for a value.
const SHOWN_MAX: usize = 200;

#[derive(Default, Serialize)]
pub(super) struct Tally {
    pub(super) compared: u64,
    /// Messages that the live server answered.
    pub(super) answered: u64,
    pub(super) alike: u64,
    /// Messages with only expected differences.
    pub(super) only_expected: u64,
    /// Messages still awaiting a response at the end.
    pub(super) unfinished: u64,
    pub(super) lone_answers: u64,
    pub(super) missed_packets: u64,
    /// Differences of kinds beyond [`KINDS_MAX`].
    others: u64,
    differences: Vec<DifferenceKind>,
    #[serde(skip)]
    places: HashMap<[String; 4], usize>,
}

/// A kind of difference, with the values of the first client that had it.
#[derive(Serialize)]
pub(super) struct DifferenceKind {
    count: u64,
    message: String,
    link: String,
    about: String,
    live: String,
    leasehold: String,
    reason: String,
    client: String,
}

impl DifferenceKind {
    pub(super) fn line(&self) -> String {
        let Self {
            message,
            link,
            about,
            reason,
            client,
            ..
        } = self;
        let truncate = |value: &str| value.chars().take(SHOWN_MAX).collect::<String>();
        let live = truncate(&self.live);
        let ours = truncate(&self.leasehold);
        let on = if link.is_empty() { "" } else { " on " };
        sanitize(&format!(
            "{message}{on}{link}: {about}: live {live}, Leasehold {ours}: {reason} (first: {client})"
        ))
    }
}

impl Tally {
    /// Counts a difference. Returns its kind if this is the first occurrence.
    pub(super) fn add(
        &mut self,
        [message, link, client]: [&str; 3],
        difference: Difference,
    ) -> Option<&DifferenceKind> {
        let Difference {
            about,
            live,
            ours,
            reason,
            ..
        } = difference;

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
        self.differences.push(DifferenceKind {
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

    /// Sorts the kinds by descending count. Do not call `add` afterwards.
    pub(super) fn finish(&mut self) {
        self.differences
            .sort_by_key(|kind| std::cmp::Reverse(kind.count));
    }

    pub(super) fn text(&self) -> String {
        let mut lines: Vec<String> = self
            .differences
            .iter()
            .map(|kind| format!("{:>8}  {}", kind.count, kind.line()))
            .collect();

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
            (
                self.unfinished,
                "messages were not compared because the live server had not responded yet",
            ),
            (
                self.lone_answers,
                "responses were duplicates or matched no captured message",
            ),
            (
                self.missed_packets,
                "packets were dropped, truncated or fragmented: some of the live server's responses may \
                 be missing",
            ),
        ];
        lines.extend(
            notes
                .iter()
                .filter(|(count, _)| *count > 0)
                .map(|(count, label)| format!("{count:>8}  {label}")),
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
