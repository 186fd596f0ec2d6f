//! Warning codes, which let programs classify a warning without reading its text.

use crate::v1::{Warning, WarningCode};

/// Releases up to 0.2.0 send only the text. These phrases identify their warnings; the first match wins.
const RELEASED_PHRASES: [(&str, WarningCode); 18] = [
    ("the certificate ", WarningCode::CertificateExpiring),
    (" is slow: ", WarningCode::DiskSlow),
    ("MiB left", WarningCode::DiskFull),
    ("not all ", WarningCode::UpgradeIncomplete),
    ("run this release", WarningCode::UpgradeIncomplete),
    ("full, or nearly", WarningCode::PoolFull),
    ("the clients on link ", WarningCode::LinkDown),
    ("two processes run under", WarningCode::DuplicateFrontend),
    ("can play relay", WarningCode::RelaysUnrestricted),
    ("has no link of this name", WarningCode::UnknownLink),
    ("leases_per_link", WarningCode::LinkLimit),
    ("store nodes do not answer", WarningCode::NodesUnreachable),
    ("store nodes does not answer", WarningCode::NodesUnreachable),
    ("hears no frontend of", WarningCode::RelationshipDown),
    ("serves the clients of", WarningCode::RelationshipDown),
    ("serves the new clients of", WarningCode::RelationshipDown),
    ("DNS ", WarningCode::DnsUpdatesFailing),
    ("history", WarningCode::HistoryFailing),
];

impl Warning {
    /// A warning without a subject.
    #[must_use]
    pub fn new(code: WarningCode, text: String) -> Self {
        Self {
            code: code.into(),
            subject: String::new(),
            text,
        }
    }

    /// The warnings in a message: `coded` if the sender supports codes, otherwise its `texts`, classified here.
    pub fn received(coded: &[Self], texts: &[String]) -> impl Iterator<Item = Self> {
        let uncoded = if coded.is_empty() { texts } else { &[] };
        coded
            .iter()
            .cloned()
            .chain(uncoded.iter().map(|text| Self::from_released(text)))
    }

    fn from_released(text: &str) -> Self {
        let known = RELEASED_PHRASES
            .iter()
            .find(|(phrase, _)| text.contains(phrase));
        let code = known.map_or(WarningCode::Unspecified, |(_, code)| *code);

        let pool = text
            .strip_prefix("pool ")
            .and_then(|rest| rest.split_once(" is full"));
        Self {
            subject: pool.unwrap_or_default().0.to_owned(),
            ..Self::new(code, text.to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_classified_only_if_the_sender_has_no_codes() {
        let texts = [
            "pool history is full, or nearly: 9 of 9 are leased",
            "1 of 3 store nodes does not answer: history",
            "s1: the certificate expires in 3 days",
            "something else",
        ]
        .map(str::to_owned);
        let classified: Vec<_> = Warning::received(&[], &texts).collect();
        assert_eq!(
            classified
                .iter()
                .map(|warning| (warning.code(), &*warning.subject))
                .collect::<Vec<_>>(),
            [
                (WarningCode::PoolFull, "history"),
                (WarningCode::NodesUnreachable, ""),
                (WarningCode::CertificateExpiring, ""),
                (WarningCode::Unspecified, "")
            ]
        );
        let coded = [Warning::new(WarningCode::DiskSlow, texts[0].clone())];
        assert_eq!(
            Warning::received(&coded, &texts[..1]).collect::<Vec<_>>(),
            coded
        );
    }
}
