//! Translates dhcpd's expressions (dhcp-eval(5)) into ours.

use leasehold_proto::expression::Expression;

use super::options::Definitions;
use super::syntax::{Token, number};
use crate::admin::hex;

const DEPTH_MAX: usize = 24;
/// The longest translation of one value. `pick-first-value` doubles what it is given.
const VALUE_LEN_MAX: usize = 1 << 14;
/// From this number on, `v6relay` means the relay next to the server.
const LAST_RELAY: u32 = 33;

struct Reader<'t> {
    rest: &'t [Token],
    definitions: &'t Definitions,
    /// What stands before an option: nothing for the client's own, or a relay.
    level: String,
    depth: usize,
}

/// Translates a test.
pub(super) fn test(tokens: &[Token], definitions: &Definitions) -> Result<String, String> {
    let test = whole(tokens, definitions, Reader::test)?;
    Expression::parse(&test, &[])
        .map(|_| test.clone())
        .map_err(|error| format!("the converted expression `{test}` is invalid: {error}"))
}

/// Translates a value.
pub(super) fn value(tokens: &[Token], definitions: &Definitions) -> Result<String, String> {
    whole(tokens, definitions, Reader::value)
}

fn whole<'t>(
    rest: &'t [Token],
    definitions: &'t Definitions,
    read: fn(&mut Reader<'t>) -> Result<String, String>,
) -> Result<String, String> {
    let mut reader = Reader { rest, definitions, level: String::new(), depth: 0 };
    let text = read(&mut reader)?;
    if reader.rest.is_empty() { Ok(text) } else { Err(reader.unknown()) }
}

pub(super) fn literal(octets: &[u8]) -> String {
    match std::str::from_utf8(octets) {
        Ok(text) if text.bytes().all(|octet| (b' '..=b'~').contains(&octet) && octet != b'\'') => {
            format!("'{text}'")
        }
        _ => format!("0x{}", hex(octets)),
    }
}

impl Reader<'_> {
    fn unknown(&self) -> String {
        self.rest.first().map_or("unexpected end of expression".to_owned(), |token| {
            format!("`{token}` is not supported in expressions")
        })
    }

    fn eat(&mut self, word: &str) -> bool {
        let is_next = self.rest.first().is_some_and(|token| token.word().eq_ignore_ascii_case(word));
        self.rest = &self.rest[is_next.into()..];
        is_next
    }

    fn need(&mut self, word: &str) -> Result<(), String> {
        if self.eat(word) { Ok(()) } else { Err(self.unknown()) }
    }

    fn next<T>(&mut self, read: impl FnOnce(&Token) -> Option<T>) -> Result<T, String> {
        let found = self.rest.first().and_then(read).ok_or_else(|| self.unknown())?;
        self.rest = &self.rest[1..];
        Ok(found)
    }

    fn number(&mut self) -> Result<u32, String> {
        self.next(|token| number(token.word())?.try_into().ok())
    }

    /// A comma, and the number after it.
    fn then_number(&mut self) -> Result<u32, String> {
        self.need(",").and_then(|()| self.number())
    }

    fn deeper(&mut self, read: fn(&mut Self) -> Result<String, String>) -> Result<String, String> {
        self.depth += 1;
        let text = if self.depth > DEPTH_MAX { None } else { Some(read(self)?) };
        self.depth -= 1;
        text.filter(|text| text.len() <= VALUE_LEN_MAX)
            .ok_or_else(|| "the expression is too long or too deeply nested".to_owned())
    }

    fn test(&mut self) -> Result<String, String> {
        let (mut text, mut joint) = (self.comparison()?, None);
        while let Some(next) = ["and", "or"].into_iter().find(|word| self.eat(word)) {
            if joint.replace(next).is_some_and(|joint| joint != next) {
                return Err(
                    "the expression mixes `and` with `or`, which have equal precedence in dhcpd; add \
                     parentheses"
                        .to_owned(),
                );
            }
            text += &format!(" {next} {}", self.comparison()?);
        }
        Ok(text)
    }

    fn comparison(&mut self) -> Result<String, String> {
        if self.eat("not") {
            return Ok(format!("not {}", self.deeper(Self::comparison)?));
        } else if self.eat("exists") {
            return Ok(format!("{}.exists", self.option()?));
        } else if self.eat("known") {
            return Ok("known".to_owned());
        } else if self.eat("extract-int") {
            let value = self.need("(").and_then(|()| self.value())?;
            let len = self.then_number()?.clamp(8, 32) / 8;
            let sign = self.need(")").and_then(|()| self.equality())?;
            let number = self.number()?.to_be_bytes();
            return Ok(format!("substring({value}, 0, {len}) {sign} 0x{}", hex(&number[4 - len as usize..])));
        }
        // A parenthesis may begin a test, or the first value of a comparison.
        let before = (self.rest, self.depth);
        if self.eat("(") {
            let test = self.deeper(Self::test).and_then(|test| self.need(")").map(|()| format!("({test})")));
            if test.is_ok() {
                return test;
            }
            (self.rest, self.depth) = before;
            return self.compared().or(test);
        }
        self.compared()
    }

    fn equality(&mut self) -> Result<&'static str, String> {
        let sign = if self.eat("!") { "!=" } else { "==" };
        self.need("=").map(|()| sign)
    }

    fn compared(&mut self) -> Result<String, String> {
        let left = self.value()?;
        if !self.eat("~") {
            return Ok(format!("{left} {} {}", self.equality()?, self.value()?));
        }
        let flags = if self.eat("~") { "(?si)" } else { self.need("=").map(|()| "(?s)")? };
        let pattern = self
            .next(|token| Some(token.plain().replace('\'', "\\x27")).filter(|_| token.word().is_empty()))?;
        // dhcpd's search ends at the first zero octet.
        Ok(format!("match('{flags}[^\\x00]*(?:{pattern}).*', {left})"))
    }

    fn option(&mut self) -> Result<String, String> {
        let option = self.definitions.named(&self.next(|token| Some(token.plain()))?)?;
        let vendor = option.enterprise.map(|number| format!("vendor[{number}].")).unwrap_or_default();
        Ok(format!("{}{vendor}option[{}]", self.level, option.code))
    }

    /// Values between commas, from the last one to the first.
    fn list(&mut self, join: fn(String, String) -> String) -> Result<String, String> {
        let mut values = vec![self.deeper(Self::value)?];
        while self.eat(",") {
            values.push(self.deeper(Self::value)?);
        }
        Ok(values.into_iter().rev().reduce(|rest, first| join(first, rest)).unwrap_or_default())
    }

    fn value(&mut self) -> Result<String, String> {
        if self.eat("option") {
            return Ok(format!("{}.hex", self.option()?));
        }
        let functions =
            ["(", "substring", "suffix", "lcase", "ucase", "concat", "pick-first-value", "v6relay"];
        let Some(function) = functions.into_iter().find(|name| self.eat(name)) else {
            return self.next(Token::octets).map(|octets| literal(&octets));
        };
        if function != "(" {
            self.need("(")?;
        }
        let text = match function {
            "concat" => self.list(|first, rest| format!("concat({first}, {rest})"))?,
            "pick-first-value" => {
                self.list(|first, rest| format!("ifelse({first} == '', {rest}, {first})"))?
            }
            "v6relay" => {
                let level = match self.number()? {
                    0 => String::new(),
                    LAST_RELAY.. => "relay6[0].".to_owned(),
                    number => format!("relay6[-{number}]."),
                };
                let outer = std::mem::replace(&mut self.level, level);
                let value = self.need(",").and_then(|()| self.deeper(Self::value));
                self.level = outer;
                value?
            }
            _ => {
                let value = self.deeper(Self::value)?;
                match function {
                    "substring" => {
                        format!("substring({value}, {}, {})", self.then_number()?, self.then_number()?)
                    }
                    "suffix" => format!("substring({value}, -{}, all)", self.then_number()?),
                    "(" => value,
                    _ => format!("{function}({value})"),
                }
            }
        };
        self.need(")").map(|()| text)
    }
}
