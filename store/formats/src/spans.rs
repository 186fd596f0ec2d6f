//! Sorted lists of disjoint time intervals, which track the history's coverage and gaps.

use leasehold_proto::v1::{Change, TimeSpan};

pub fn span(from_unix_ms: u64, until_unix_ms: u64) -> TimeSpan {
    TimeSpan {
        from_unix_ms,
        until_unix_ms,
    }
}

pub fn overlap(one: TimeSpan, other: TimeSpan) -> bool {
    one.from_unix_ms <= other.until_unix_ms && other.from_unix_ms <= one.until_unix_ms
}

/// The shortest span that contains both.
pub fn extend(old: Option<TimeSpan>, new: TimeSpan) -> TimeSpan {
    let old = old.unwrap_or(new);
    span(
        old.from_unix_ms.min(new.from_unix_ms),
        old.until_unix_ms.max(new.until_unix_ms),
    )
}

/// Inserts a span, merging it with any that it touches.
pub fn add(spans: &mut Vec<TimeSpan>, mut new: TimeSpan) {
    spans.retain(|old| {
        let touches = overlap(*old, new);
        if touches {
            new = extend(Some(*old), new);
        }
        !touches
    });

    spans.insert(
        spans.partition_point(|old| old.from_unix_ms < new.from_unix_ms),
        new,
    );
}

/// The parts of `whole` not covered by `spans`. They share endpoints with the adjacent spans.
pub fn without(whole: TimeSpan, spans: &[TimeSpan]) -> Vec<TimeSpan> {
    let mut gaps = Vec::new();
    let mut from = whole.from_unix_ms;
    for covered in spans {
        gaps.push(span(from, covered.from_unix_ms.min(whole.until_unix_ms)));
        from = from.max(covered.until_unix_ms);
    }

    gaps.push(span(from, whole.until_unix_ms));
    gaps.retain(|part| part.from_unix_ms < part.until_unix_ms);
    gaps
}

/// Removes the period that a page of `changes` completes from the start of `rest`, and returns it.
pub fn take_completed(rest: &mut TimeSpan, changes: &[Change], is_last: bool) -> TimeSpan {
    // The next page may have more changes from the same millisecond.
    let reached = match changes.last() {
        Some(change) if !is_last => change.at_unix_ms.saturating_sub(1),
        _ => rest.until_unix_ms,
    };
    let reached = reached.max(rest.from_unix_ms);
    let completed = span(rest.from_unix_ms, reached);
    rest.from_unix_ms = reached;
    completed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn touching_spans_merge_and_gaps_are_found() {
        let mut spans = Vec::new();
        for new in [
            span(50, 60),
            span(10, 20),
            span(70, 70),
            span(20, 30),
            span(55, 58),
        ] {
            add(&mut spans, new);
        }
        assert_eq!(spans, [span(10, 30), span(50, 60), span(70, 70)]);
        assert_eq!(
            without(span(0, 65), &spans),
            [span(0, 10), span(30, 50), span(60, 65)]
        );
        assert_eq!(without(span(12, 25), &spans), []);
        assert_eq!(without(span(35, 40), &spans), [span(35, 40)]);
    }
}
