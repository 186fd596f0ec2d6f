//! The text of a configuration file, and the lines of offsets in it.
//!
//! Invalid UTF-8 could be from any code page, so its positions are recorded instead of guessing. Outside comments it
//! is an error ([`super::syntax::parse`]).

use std::cell::{OnceCell, RefCell};
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use leasehold_proto_grpc::files::read_limited;
use leasehold_proto_grpc::text::{self, DecodeError};

use crate::error::{ConfigError, ConfigErrors};

/// Maximum file size: eight times the largest network configuration. Also bounds a read of `/dev/zero`.
pub const BYTES_MAX: u64 = 64 << 20;

/// A file's decoded text, with offset-to-line lookup.
#[derive(Clone, Debug)]
pub struct Source {
    pub path: PathBuf,
    pub text: String,
    /// The offsets at which invalid UTF-8 was replaced by U+FFFD in `text`.
    pub(super) undecoded: Vec<usize>,
    /// The warnings of all readers so far.
    pub warnings: RefCell<Vec<ConfigError>>,
    /// Newline offsets, computed on first use. Cached because every line may have an error.
    line_ends: OnceCell<Vec<usize>>,
    /// Whether this process read the text itself. Text from a remote caller must not include local files.
    pub(super) is_local: bool,
    pub(super) included: OnceCell<Vec<Source>>,
    /// The offset of an included file in the merged document.
    pub(super) start: usize,
}

impl Source {
    pub fn new(path: &Path, text: &str) -> Self {
        Self {
            path: path.to_owned(),
            text: text.to_owned(),
            undecoded: Vec::new(),
            warnings: RefCell::default(),
            line_ends: OnceCell::new(),
            is_local: false,
            included: OnceCell::new(),
            start: 0,
        }
    }

    /// Decodes the contents of a file. `path` is only used in errors.
    pub(crate) fn decode(path: &Path, bytes: &[u8]) -> Result<Self, DecodeError> {
        let decoded = text::decode(bytes)?;
        let text = normalize_newlines(decoded.text.into_owned());

        let mut undecoded = Vec::new();
        if decoded.is_lossy {
            let replaced = text.match_indices(char::REPLACEMENT_CHARACTER);
            undecoded.extend(replaced.map(|(at, _)| at));
        }
        Ok(Self {
            text,
            undecoded,
            ..Self::new(path, "")
        })
    }

    pub fn read(path: &Path) -> Result<Self, ConfigErrors> {
        Self::read_from(path, File::open(path))
    }

    /// A file from a remote caller, and the files that it includes. Nothing is read from the disk.
    pub(crate) fn with_included(self, mut files: Vec<Self>) -> Self {
        let mut end = self.text.len();
        for file in &mut files {
            file.start = end + 1;
            end = file.start + file.text.len();
        }
        Self {
            included: files.into(),
            ..self
        }
    }

    /// The same file after an edit that has not been saved.
    #[must_use]
    pub fn with_text(&self, text: &str) -> Self {
        Self {
            is_local: self.is_local,
            ..Self::new(&self.path, text)
        }
    }

    /// Like [`Self::read`], but `-` is standard input.
    pub fn read_argument(path: &Path) -> Result<Self, ConfigErrors> {
        if path == Path::new("-") {
            Self::read_from(Path::new("<stdin>"), Ok(std::io::stdin()))
        } else {
            Self::read(path)
        }
    }

    fn read_from(
        path: &Path,
        file: std::io::Result<impl Read + AsFd>,
    ) -> Result<Self, ConfigErrors> {
        let decoded = match file.and_then(|file| read_limited(file, BYTES_MAX)) {
            Err(error) if error.kind() == ErrorKind::FileTooLarge => Err(format!(
                "the file exceeds the {} MiB limit for configuration files",
                BYTES_MAX >> 20
            )),
            Err(error) => Err(format!("cannot read the file: {error}")),
            Ok(bytes) => Self::decode(path, &bytes).map_err(|error| error.to_string()),
        };

        let source = decoded.map_err(|message| ConfigErrors::for_file(path, message))?;
        Ok(Self {
            is_local: true,
            ..source
        })
    }

    /// The files that [`super::read_includes`] has added.
    pub fn included(&self) -> &[Self] {
        self.included.get().map_or(&[], Vec::as_slice)
    }

    /// The name and text of this file and of each included file. Names are relative to this file's directory.
    pub fn files(&self) -> Vec<(String, &str)> {
        let directory = self.resolve("");
        let name = |path: &Path| {
            path.strip_prefix(&directory)
                .unwrap_or(path)
                .display()
                .to_string()
        };
        std::iter::once(self)
            .chain(self.included())
            .map(|file| (name(&file.path), file.text.as_str()))
            .collect()
    }

    /// The file and line of an offset in the merged document.
    pub(super) fn locate(&self, offset: usize) -> (&Path, usize) {
        let included = self.included();
        match included[..included.partition_point(|file| file.start <= offset)].last() {
            Some(file) => (&file.path, file.line(offset - file.start)),
            None => (&self.path, self.line(offset)),
        }
    }

    /// Resolves a path relative to the file's directory.
    pub fn resolve(&self, path: &str) -> PathBuf {
        self.path.parent().unwrap_or(Path::new("")).join(path)
    }

    pub fn line(&self, offset: usize) -> usize {
        let ends = self
            .line_ends
            .get_or_init(|| self.text.match_indices('\n').map(|(at, _)| at).collect());
        1 + ends.partition_point(|end| *end < offset)
    }

    /// Returns the start offset and text of the line that contains `offset`.
    pub(super) fn line_at(&self, offset: usize) -> (usize, &str) {
        let end = (0..=offset.min(self.text.len()))
            .rev()
            .find(|at| self.text.is_char_boundary(*at));
        let start = self.text[..end.unwrap_or(0)]
            .rfind('\n')
            .map_or(0, |at| at + 1);
        (start, self.text[start..].lines().next().unwrap_or_default())
    }

    /// The error message for an invalid UTF-8 sequence.
    pub(super) fn undecoded_message(&self, at: usize) -> String {
        let (start, _) = self.line_at(at);
        let column = 1 + self.text[start..at].chars().count();
        format!("invalid UTF-8 in column {column}; save the file as UTF-8")
    }
}

/// Replaces lone carriage returns (old Macs, some exports) with newlines.
pub(crate) fn normalize_newlines(text: String) -> String {
    if text.split('\r').skip(1).all(|rest| rest.starts_with('\n')) {
        return text;
    }

    let mut normalized = String::with_capacity(text.len());
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        let ends_line = character == '\r' && characters.peek() != Some(&'\n');
        normalized.push(if ends_line { '\n' } else { character });
    }
    normalized
}
