//! Single-pass parser for option types. Nesting is limited to [`DEPTH_MAX`].

use super::{Count, Field, SubOption, Type, TypeError};

/// Maximum bracket nesting, to bound stack use.
const DEPTH_MAX: usize = 8;

/// Maximum length of a type expression, in bytes.
const TEXT_LEN_MAX: usize = 1000;

impl Type {
    /// Parses and validates a type expression.
    pub fn parse(text: &str) -> Result<Self, TypeError> {
        if text.len() > TEXT_LEN_MAX {
            return Err(TypeError::TooLong { max: TEXT_LEN_MAX });
        }

        let ty = parse(text)?;
        ty.check()?;
        Ok(ty)
    }
}

fn parse(text: &str) -> Result<Type, TypeError> {
    let mut parser = Parser {
        rest: text,
        depth: 0,
    };
    let ty = parser.record(None)?;
    parser.skip_space();
    if parser.rest.is_empty() {
        Ok(ty)
    } else {
        Err(parser.unexpected())
    }
}

struct Parser<'t> {
    rest: &'t str,
    depth: usize,
}

impl<'t> Parser<'t> {
    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start();
    }

    fn unexpected(&self) -> TypeError {
        if self.rest.is_empty() {
            TypeError::UnexpectedEnd
        } else {
            TypeError::Syntax {
                rest: self.rest.to_owned(),
            }
        }
    }

    fn eat(&mut self, token: &str) -> bool {
        self.skip_space();
        let found = self.rest.strip_prefix(token);
        self.rest = found.unwrap_or(self.rest);
        found.is_some()
    }

    fn expect(&mut self, token: &str) -> Result<(), TypeError> {
        if self.eat(token) {
            Ok(())
        } else {
            Err(self.unexpected())
        }
    }

    /// A word: letters, digits and `_`, beginning with a letter.
    fn word(&mut self) -> Option<&'t str> {
        self.skip_space();
        let is_word = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        let end = self.rest.find(|c| !is_word(c)).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        if !word.starts_with(|c: char| c.is_ascii_lowercase()) {
            return None;
        }

        self.rest = rest;
        Some(word)
    }

    fn number(&mut self) -> Result<Option<u32>, TypeError> {
        self.skip_space();
        let end = self
            .rest
            .find(|c: char| !c.is_ascii_digit())
            .unwrap_or(self.rest.len());
        let (digits, rest) = self.rest.split_at(end);
        if digits.is_empty() {
            return Ok(None);
        }

        self.rest = rest;
        digits
            .parse()
            .map(Some)
            .map_err(|_| TypeError::NumberTooLarge(digits.to_owned()))
    }

    /// Reads items up to a closing bracket or the end. A single item without a name is not a record.
    fn record(&mut self, close: Option<&str>) -> Result<Type, TypeError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(TypeError::TooDeep { max: DEPTH_MAX });
        }

        let mut fields = Vec::new();
        let mut required = None;
        loop {
            if self.eat("[") {
                required = Some(fields.len());
                fields.push(self.field()?);
                while self.eat(",") {
                    fields.push(self.field()?);
                }
                self.expect("]")?;
                break;
            }
            fields.push(self.field()?);
            if !self.eat(",") {
                break;
            }
        }

        if let Some(close) = close {
            self.expect(close)?;
        }
        self.depth -= 1;

        match (&mut fields[..], required) {
            ([Field { name: None, .. }], None) => Ok(fields.swap_remove(0).ty),
            _ => Ok(Type::Record {
                required: required.unwrap_or(fields.len()),
                fields,
            }),
        }
    }

    fn field(&mut self) -> Result<Field, TypeError> {
        let before = self.rest;
        if let Some(name) = self.word()
            && self.eat(":")
        {
            return Ok(Field {
                name: Some(name.to_owned()),
                ty: self.item()?,
            });
        }

        self.rest = before;
        Ok(Field {
            name: None,
            ty: self.item()?,
        })
    }

    fn item(&mut self) -> Result<Type, TypeError> {
        let ty = self.part()?;
        let non_empty = self.eat("+");
        if non_empty || self.eat("*") {
            Ok(Type::List {
                item: Box::new(ty),
                non_empty,
            })
        } else {
            Ok(ty)
        }
    }

    fn part(&mut self) -> Result<Type, TypeError> {
        if self.eat("(") {
            return self.record(Some(")"));
        }
        if self.eat("{") {
            return self.sub_options(false);
        }

        self.skip_space();
        let at = self.rest;
        let Some(word) = self.word() else {
            return Err(self.unexpected());
        };
        Ok(match word {
            "u8" | "i8" => self.integer(1, word == "i8")?,
            "u16" | "i16" => self.integer(2, word == "i16")?,
            "u32" | "i32" => self.integer(4, word == "i32")?,
            "bool" => Type::Bool,
            "empty" => Type::Empty,
            "address" => Type::Address,
            "ipv4" => Type::Ipv4,
            "prefix" => Type::Prefix,
            "prefix4" => Type::Prefix4,
            "name" => Type::Name,
            "string" => Type::String,
            "opaque" => Type::Opaque,
            "len8" | "len16" => {
                let width = if word == "len8" { 1 } else { 2 };
                self.expect("(")?;
                Type::Sized {
                    width,
                    inner: Box::new(self.record(Some(")"))?),
                }
            }
            "one" => {
                self.expect("{")?;
                self.sub_options(true)?
            }
            _ => {
                self.rest = at;
                return Err(TypeError::UnknownType(word.to_owned()));
            }
        })
    }

    /// Parses an integer type's optional bounds.
    fn integer(&mut self, width: usize, signed: bool) -> Result<Type, TypeError> {
        let count = 1_i64 << (8 * width);
        let lowest = if signed { -count / 2 } else { 0 };
        let highest = lowest + count - 1;

        let mut min = lowest;
        let mut max = highest;
        if self.eat("(") {
            min = self.bound()?.unwrap_or(lowest);
            self.expect("..")?;
            max = self.bound()?.unwrap_or(highest);
            self.expect(")")?;
            if ![lowest, min, max, highest].is_sorted() {
                return Err(TypeError::InvalidBounds { min, max, width });
            }
        }

        Ok(Type::Integer {
            width,
            signed,
            min,
            max,
        })
    }

    fn bound(&mut self) -> Result<Option<i64>, TypeError> {
        if self.eat("-") {
            return Ok(Some(-i64::from(
                self.number()?.ok_or_else(|| self.unexpected())?,
            )));
        }
        Ok(self.number()?.map(i64::from))
    }

    /// Reads sub-options, after the opening bracket.
    fn sub_options(&mut self, exactly_one: bool) -> Result<Type, TypeError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(TypeError::TooDeep { max: DEPTH_MAX });
        }

        let mut known = Vec::new();
        if !self.eat("}") {
            loop {
                known.push(self.sub_option()?);
                if !self.eat(",") {
                    break;
                }
            }
            self.expect("}")?;
        }

        self.depth -= 1;
        known.sort_by_key(|sub: &SubOption| sub.code);
        Ok(Type::SubOptions { known, exactly_one })
    }

    fn sub_option(&mut self) -> Result<SubOption, TypeError> {
        let Some(code) = self.number()? else {
            return Err(self.unexpected());
        };
        let code = u16::try_from(code).map_err(|_| TypeError::CodeTooLarge(code))?;
        let name = self.word().ok_or_else(|| self.unexpected())?.to_owned();

        let count = if self.eat("!") {
            Count::One
        } else if self.eat("*") {
            Count::Any
        } else if self.eat("+") {
            Count::AtLeastOne
        } else {
            Count::AtMostOne
        };

        self.expect(":")?;
        Ok(SubOption {
            code,
            name,
            count,
            ty: self.item()?,
        })
    }
}
