//! Reads a file into text, whatever encoding it was saved in.
//!
//! Handles byte order marks, UTF-16, and all kinds of line ends. Octets in no Unicode encoding may come from many code
//! pages, so they are not guessed at. They are kept as undecoded. Outside comments they are an error
//! ([`super::syntax::parse`]).

use std::cell::{OnceCell, RefCell};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use super::error::{ConfigError, ConfigErrors};

/// The longest file that is read, in octets: eight times the longest network. So reading `/dev/zero` ends soon.
pub(crate) const OCTETS_MAX: u64 = 64 << 20;
const NOT_UTF_8: &str = "invalid UTF-8";

/// The text of a file. It finds the line of an offset.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) path: PathBuf,
    pub(crate) text: String,
    /// Where the file has octets that are not UTF-8, and the first of each such sequence. The text has U+FFFD there.
    pub(super) undecoded: Vec<(usize, u8)>,
    /// The warnings of all readers so far.
    pub(super) warnings: RefCell<Vec<ConfigError>>,
    /// Where the lines end, once a line was asked for. A file may have an error in each.
    line_ends: OnceCell<Vec<usize>>,
}

impl Source {
    /// A source from a text that is already in memory.
    pub(crate) fn new(path: &Path, text: &str) -> Self {
        Self {
            path: path.to_owned(),
            text: text.to_owned(),
            undecoded: Vec::new(),
            warnings: RefCell::default(),
            line_ends: OnceCell::new(),
        }
    }

    /// Reads a file.
    pub(crate) fn read(path: &Path) -> Result<Self, ConfigErrors> {
        let mut octets = Vec::new();
        let read = File::open(path).and_then(|file| file.take(OCTETS_MAX + 1).read_to_end(&mut octets));
        let decoded = match read {
            Err(error) => Err(format!("cannot read the file: {error}")),
            Ok(len) if len as u64 > OCTETS_MAX => {
                Err(format!("the file exceeds the {} MiB limit for configuration files", OCTETS_MAX >> 20))
            }
            Ok(_) => decode(&octets),
        };
        match decoded {
            Ok((text, undecoded)) => Ok(Self { undecoded, ..Self::new(path, &text) }),
            Err(message) => Err(ConfigErrors(vec![ConfigError {
                file: path.to_owned(),
                line: 0,
                field: String::new(),
                message,
                is_warning: false,
            }])),
        }
    }

    /// Resolves a path that is written in the file. Relative ones are relative to the file's folder.
    pub(crate) fn resolve(&self, path: &str) -> PathBuf {
        self.path.parent().unwrap_or(Path::new("")).join(path)
    }

    pub(super) fn line(&self, offset: usize) -> usize {
        let ends = self.line_ends.get_or_init(|| self.text.match_indices('\n').map(|(at, _)| at).collect());
        1 + ends.partition_point(|end| *end < offset)
    }

    /// The text of the line in which an offset lies, and the offset of its beginning.
    pub(super) fn line_at(&self, offset: usize) -> (usize, &str) {
        let end = (0..=offset.min(self.text.len())).rev().find(|at| self.text.is_char_boundary(*at));
        let begin = self.text[..end.unwrap_or(0)].rfind('\n').map_or(0, |at| at + 1);
        (begin, self.text[begin..].lines().next().unwrap_or_default())
    }

    /// The error message about octets that are not UTF-8.
    pub(super) fn undecoded_message(&self, at: usize, octet: u8) -> String {
        let (begin, _) = self.line_at(at);
        let column = 1 + self.text[begin..at].chars().count();
        let (character, ..) = WINDOWS_1252.decode(std::slice::from_ref(&octet));
        format!(
            "{NOT_UTF_8}: byte 0x{octet:02x} in column {column} (`{character}` if the encoding is \
             Windows-1252); save the file as UTF-8"
        )
    }
}

/// The text of a file, and where it has octets that are not UTF-8.
type Decoded = (String, Vec<(usize, u8)>);

fn decode(octets: &[u8]) -> Result<Decoded, String> {
    // This comes first, since the little-endian mark of UTF-32 begins with that of UTF-16.
    if octets.starts_with(&[0xff, 0xfe, 0, 0]) || octets.starts_with(&[0, 0, 0xfe, 0xff]) {
        return Err("UTF-32 is not supported; save the file as UTF-8".to_owned());
    }
    let (encoding, marked) = match Encoding::for_bom(octets) {
        Some((encoding, mark_len)) => (encoding, &octets[mark_len..]),
        None => (unmarked(octets), octets),
    };
    let (text, undecoded) = if encoding == UTF_8 {
        utf_8(marked)
    } else {
        let text = encoding.decode_without_bom_handling_and_without_replacement(marked);
        let broken = || format!("invalid {}; save the file as UTF-8", encoding.name());
        (text.ok_or_else(broken)?.into_owned(), Vec::new())
    };
    if let Some(at) = text.find('\0') {
        let line = 1 + text[..at].matches('\n').count();
        return Err(format!("not a text file: line {line} contains a NUL byte"));
    }
    Ok((with_line_ends(&text), undecoded))
}

/// The text of a file for an editor. What is not Unicode is refused outside comments only, as [`Source::read`] has it.
pub(crate) fn editable_text(octets: &[u8]) -> Result<String, String> {
    let (text, undecoded) = decode(octets)?;
    let source = Source { undecoded, ..Source::new(Path::new(""), &text) };
    let problems = super::Problems::new(&source);
    super::parse(&problems);
    let errors = problems.finish(Some(())).err().into_iter().flat_map(|errors| errors.0);
    match errors.into_iter().find(|error| error.message.starts_with(NOT_UTF_8)) {
        Some(error) => Err(format!("line {}: {}", error.line, error.message)),
        None => Ok(text),
    }
}

/// The text of a file that a spreadsheet has saved. What is not Unicode is taken as Windows-1252, and `true` says so.
pub(crate) fn spreadsheet_text(octets: &[u8]) -> Result<(String, bool), String> {
    if octets.starts_with(b"PK\x03\x04") || octets.starts_with(&[0xd0, 0xcf, 0x11, 0xe0]) {
        return Err("workbooks and archives are not supported; save the sheet as CSV".to_owned());
    }
    let (text, undecoded) = decode(octets)?;
    Ok(if undecoded.is_empty() {
        (text, false)
    } else {
        (with_line_ends(&WINDOWS_1252.decode(octets).0), true)
    })
}

/// The encoding of a file without a byte order mark. A configuration begins with an ASCII character and has no zero
/// octets, so a zero beside the first character shows that it is UTF-16.
fn unmarked(octets: &[u8]) -> &'static Encoding {
    match octets {
        [0, second, ..] if *second != 0 => UTF_16BE,
        [first, 0, ..] if *first != 0 => UTF_16LE,
        _ => UTF_8,
    }
}

fn utf_8(octets: &[u8]) -> Decoded {
    let mut text = String::with_capacity(octets.len());
    let mut undecoded = Vec::new();
    for chunk in octets.utf8_chunks() {
        text.push_str(chunk.valid());
        if let Some(first) = chunk.invalid().first() {
            undecoded.push((text.len(), *first));
            text.push(char::REPLACEMENT_CHARACTER);
        }
    }
    (text, undecoded)
}

/// Replaces carriage returns that end lines by themselves (old Macs, some exports) by line feeds. Offsets stay the
/// same.
fn with_line_ends(text: &str) -> String {
    let mut with_line_ends = String::with_capacity(text.len());
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        let ends_line = character == '\r' && characters.peek() != Some(&'\n');
        with_line_ends.push(if ends_line { '\n' } else { character });
    }
    with_line_ends
}
