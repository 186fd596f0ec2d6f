//! Warning codes, which let programs classify a warning without reading its text.

use crate::v1::{Warning, WarningCode};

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
}
