//! Parses dhcpd's files into statements: tokens followed by a semicolon or a braced block.

use std::cell::RefCell;
use std::fmt;
use std::path::Path;
use std::rc::Rc;

use leasehold_config::parser::Source;
use leasehold_proto::types::unquote;

use crate::import::report::{HasVerdict, Verdict};

const DEPTH_MAX: usize = 32;
/// Maximum total size of all files. Each file counts as at least [`FILE_LEN_MIN`] bytes.
const BYTES_MAX: usize = 64 << 20;
const FILE_LEN_MIN: usize = 1 << 10;
/// Bounds the memory for a configuration, or for one entry of a lease file. Enough for about 300,000 hosts.
const ITEMS_MAX: usize = 6_000_000;
/// A token or comment counts as one item, and a statement as this many more.
const STATEMENT_ITEMS: usize = 4;
const TOO_MANY: &str = "too many statements, words or comments";
const PUNCTUATION: &str = ";{},()=!~";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    /// A name, number, address or punctuation character.
    Word(String),
    /// A double-quoted string.
    Text(Vec<u8>),
}

impl Token {
    /// Returns an empty string for a quoted token.
    pub(super) fn word(&self) -> &str {
        if let Self::Word(word) = self {
            word
        } else {
            ""
        }
    }

    /// The token's text, without quotes.
    pub(super) fn unquoted(&self) -> String {
        match self {
            Self::Word(word) => word.clone(),
            Self::Text(text) => String::from_utf8_lossy(text).into_owned(),
        }
    }

    /// The bytes of a quoted string or of colon-separated hex numbers.
    pub(super) fn bytes(&self) -> Option<Vec<u8>> {
        match self {
            Self::Word(word) => word
                .split(':')
                .map(|byte| u8::from_str_radix(byte, 16).ok())
                .collect(),
            Self::Text(text) => Some(text.clone()),
        }
    }
}

/// Whether two words are one hexadecimal string, which may have spaces and line breaks on either side of a colon.
fn continues_hex(start: &str, rest: &str) -> bool {
    let is_byte = |digits: &str| digits.len() <= 2 && u8::from_str_radix(digits, 16).is_ok();
    let last = start.strip_suffix(':').unwrap_or(start).rsplit(':').next();
    let bytes = rest.strip_prefix(':').unwrap_or(rest);

    start.ends_with(':') != rest.starts_with(':')
        && last.is_some_and(is_byte)
        && bytes.split_terminator(':').all(is_byte)
}

/// Parses a C-style number: hexadecimal after `0x`, octal after `0`.
pub(super) fn number(word: &str) -> Option<i64> {
    match (word.strip_prefix("0x"), word.strip_prefix('0')) {
        (Some(digits), _) => i64::from_str_radix(digits, 16).ok(),
        (_, Some(_)) => i64::from_str_radix(word, 8).ok(),
        _ => word.parse().ok(),
    }
}

impl fmt::Display for Token {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Word(word) => out.write_str(word),
            Self::Text(text) => write!(out, "\"{}\"", text.escape_ascii()),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Statement {
    pub(super) file: Rc<str>,
    pub(super) line: usize,
    pub(super) tokens: Vec<Token>,
    pub(super) block: Option<Vec<Statement>>,
    /// Comments not yet written to the network file.
    pub(super) comments: RefCell<Vec<String>>,
    pub(super) verdict: RefCell<Option<Verdict>>,
}

impl HasVerdict for Statement {
    fn verdict_cell(&self) -> &RefCell<Option<Verdict>> {
        &self.verdict
    }
}

impl Statement {
    /// The words in lower case, because dhcpd's keywords are case-insensitive.
    pub(super) fn words(&self) -> Vec<String> {
        self.tokens
            .iter()
            .map(|token| token.word().to_ascii_lowercase())
            .collect()
    }

    pub(super) fn is(&self, keyword: &str) -> bool {
        self.tokens
            .first()
            .is_some_and(|token| token.word().eq_ignore_ascii_case(keyword))
    }

    pub(super) fn location(&self) -> String {
        format!("{}:{}", self.file, self.line)
    }

    /// The approximate memory of the tokens, in bytes.
    pub(super) fn size(&self) -> usize {
        let len = |token: &Token| {
            if let Token::Text(text) = token {
                text.len()
            } else {
                token.word().len()
            }
        };
        self.tokens
            .iter()
            .map(|token| size_of::<Token>() + len(token))
            .sum()
    }

    /// Appends the statements with this keyword, at any depth.
    pub(super) fn find_all<'s>(&'s self, keyword: &str, found: &mut Vec<&'s Self>) {
        if self.is(keyword) {
            found.push(self);
        }
        for inner in self.children().iter() {
            inner.find_all(keyword, found);
        }
    }

    pub(super) fn children(&self) -> &[Self] {
        self.block.as_deref().unwrap_or_default()
    }

    /// Concatenates the tokens starting at index `from`.
    pub(super) fn joined(&self, from: usize) -> String {
        self.tokens.iter().skip(from).map(Token::unquoted).collect()
    }

    /// Takes the comments of this statement and its descendants.
    pub(super) fn take_comments(&self) -> Vec<String> {
        self.comments
            .take()
            .into_iter()
            .chain(self.children().iter().flat_map(Self::take_comments))
            .collect()
    }
}

pub(super) struct Parser<'t> {
    file: Rc<str>,
    rest: &'t str,
    pub(super) line: usize,
    comments: Vec<String>,
    /// The size of the current top-level statement.
    items: usize,
}

impl<'t> Parser<'t> {
    pub(super) fn new(file: &Path, text: &'t str) -> Self {
        Self {
            file: file.display().to_string().into(),
            rest: text,
            line: 1,
            comments: Vec::new(),
            items: 0,
        }
    }

    fn advance(&mut self, len: usize) -> &'t str {
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        self.line += taken.matches('\n').count();
        taken
    }

    fn comment(&mut self) {
        let text = self
            .advance(self.rest.find('\n').unwrap_or(self.rest.len()))
            .trim_start_matches('#');
        self.items += 1;
        self.comments
            .push(text.strip_prefix(' ').unwrap_or(text).to_owned());
    }

    /// Skips whitespace and comments, and returns the next character.
    fn peek(&mut self) -> Result<Option<char>, &'static str> {
        while self.items <= ITEMS_MAX {
            self.advance(self.rest.len() - self.rest.trim_start().len());
            if !self.rest.starts_with('#') {
                return Ok(self.rest.chars().next());
            }
            self.comment();
        }
        Err(TOO_MANY)
    }

    fn text(&mut self) -> Result<Token, &'static str> {
        let (text, len) = unquote(self.rest)?;
        self.advance(len);
        Ok(Token::Text(text))
    }

    /// The next statement. `None` at the end of the block or of the file.
    pub(super) fn statement(&mut self, depth: usize) -> Result<Option<Statement>, &'static str> {
        if depth == 0 {
            self.items = 0;
        }

        while self.peek()? == Some(';') {
            self.advance(1);
        }
        match (self.peek()?, depth) {
            (None, 0) | (Some('}'), 1..) => return Ok(None),
            (_, DEPTH_MAX..) => return Err("too many nested blocks"),
            _ => {}
        }

        let mut statement = Statement {
            file: Rc::clone(&self.file),
            line: self.line,
            ..Statement::default()
        };
        self.items += STATEMENT_ITEMS;

        let comments = loop {
            // The type of an option may be a record in braces.
            let is_type = statement.is("option")
                && statement
                    .tokens
                    .get(2)
                    .is_some_and(|token| token.word() == "code");
            let token = match self
                .peek()?
                .ok_or("unexpected end of file; check for a missing `;` or `}`")?
            {
                ';' => break Vec::new(),
                '{' if !is_type => {
                    self.advance(1);
                    let before = std::mem::take(&mut self.comments);
                    let mut block = Vec::new();
                    while let Some(inner) = self.statement(depth + 1)? {
                        block.push(inner);
                    }
                    statement.block = Some(block);
                    break before;
                }
                '}' if !is_type => {
                    return Err("unexpected `}`; check for a missing `;` or an extra `}`");
                }
                '"' => self.text()?,
                punctuation if PUNCTUATION.contains(punctuation) => {
                    Token::Word(self.advance(1).to_owned())
                }
                _ => {
                    let end = self.rest.find(|c: char| {
                        c.is_whitespace() || PUNCTUATION.contains(c) || "\"#".contains(c)
                    });
                    Token::Word(self.advance(end.unwrap_or(self.rest.len())).to_owned())
                }
            };
            match (statement.tokens.last_mut(), token) {
                (Some(Token::Word(start)), Token::Word(rest)) if continues_hex(start, &rest) => {
                    start.push_str(&rest)
                }
                (_, token) => statement.tokens.push(token),
            }
            self.items += 1;
        };

        // Skip the `;` or `}`. A comment on the same line belongs to this statement.
        self.advance(1);
        self.rest = self.rest.trim_start_matches([' ', '\t']);
        if self.rest.starts_with('#') {
            self.comment();
        }
        statement.comments = RefCell::new([comments, std::mem::take(&mut self.comments)].concat());
        Ok(Some(statement))
    }
}

/// Parses a configuration and its includes. The returned root holds the top-level statements and any trailing
/// comments.
pub(super) fn read(path: &Path) -> Result<Statement, String> {
    read_file(path, 0, &mut Totals::default())
}

/// The size of all files so far.
#[derive(Default)]
struct Totals {
    bytes: usize,
    items: usize,
}

fn read_file(path: &Path, depth: usize, totals: &mut Totals) -> Result<Statement, String> {
    let source = Source::read(path).map_err(|errors| errors.to_string())?;
    totals.bytes += source.text.len().max(FILE_LEN_MIN);
    if depth > DEPTH_MAX || totals.bytes > BYTES_MAX {
        return Err(format!(
            "{}: includes are circular or exceed {} MiB in total",
            path.display(),
            BYTES_MAX >> 20
        ));
    }

    let mut parser = Parser::new(path, &source.text);
    let mut block = Vec::new();
    loop {
        let next = parser.statement(0);
        totals.items += parser.items;
        let next = if totals.items > ITEMS_MAX {
            Err(TOO_MANY)
        } else {
            next
        };
        match next {
            Ok(Some(statement)) => block.push(statement),
            Ok(None) => break,
            Err(reason) => return Err(format!("{}:{}: {reason}", path.display(), parser.line)),
        }
    }

    let block = Some(expand_includes(block, &source, depth, totals)?);
    Ok(Statement {
        block,
        comments: RefCell::new(parser.comments),
        ..Statement::default()
    })
}

fn expand_includes(
    block: Vec<Statement>,
    source: &Source,
    depth: usize,
    totals: &mut Totals,
) -> Result<Vec<Statement>, String> {
    let mut all = Vec::new();
    for mut statement in block {
        if let Some(inner) = statement.block.take() {
            statement.block = Some(expand_includes(inner, source, depth + 1, totals)?);
        }

        let mut included = Vec::new();
        if statement.is("include") {
            // The files may have been copied from another machine into a single directory.
            let specified = source.resolve(&statement.joined(1));
            let sibling = specified
                .file_name()
                .map(|name| source.resolve(&name.to_string_lossy()));
            let path = sibling
                .filter(|path| !specified.exists() && path.exists())
                .unwrap_or(specified);
            let file = read_file(&path, depth + 1, totals);
            let file = file.map_err(|reason| {
                if depth == 0 {
                    format!("{}: {reason}", statement.location())
                } else {
                    reason
                }
            })?;

            statement
                .comments
                .borrow_mut()
                .append(&mut file.comments.take());
            statement.mark_converted();
            included = file.block.unwrap_or_default();
        }

        all.push(statement);
        all.append(&mut included);
    }
    Ok(all)
}
