//! Collects the errors and warnings of one file and the files that it includes.
//!
//! Parsing continues after an error, so that all errors are reported together, in file order.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use leasehold_common::output::brief;

use super::confusables;
use super::outline::{KnownKey, Outline};
use super::source::Source;
use crate::error::{ConfigError, ConfigErrors, ERRORS_MAX};

/// A file without errors, and the warnings about it.
#[derive(Clone, Debug)]
pub struct Checked<T> {
    pub config: T,
    /// The warnings, in the order of the file's lines.
    pub warnings: Vec<ConfigError>,
    pub source: Source,
}

impl<T> Checked<T> {
    /// Parses `source` with `read` and collects its warnings.
    pub fn read(
        source: Source,
        read: impl FnOnce(&Source) -> Result<T, ConfigErrors>,
    ) -> Result<Self, ConfigErrors> {
        let config = read(&source)?;
        Ok(Self {
            config,
            warnings: source.warnings.take(),
            source,
        })
    }
}

/// How many tokens and tables a text has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub(super) tokens: usize,
    pub(super) tables: usize,
}

/// Collects errors and warnings while a file is read.
#[derive(Debug)]
pub struct Problems<'s> {
    pub source: &'s Source,
    found: RefCell<Vec<ConfigError>>,
    errors: Cell<usize>,
    /// The indexes in `found` of the errors about invalid UTF-8.
    undecoded: RefCell<Vec<usize>>,
    /// The tokens and tables parsed so far. Their limits apply to all files together.
    pub(super) parsed: Cell<Size>,
    /// The declared keys of each table, if they are being collected.
    outlines: Option<RefCell<Vec<Outline>>>,
}

impl<'s> Problems<'s> {
    pub fn new(source: &'s Source) -> Self {
        Self {
            source,
            found: RefCell::new(Vec::new()),
            errors: Cell::new(0),
            undecoded: RefCell::default(),
            parsed: Cell::default(),
            outlines: None,
        }
    }

    /// Also collects the declared keys, for the schema.
    pub(crate) fn with_outlines(source: &'s Source) -> Self {
        Self {
            outlines: Some(RefCell::default()),
            ..Self::new(source)
        }
    }

    /// Records a table's declared keys.
    pub(super) fn outline(&self, path: &str, known: &[KnownKey], is_open: bool) {
        if let Some(outlines) = &self.outlines {
            outlines.borrow_mut().push(Outline {
                path: path.to_owned(),
                known: known.to_vec(),
                is_open,
            });
        }
    }

    /// Returns the declared keys of every table that was read.
    pub(crate) fn into_outlines(self) -> Vec<Outline> {
        self.outlines.map(RefCell::into_inner).unwrap_or_default()
    }

    /// Records an error at a byte offset.
    pub fn add(&self, offset: usize, field: impl Into<String>, message: impl Into<String>) {
        self.record(offset, field.into(), message.into(), false);
    }

    /// Records an error about invalid UTF-8.
    pub(super) fn add_undecoded(&self, offset: usize, message: String) {
        if !self.is_full() {
            self.undecoded.borrow_mut().push(self.found.borrow().len());
            self.add(offset, "", message);
        }
    }

    /// The error about invalid UTF-8 with the lowest line number.
    pub(super) fn first_undecoded(&self) -> Option<ConfigError> {
        let found = self.found.borrow();
        let indexes = self.undecoded.borrow();
        indexes
            .iter()
            .map(|index| &found[*index])
            .min_by_key(|error| error.line)
            .cloned()
    }

    /// Records a warning.
    pub fn warn(&self, offset: usize, field: impl Into<String>, message: impl Into<String>) {
        self.record(offset, field.into(), message.into(), true);
    }

    /// Whether there are so many errors that looking for more is pointless.
    pub(crate) fn is_full(&self) -> bool {
        self.errors.get() >= ERRORS_MAX
    }

    fn record(&self, offset: usize, field: String, message: String, is_warning: bool) {
        if self.is_full() {
            return;
        }

        self.errors
            .update(|errors| errors + usize::from(!is_warning));
        let (file, line) = self.source.locate(offset);
        self.found.borrow_mut().push(ConfigError {
            file: file.to_owned(),
            line,
            field: brief(&field),
            message: brief(&confusables::annotate(message)),
            is_warning,
        });
    }

    /// The fields that have errors so far.
    pub(crate) fn fields(&self) -> BTreeSet<String> {
        let found = self.found.borrow();
        found
            .iter()
            .filter(|found| !found.is_warning)
            .map(|found| found.field.clone())
            .collect()
    }

    /// Returns the value if there were no errors, and moves the warnings to the source. A missing value without a
    /// recorded error is a bug.
    pub fn finish<T>(self, value: Option<T>) -> Result<T, ConfigErrors> {
        let mut found = self.found.into_inner();
        let any_error = self.errors.get() > 0;

        // The main file comes first.
        found.sort_by_cached_key(|error| {
            (
                error.file != self.source.path,
                error.file.clone(),
                error.line,
            )
        });

        // The TOML parser may report the same error several times.
        let mut seen = BTreeSet::new();
        found.retain(|error| seen.insert(error.to_string()));

        match value {
            Some(value) if !any_error => {
                self.source.warnings.borrow_mut().extend(found);
                Ok(value)
            }
            _ => {
                debug_assert!(any_error, "a rejected value must have an error");
                Err(ConfigErrors(found))
            }
        }
    }
}
