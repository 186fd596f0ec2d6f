//! Decodes configuration files, handling byte order marks, UTF-16 and all line endings.
//!
//! Invalid bytes could be from any code page, so their positions are recorded instead of guessing. Outside comments
//! they are an error ([`super::syntax::parse`]).

use std::cell::{OnceCell, RefCell};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use crate::error::{ConfigError, ConfigErrors};

/// Maximum file size: eight times the largest network configuration. Also bounds a read of `/dev/zero`.
pub const BYTES_MAX: u64 = 64 << 20;

/// A file's decoded text, with offset-to-line lookup.
#[derive(Clone, Debug)]
pub struct Source {
    pub path: PathBuf,
    pub text: String,
    /// The offset and first byte of each run of invalid UTF-8, replaced by U+FFFD in `text`.
    pub(super) undecoded: Vec<(usize, u8)>,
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

    /// Like [`Self::read`], but `-` is standard input.
    pub fn read_argument(path: &Path) -> Result<Self, ConfigErrors> {
        if path == Path::new("-") {
            Self::read_from(Path::new("<stdin>"), Ok(std::io::stdin()))
        } else {
            Self::read(path)
        }
    }

    fn read_from(path: &Path, file: std::io::Result<impl Read>) -> Result<Self, ConfigErrors> {
        let mut bytes = Vec::new();

        // One byte more than the limit shows that the file exceeds it.
        let read = file.and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
        let decoded = match read {
            Err(error) => Err(format!("cannot read the file: {error}")),
            Ok(len) if len as u64 > BYTES_MAX => Err(format!(
                "the file exceeds the {} MiB limit for configuration files",
                BYTES_MAX >> 20
            )),
            Ok(_) => decode(&bytes),
        };

        let (text, undecoded) = decoded.map_err(|message| ConfigErrors::for_file(path, message))?;
        Ok(Self {
            text,
            undecoded,
            is_local: true,
            ..Self::new(path, "")
        })
    }

    pub(super) fn included(&self) -> &[Self] {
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
    pub(super) fn undecoded_message(&self, at: usize, byte: u8) -> String {
        let (start, _) = self.line_at(at);
        let column = 1 + self.text[start..at].chars().count();
        let (character, ..) = WINDOWS_1252.decode(std::slice::from_ref(&byte));
        format!(
            "invalid UTF-8: byte 0x{byte:02x} in column {column} (`{character}` if the encoding is \
             Windows-1252); save the file as UTF-8"
        )
    }
}

/// Decoded text and the positions of invalid UTF-8.
pub(super) type Decoded = (String, Vec<(usize, u8)>);

pub(super) fn decode(bytes: &[u8]) -> Result<Decoded, String> {
    decode_with(bytes, utf_8)
}

/// `not_unicode` decodes a file that is neither UTF-16 nor valid UTF-8.
fn decode_with(
    bytes: &[u8],
    not_unicode: impl FnOnce(&[u8]) -> Decoded,
) -> Result<Decoded, String> {
    // Check UTF-32 first, because its little-endian BOM starts with that of UTF-16.
    if bytes.starts_with(&[0xff, 0xfe, 0, 0]) || bytes.starts_with(&[0, 0, 0xfe, 0xff]) {
        return Err("UTF-32 is not supported; save the file as UTF-8".to_owned());
    }

    let (encoding, body) = match Encoding::for_bom(bytes) {
        Some((encoding, bom_len)) => (encoding, &bytes[bom_len..]),
        None => (detect_encoding(bytes), bytes),
    };
    let (text, undecoded) = if encoding == UTF_8 {
        match str::from_utf8(body) {
            Ok(text) => (text.to_owned(), Vec::new()),
            Err(_) => not_unicode(body),
        }
    } else {
        let text = encoding.decode_without_bom_handling_and_without_replacement(body);
        let broken = || format!("invalid {}; save the file as UTF-8", encoding.name());
        (text.ok_or_else(broken)?.into_owned(), Vec::new())
    };

    if let Some(at) = text.find('\0') {
        let line = 1 + text[..at].matches('\n').count();
        return Err(format!("not a text file: line {line} contains a NUL byte"));
    }
    Ok((normalize_newlines(text), undecoded))
}

/// Decodes a spreadsheet export. The flag is set if it was not valid Unicode and was read as Windows-1252.
pub fn spreadsheet_text(bytes: &[u8]) -> Result<(String, bool), String> {
    // The signatures of ZIP archives (such as .xlsx) and of OLE files (such as .xls).
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(&[0xd0, 0xcf, 0x11, 0xe0]) {
        return Err("workbooks and archives are not supported; save the sheet as CSV".to_owned());
    }

    let mut is_guessed = false;
    let (text, _) = decode_with(bytes, |_| {
        is_guessed = true;
        (WINDOWS_1252.decode(bytes).0.into_owned(), Vec::new())
    })?;
    Ok((text, is_guessed))
}

/// Detects the encoding of a file without a BOM. A configuration starts with an ASCII character and contains no NUL,
/// so a zero byte next to the first character means UTF-16.
fn detect_encoding(bytes: &[u8]) -> &'static Encoding {
    match bytes {
        [0, second, ..] if *second != 0 => UTF_16BE,
        [first, 0, ..] if *first != 0 => UTF_16LE,
        _ => UTF_8,
    }
}

fn utf_8(bytes: &[u8]) -> Decoded {
    let mut text = String::with_capacity(bytes.len());
    let mut undecoded = Vec::new();
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        if let Some(first) = chunk.invalid().first() {
            // Record only the start of a run of invalid bytes.
            if undecoded.is_empty() || !chunk.valid().is_empty() {
                undecoded.push((text.len(), *first));
            }
            text.push(char::REPLACEMENT_CHARACTER);
        }
    }
    (text, undecoded)
}

/// Replaces lone carriage returns (old Macs, some exports) with newlines, preserving offsets.
fn normalize_newlines(text: String) -> String {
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
