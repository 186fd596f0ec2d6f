//! Translates dhcpd expressions (dhcp-eval(5)) to class expressions.

use leasehold_common::bytes::hex;
use leasehold_model::expression::Expression;

use super::options::Definitions;
use super::syntax::{Token, number};

const DEPTH_MAX: usize = 24;
/// Maximum length of a translated value. `pick-first-value` duplicates its arguments, so the output can grow quickly.
const VALUE_LEN_MAX: usize = 1 << 14;
const TEST_LEN_MAX: usize = 1 << 18;
const TOO_LARGE: &str = "the expression is too long or too deeply nested";
/// A `v6relay` level of this or higher selects the relay closest to the server.
const LAST_RELAY: u32 = 33;

struct Parser<'t> {
    rest: &'t [Token],
    definitions: &'t Definitions,
    /// The prefix for option references: empty for the client's options, or a relay selector.
    level: String,
    depth: usize,
}

/// Translates a boolean expression.
pub(super) fn test(tokens: &[Token], definitions: &Definitions) -> Result<String, String> {
    let test = parse_all(tokens, definitions, Parser::test)?;
    Expression::parse(&test, &[])
        .map(|_| test.clone())
        .map_err(|error| format!("the converted expression is invalid: {error}"))
}

/// Translates a data expression.
pub(super) fn value(tokens: &[Token], definitions: &Definitions) -> Result<String, String> {
    parse_all(tokens, definitions, Parser::value)
}

fn parse_all<'t>(
    rest: &'t [Token],
    definitions: &'t Definitions,
    read: fn(&mut Parser<'t>) -> Result<String, String>,
) -> Result<String, String> {
    let mut parser = Parser {
        rest,
        definitions,
        level: String::new(),
        depth: 0,
    };
    let text = read(&mut parser)?;
    if parser.rest.is_empty() {
        Ok(text)
    } else {
        Err(parser.unexpected())
    }
}

pub(super) fn literal(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text)
            if text
                .bytes()
                .all(|byte| (b' '..=b'~').contains(&byte) && byte != b'\'') =>
        {
            format!("'{text}'")
        }
        _ => format!("0x{}", hex(bytes)),
    }
}

impl Parser<'_> {
    fn unexpected(&self) -> String {
        self.rest
            .first()
            .map_or("unexpected end of expression".to_owned(), |token| {
                format!("`{token}` is not supported in expressions")
            })
    }

    fn eat(&mut self, word: &str) -> bool {
        let is_next = self
            .rest
            .first()
            .is_some_and(|token| token.word().eq_ignore_ascii_case(word));
        self.rest = &self.rest[is_next.into()..];
        is_next
    }

    fn expect(&mut self, word: &str) -> Result<(), String> {
        if self.eat(word) {
            Ok(())
        } else {
            Err(self.unexpected())
        }
    }

    fn next<T>(&mut self, read: impl FnOnce(&Token) -> Option<T>) -> Result<T, String> {
        let found = self
            .rest
            .first()
            .and_then(read)
            .ok_or_else(|| self.unexpected())?;
        self.rest = &self.rest[1..];
        Ok(found)
    }

    fn number(&mut self) -> Result<u32, String> {
        self.next(|token| number(token.word())?.try_into().ok())
    }

    fn comma_and_number(&mut self) -> Result<u32, String> {
        self.expect(",").and_then(|()| self.number())
    }

    fn nested(&mut self, read: fn(&mut Self) -> Result<String, String>) -> Result<String, String> {
        self.depth += 1;
        let text = if self.depth > DEPTH_MAX {
            None
        } else {
            Some(read(self)?)
        };
        self.depth -= 1;
        text.filter(|text| text.len() <= VALUE_LEN_MAX)
            .ok_or_else(|| TOO_LARGE.to_owned())
    }

    fn test(&mut self) -> Result<String, String> {
        let mut text = self.comparison()?;
        let mut operator = None;
        while let Some(next) = ["and", "or"].into_iter().find(|word| self.eat(word)) {
            if operator
                .replace(next)
                .is_some_and(|operator| operator != next)
            {
                return Err(
                    "the expression mixes `and` with `or`, which have equal precedence in dhcpd; add \
                     parentheses"
                        .to_owned(),
                );
            }

            text += &format!(" {next} {}", self.comparison()?);
            if text.len() > TEST_LEN_MAX {
                return Err(TOO_LARGE.to_owned());
            }
        }
        Ok(text)
    }

    fn comparison(&mut self) -> Result<String, String> {
        if self.eat("not") {
            return Ok(format!("not {}", self.nested(Self::comparison)?));
        } else if self.eat("exists") {
            return Ok(format!("{}.exists", self.option()?));
        } else if self.eat("known") {
            return Ok("known".to_owned());
        } else if self.eat("extract-int") {
            let value = self.expect("(").and_then(|()| self.value())?;
            let len = self.comma_and_number()?.clamp(8, 32) / 8;
            let operator = self.expect(")").and_then(|()| self.equality())?;
            let number = self.number()?.to_be_bytes();
            return Ok(format!(
                "substring({value}, 0, {len}) {operator} 0x{}",
                hex(&number[4 - len as usize..])
            ));
        }

        // A parenthesis can open either a test or the left operand of a comparison.
        let checkpoint = (self.rest, self.depth);
        if self.eat("(") {
            let test = self
                .nested(Self::test)
                .and_then(|test| self.expect(")").map(|()| format!("({test})")));
            if test.is_ok() {
                return test;
            }
            (self.rest, self.depth) = checkpoint;
            return self.value_comparison().or(test);
        }
        self.value_comparison()
    }

    fn equality(&mut self) -> Result<&'static str, String> {
        let operator = if self.eat("!") { "!=" } else { "==" };
        self.expect("=").map(|()| operator)
    }

    fn value_comparison(&mut self) -> Result<String, String> {
        let left = self.value()?;
        if !self.eat("~") {
            return Ok(format!("{left} {} {}", self.equality()?, self.value()?));
        }

        let flags = if self.eat("~") {
            "(?si)"
        } else {
            self.expect("=").map(|()| "(?s)")?
        };
        let pattern = self.next(|token| {
            let is_quoted = token.word().is_empty();
            if is_quoted {
                Some(token.unquoted().replace('\'', "\\x27"))
            } else {
                None
            }
        })?;

        // dhcpd stops matching at the first NUL byte.
        Ok(format!("match('{flags}[^\\x00]*(?:{pattern}).*', {left})"))
    }

    fn option(&mut self) -> Result<String, String> {
        let option = self
            .definitions
            .by_name(&self.next(|token| Some(token.unquoted()))?)?;
        let vendor = option
            .enterprise
            .map(|number| format!("vendor[{number}]."))
            .unwrap_or_default();
        Ok(format!("{}{vendor}option[{}]", self.level, option.code))
    }

    /// Parses comma-separated values and folds them from the right with `join`.
    fn list(&mut self, join: fn(String, String) -> String) -> Result<String, String> {
        let mut values = vec![self.nested(Self::value)?];
        while self.eat(",") {
            if values.len() > DEPTH_MAX {
                return Err(TOO_LARGE.to_owned());
            }
            values.push(self.nested(Self::value)?);
        }

        Ok(values
            .into_iter()
            .rev()
            .reduce(|rest, first| join(first, rest))
            .unwrap_or_default())
    }

    fn value(&mut self) -> Result<String, String> {
        if self.eat("option") {
            return Ok(format!("{}.hex", self.option()?));
        }

        let functions = [
            "(",
            "substring",
            "suffix",
            "lcase",
            "ucase",
            "concat",
            "pick-first-value",
            "v6relay",
        ];
        let Some(function) = functions.into_iter().find(|name| self.eat(name)) else {
            return self.next(Token::bytes).map(|bytes| literal(&bytes));
        };
        if function != "(" {
            self.expect("(")?;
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
                let value = self.expect(",").and_then(|()| self.nested(Self::value));
                self.level = outer;
                value?
            }
            _ => {
                let value = self.nested(Self::value)?;
                match function {
                    "substring" => {
                        format!(
                            "substring({value}, {}, {})",
                            self.comma_and_number()?,
                            self.comma_and_number()?
                        )
                    }
                    "suffix" => format!("substring({value}, -{}, all)", self.comma_and_number()?),
                    "(" => value,
                    _ => format!("{function}({value})"),
                }
            }
        };

        self.expect(")").map(|()| text)
    }
}
