//! Bounds the work of a conversion.
//!
//! Inherited options and conditions are copied into each declaration, so the result can be quadratic in the size of the
//! file. Each step pays for the bytes that it copies, and does nothing once the budget is spent.

use super::syntax::Statement;

const BYTES_MAX: usize = 256 << 20;
/// The limit of a network configuration.
const CLASSES_MAX: usize = 1024;
/// The cost of a prefix, a name or a reference in a list.
pub(super) const ITEM_BYTES: usize = 128;
/// The cost of a link or pool, without options.
pub(super) const TABLE_BYTES: usize = 2048;

#[derive(Default)]
pub(super) struct Budget {
    bytes: usize,
    classes: usize,
    /// Set at the first statement that exceeds the budget.
    pub(super) error: Option<String>,
}

impl Budget {
    /// Returns whether the conversion may continue. `bytes` is evaluated only if so far it may.
    pub(super) fn spend(&mut self, statement: &Statement, bytes: impl FnOnce() -> usize) -> bool {
        if self.error.is_some() {
            return false;
        }

        self.bytes = self.bytes.saturating_add(bytes());
        let reason = if self.classes > CLASSES_MAX {
            format!(
                "classes, subclasses and conditional branches need more than {CLASSES_MAX} classes; use hosts for settings of single clients"
            )
        } else if self.bytes > BYTES_MAX {
            "the converted configuration is too large; move options that many declarations inherit to the top level".to_owned()
        } else {
            return true;
        };
        self.error = Some(format!("{}: {reason}", statement.location()));
        false
    }

    pub(super) fn has_room_for_classes(&self, count: usize) -> bool {
        self.classes + count <= CLASSES_MAX
    }

    pub(super) fn spend_class(
        &mut self,
        statement: &Statement,
        bytes: impl FnOnce() -> usize,
    ) -> bool {
        self.classes += 1;
        self.spend(statement, bytes)
    }
}
