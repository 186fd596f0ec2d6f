//! Parses Kea's JSON dialect, which allows three comment styles, extra commas and `<?include "FILE"?>` anywhere. No
//! library both preserves comments and follows includes, so `serde_json` is used only for scalars.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;

use leasehold_config::parser::Source;

use super::node::{Json, Node};

/// Same limit as Kea.
const INCLUDE_DEPTH_MAX: usize = 10;
const DEPTH_MAX: usize = 64;
/// Maximum total size of all files. Each file counts as at least [`FILE_LEN_MIN`] bytes.
const BYTES_MAX: usize = 64 << 20;
const FILE_LEN_MIN: usize = 1 << 10;
/// Maximum values and comments, which take about 200 bytes of memory each. [`BYTES_MAX`] of reservations have fewer.
const VALUES_MAX: usize = 6_000_000;
/// Maximum members of an object or list. Only lists of objects, such as reservations, may be longer.
const MEMBERS_MAX: usize = 100_000;
/// The report repeats a key for each value inside it.
const KEY_LEN_MAX: usize = 1000;

struct OpenFile {
    source: Source,
    name: Rc<str>,
    offset: usize,
    line: usize,
}

#[derive(Default)]
struct Parser {
    /// The include stack.
    files: Vec<OpenFile>,
    bytes: usize,
    values: usize,
    /// Comments seen since the last value.
    comments: Vec<String>,
    /// Whether the first of `comments` is on the same line as the last value.
    is_trailing: bool,
    line_has_token: bool,
}

pub(super) fn read(path: &Path) -> Result<Node, String> {
    let mut parser = Parser::default();
    parser.open(path)?;
    let root = parser.value(0)?;
    if parser.peek()?.is_some() {
        return Err(
            parser.error("unexpected text after the final `}`; check for an extra `}` above")
        );
    }
    root.comments.borrow_mut().append(&mut parser.comments);
    Ok(root)
}

impl Parser {
    fn open(&mut self, path: &Path) -> Result<(), String> {
        let source = Source::read(path).map_err(|errors| errors.to_string())?;
        self.bytes += source.text.len().max(FILE_LEN_MIN);
        if self.files.len() > INCLUDE_DEPTH_MAX || self.bytes > BYTES_MAX {
            return Err(format!(
                "includes are limited to {INCLUDE_DEPTH_MAX} levels and {} MiB in total",
                BYTES_MAX >> 20
            ));
        }

        self.files.push(OpenFile {
            source,
            name: path.display().to_string().into(),
            offset: 0,
            line: 1,
        });
        Ok(())
    }

    fn rest(&self) -> &str {
        self.files
            .last()
            .map_or("", |file| &file.source.text[file.offset..])
    }

    fn advance(&mut self, len: usize) -> String {
        let taken = self.rest()[..len].to_owned();
        if let Some(file) = self.files.last_mut() {
            file.offset += len;
            file.line += taken.matches('\n').count();
        }
        self.line_has_token &= !taken.contains('\n');
        taken
    }

    fn location(&self) -> (Rc<str>, usize) {
        self.files
            .last()
            .map(|file| (Rc::clone(&file.name), file.line))
            .unwrap_or_default()
    }

    fn error(&self, message: &str) -> String {
        let (file, line) = self.location();
        format!("{file}:{line}: {message}")
    }

    fn count_value(&mut self) -> Result<(), String> {
        self.values += 1;
        if self.values > VALUES_MAX {
            return Err(self.error(&format!(
                "the configuration exceeds the limit of {VALUES_MAX} values and comments; import it in parts"
            )));
        }
        Ok(())
    }

    /// Skips whitespace and comments, follows includes, and returns the next character.
    fn peek(&mut self) -> Result<Option<char>, String> {
        loop {
            self.advance(self.rest().len() - self.rest().trim_start().len());
            let rest = self.rest();
            let is_trailing = self.line_has_token;
            let comment = if rest.starts_with('#') || rest.starts_with("//") {
                let line = self.advance(rest.find('\n').unwrap_or(rest.len()));
                let text = line.trim_start_matches(['#', '/']);
                text.strip_prefix(' ').unwrap_or(text).to_owned()
            } else if let Some(inside) = rest.strip_prefix("/*") {
                let len = inside
                    .find("*/")
                    .ok_or_else(|| self.error("unterminated comment"))?;
                let block = self.advance(len + 4);
                block[2..len + 2]
                    .trim()
                    .lines()
                    .map(str::trim)
                    .collect::<Vec<_>>()
                    .join("\n")
            } else if rest.starts_with("<?") {
                self.include()?;
                continue;
            } else if rest.is_empty() && self.files.len() > 1 {
                self.files.pop();
                continue;
            } else {
                return Ok(rest.chars().next());
            };

            if self.comments.is_empty() {
                self.is_trailing = is_trailing;
            }
            self.count_value()?;
            self.comments.push(comment);
        }
    }

    /// Tries the including file's directory first, then the working directory, which is what Kea uses.
    fn include(&mut self) -> Result<(), String> {
        let invalid =
            |parser: &Self| parser.error("invalid include: expected <?include \"FILE\"?>");
        let directive = self.advance(self.rest().find("?>").ok_or_else(|| invalid(self))? + 2);
        let name = directive
            .get(2..directive.len() - 2)
            .and_then(|inside| inside.trim().strip_prefix("include"));
        let name = name
            .and_then(|name| name.trim().strip_prefix('"')?.strip_suffix('"'))
            .ok_or_else(|| invalid(self))?;

        let sibling = self
            .files
            .last()
            .map(|file| file.source.resolve(name))
            .filter(|path| path.exists());
        self.open(sibling.as_deref().unwrap_or(Path::new(name)))
            .map_err(|reason| self.error(&reason))
    }

    fn eat(&mut self, expected: char) -> Result<bool, String> {
        let is_next = self.peek()? == Some(expected);
        if is_next {
            self.advance(1);
            self.line_has_token = true;
        }
        Ok(is_next)
    }

    fn value(&mut self, depth: usize) -> Result<Node, String> {
        if depth > DEPTH_MAX {
            return Err(self.error(&format!(
                "brackets are nested more than {DEPTH_MAX} levels deep"
            )));
        }

        self.count_value()?;
        self.peek()?;
        let (file, line) = self.location();
        let mut comments = std::mem::take(&mut self.comments);
        let value = if self.eat('[')? {
            Json::List(
                self.members(']', depth)?
                    .into_iter()
                    .map(|(_, node)| node)
                    .collect(),
            )
        } else if self.eat('{')? {
            Json::Map(self.members('}', depth)?)
        } else {
            self.scalar()?
        };

        comments.append(&mut self.comments);
        let node = Node {
            file,
            line,
            value,
            comments: RefCell::new(comments),
            verdict: RefCell::default(),
        };
        node.comments
            .borrow_mut()
            .extend(node.text("comment").map(str::to_owned));
        Ok(node)
    }

    fn members(&mut self, close: char, depth: usize) -> Result<Vec<(String, Node)>, String> {
        let mut members: Vec<(String, Node)> = Vec::new();
        let mut keys = BTreeSet::new();
        let mut counted = 0;
        loop {
            let mut has_comma = members.is_empty();
            while self.eat(',')? {
                has_comma = true;
            }

            // A comment on the line of the previous member belongs to that member.
            if let Some((_, last)) = members.last()
                && self.is_trailing
                && !self.comments.is_empty()
            {
                last.comments.borrow_mut().push(self.comments.remove(0));
            }

            if self.eat(close)? {
                members.shrink_to_fit();
                return Ok(members);
            }
            if !has_comma {
                return Err(self.error(&format!("expected `,` or `{close}`")));
            }

            let mut key = String::new();
            if close == '}' {
                let Json::Scalar(serde_json::Value::String(name)) = self.scalar()? else {
                    return Err(self.error("expected a key in double quotes"));
                };
                if name.len() > KEY_LEN_MAX {
                    return Err(self.error(&format!("the key exceeds {KEY_LEN_MAX} bytes")));
                }
                if !keys.insert(name.clone()) {
                    return Err(self.error(&format!(
                        "duplicate key `{name}`, which Kea also rejects; remove one of the definitions"
                    )));
                }
                if !self.eat(':')? {
                    return Err(self.error("expected `:`"));
                }
                key = name;
            }

            let node = self.value(depth + 1)?;
            let is_object = matches!(&node.value, Json::Map(members) if !members.is_empty());
            counted += usize::from(close == '}' || !is_object);
            if counted > MEMBERS_MAX {
                return Err(self.error(&format!("the list or object exceeds {MEMBERS_MAX} values")));
            }
            members.push((key, node));
        }
    }

    fn scalar(&mut self) -> Result<Json, String> {
        let rest = self.rest();
        let len = if let Some(inside) = rest.strip_prefix('"') {
            let mut is_escaped = false;
            let end = inside.find(|c| {
                let ends = c == '\n' || c == '"' && !is_escaped;
                is_escaped = c == '\\' && !is_escaped;
                ends
            });
            end.map_or(rest.len(), |end| end + 2)
        } else {
            rest.find(|c: char| !c.is_ascii_alphanumeric() && !"+-.".contains(c))
                .unwrap_or(rest.len())
        };

        let token = &rest[..len];
        if token.contains('\u{fffd}') {
            return Err(self.error("invalid UTF-8 in string; save the file as UTF-8"));
        }

        // Kea also accepts numbers such as .5 and 010.
        let number = || {
            token
                .parse::<u64>()
                .map(Into::into)
                .or_else(|_| token.parse::<f64>().map(Into::into))
                .ok()
        };
        let plain = || {
            serde_json::from_str(token)
                .ok()
                .or_else(number)
                .map(Json::Scalar)
        };
        let value = byte_string(token).or_else(plain).ok_or_else(|| {
            // The value may be a secret, so only its first character is quoted.
            let near: String = rest.lines().next().unwrap_or_default().chars().take(1).collect();
            self.error(&match near.as_str() {
                "" => "unexpected end of file; check for an unclosed bracket".to_owned(),
                near => format!(
                    "invalid JSON value at `{near}`; enclose strings in straight double quotes and escape a \
                     backslash as `\\\\`"
                ),
            })
        })?;

        self.advance(len);
        self.line_has_token = true;
        Ok(value)
    }
}

/// Decodes a string with escapes from `\u0000` to `\u00ff`, each of which Kea reads as one byte.
fn byte_string(token: &str) -> Option<Json> {
    if !token.contains("\\u00") {
        return None;
    }
    // With one character for each unescaped byte, every decoded character is a byte.
    let decoded: String =
        serde_json::from_str(&token.bytes().map(char::from).collect::<String>()).ok()?;
    let bytes = decoded
        .chars()
        .map(|c| u8::try_from(c).ok())
        .collect::<Option<_>>()?;
    Some(String::from_utf8(bytes).map_or_else(
        |error| Json::Bytes(error.into_bytes()),
        |text| Json::Scalar(text.into()),
    ))
}
