//! Display text for cluster events.

/// The `what` of the event that starts each leader's term.
pub const ELECTED: &str = "leads";
/// The `what` of the event that follows a step of the leader's wall clock.
pub const CLOCK_CHANGED: &str = "clock changed";

/// The label for an event's `what`. Those values are stored and scripts match on them, so they cannot be reworded.
#[must_use]
pub fn event_label(what: &str) -> String {
    if let Some(version) = what.strip_suffix(" is in force") {
        return format!("{version} applied");
    }

    String::from(match what {
        ELECTED => "elected leader",
        "votes" => "became a voter",
        "is asked to lead" => "leadership transfer requested",
        "not down after all" => "down declaration withdrawn",
        "serves again" => "undrained",
        "imported, in place of others" => "imported, replacing existing leases",
        "lease taken back" => "lease revoked",
        "in quarantine without end" => "quarantined indefinitely",
        "removals given up" => "removals abandoned",
        "updates repeated" => "updates retried",
        "updates wait" => "updates stalled",
        "updates go on" => "updates resumed",
        "a name is taken" => "name conflict",
        "an update is refused" => "update refused",
        other => other,
    })
}
