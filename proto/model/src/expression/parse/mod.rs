//! Recursive descent parser for expressions, with bounded depth.
//!
//! A parenthesis can start a test or a value, so each rule returns either and the caller checks the kind.

mod cursor;
mod fields;

pub use cursor::ParseError;

use std::cmp::Ordering::{Equal, Greater, Less};

use super::ast::{
    Atom, Comparison, Expression, Function, Part, Path, Root, Step, Test, Uses, Value,
    ValueExpression,
};
use super::names::VENDOR_CLASS;
use super::pattern::Pattern;
use cursor::Cursor;
use fields::Field;
use leasehold_proto::types::did_you_mean;

/// Maximum total number of terms across all class expressions.
pub const SIZE_MAX: usize = 20_000;
/// Maximum nesting of parentheses, calls and `not`.
const DEPTH_MAX: usize = 32;
/// Maximum expression length in bytes.
const LEN_MAX: usize = 256 << 10;
/// Size charged per pattern in addition to its states, which bounds the total memory of patterns.
const PATTERN_SIZE: usize = 40;

const KEYWORDS: &str = "option relay6 vendor vendor-class user-class duid fqdn pkt pkt6 member known unknown link pool match \
    substring split concat ifelse hexstring lcase ucase addrtotext int8totext int16totext int32totext uint8totext \
    uint16totext uint32totext urlencode not";

enum Node {
    Test(Test),
    Value(Value),
}

type ParseResult<T> = Result<T, ParseError>;

struct Parser<'t> {
    c: Cursor<'t>,
    earlier: &'t [&'t str],
    uses: Uses,
    depth: usize,
}

impl Expression {
    /// Parses a boolean expression. `earlier` lists the classes defined before this one.
    pub fn parse(text: &str, earlier: &[&str]) -> Result<Self, ParseError> {
        let end = "`and`, `or` or the end of the expression";
        let (test, uses) = parse_all(text, earlier, end, |parser| {
            parser.test(Parser::disjunction)
        })?;
        Ok(Self {
            text: text.to_owned(),
            test,
            uses,
        })
    }
}

impl ValueExpression {
    /// Parses a value expression, in which `member()` may reference `classes`.
    pub fn parse(text: &str, classes: &[&str]) -> Result<(Self, Uses), ParseError> {
        parse_all(text, classes, "the end of the expression", |parser| {
            parser.value(Parser::disjunction)
        })
        .map(|(value, uses)| (Self(value), uses))
    }
}

/// The contents of a valid expression's strings.
pub(crate) fn string_literals(text: &str) -> impl Iterator<Item = &str> {
    text.split('\'').skip(1).step_by(2)
}

fn parse_all<T>(
    text: &str,
    earlier: &[&str],
    end: &str,
    rule: fn(&mut Parser<'_>) -> ParseResult<T>,
) -> ParseResult<(T, Uses)> {
    let mut parser = Parser {
        c: Cursor::new(text),
        earlier,
        uses: Uses::default(),
        depth: 0,
    };
    if text.len() > LEN_MAX {
        return Err(parser
            .c
            .error(format!("the expression exceeds {LEN_MAX} bytes")));
    }

    let parsed = rule(&mut parser)?;
    if !parser.c.rest().is_empty() {
        return Err(parser.c.expected(end));
    }
    Ok((parsed, parser.uses))
}

impl Parser<'_> {
    fn test(&mut self, rule: fn(&mut Self) -> ParseResult<Node>) -> ParseResult<Test> {
        let node = rule(self)?;
        self.as_test(node)
    }

    fn as_test(&self, node: Node) -> ParseResult<Test> {
        match node {
            Node::Test(test) => Ok(test),
            Node::Value(_) => Err(self.c.expected("`==` or another comparison")),
        }
    }

    fn value(&mut self, rule: fn(&mut Self) -> ParseResult<Node>) -> ParseResult<Value> {
        let start = self.c;
        as_value(rule(self)?, start)
    }

    fn disjunction(&mut self) -> ParseResult<Node> {
        self.chain(["or", "sor"], Self::conjunction, Test::Or)
    }

    fn conjunction(&mut self) -> ParseResult<Node> {
        self.chain(["and", "sand"], Self::negation, Test::And)
    }

    fn chain(
        &mut self,
        keywords: [&str; 2],
        rule: fn(&mut Self) -> ParseResult<Node>,
        join: fn(Vec<Test>) -> Test,
    ) -> ParseResult<Node> {
        let first = rule(self)?;
        if !keywords.contains(&self.c.word()) {
            return Ok(first);
        }

        let mut tests = vec![self.as_test(first)?];
        while keywords.iter().any(|word| self.c.eat(word)) {
            tests.push(self.test(rule)?);
        }
        Ok(Node::Test(join(tests)))
    }

    fn negation(&mut self) -> ParseResult<Node> {
        if self.c.eat("not") {
            self.nested(|parser| {
                Ok(Node::Test(Test::Not(Box::new(
                    parser.test(Self::negation)?,
                ))))
            })
        } else {
            self.comparison()
        }
    }

    fn nested(&mut self, rule: fn(&mut Self) -> ParseResult<Node>) -> ParseResult<Node> {
        self.uses.size += 1;
        if self.depth == DEPTH_MAX {
            return Err(self.c.error(format!(
                "the expression is nested more than {DEPTH_MAX} levels deep"
            )));
        }
        if self.uses.size > SIZE_MAX {
            return Err(self
                .c
                .error(format!("the expression has more than {SIZE_MAX} terms")));
        }

        self.depth += 1;
        let node = rule(self);
        self.depth -= 1;
        node
    }

    fn comparison(&mut self) -> ParseResult<Node> {
        let start = self.c;
        let left = self.sum()?;

        let orders = [
            ("<=", [Less, Equal]),
            (">=", [Greater, Equal]),
            ("<", [Less; 2]),
            (">", [Greater; 2]),
        ];
        let with = if self.c.eat("==") {
            Comparison::Equal(self.value(Self::sum)?)
        } else if self.c.eat("!=") {
            Comparison::Unequal(self.value(Self::sum)?)
        } else if let Some(orders) = self.c.one_of(&orders) {
            Comparison::Order(orders, self.value(Self::sum)?)
        } else if self.c.eat("in") {
            let prefix = self
                .c
                .peek_while(|c| c.is_ascii_hexdigit() || c == ':' || c == '/');
            Comparison::Within(self.c.take(
                prefix,
                prefix.parse().ok(),
                "a prefix such as 2001:db8::/48",
            )?)
        } else {
            return Ok(left);
        };

        let atom = compare(as_value(left, start)?, with, start)?;
        Ok(self.atom(atom, start))
    }

    fn atom(&self, atom: Atom, start: Cursor<'_>) -> Node {
        Node::Test(Test::Atom(Box::new(atom), start.at..self.c.end))
    }

    fn sum(&mut self) -> ParseResult<Node> {
        let start = self.c;
        let first = self.nested(Self::primary)?;
        if !self.c.rest().starts_with('+') {
            return Ok(first);
        }

        let mut values = vec![as_value(first, start)?];
        while self.c.eat("+") {
            values.push(self.value(|parser| parser.nested(Self::primary))?);
        }
        Ok(Node::Value(Value::Concat(values)))
    }

    fn primary(&mut self) -> ParseResult<Node> {
        let start = self.c;
        let word = self.c.word();

        if self.c.eat("(") {
            let inside = self.disjunction()?;
            return self.c.expect(")").map(|()| inside);
        }
        if let Some(bytes) = self.c.literal()? {
            return Ok(Node::Value(Value::Constant(bytes)));
        }
        if let Some(is_known) = self.c.one_of(&[("known", true), ("unknown", false)]) {
            return Ok(self.atom(Atom::Known(is_known), start));
        }

        self.uses.mac |= word == "mac";
        match fields::field(&mut self.c)? {
            Some(Field::Value(value)) => return Ok(Node::Value(value)),
            Some(Field::Exists(atom)) => return Ok(self.atom(atom, start)),
            None if word.is_empty() => {
                return Err(start.expected("a test or a value (strings need single quotes)"));
            }
            None => {}
        }

        if !KEYWORDS.split(' ').any(|known| known == word) && word != "sifelse" {
            let suggestion = did_you_mean(word, KEYWORDS.split(' '));
            return Err(start.error(format!(
                "unknown keyword `{word}` (strings need single quotes){suggestion}"
            )));
        }

        self.c.eat(word);
        self.c.expect("(")?;
        if matches!(word, "member" | "link" | "pool" | "match") {
            let atom = self.predicate(word)?;
            self.c.expect(")")?;
            Ok(self.atom(atom, start))
        } else {
            let value = self.function(word, start)?;
            self.c.expect(")").map(|()| Node::Value(value))
        }
    }

    fn predicate(&mut self, word: &str) -> ParseResult<Atom> {
        let start = self.c;
        let text = self.c.quoted()?;
        match word {
            "link" => {
                self.uses.links.push(text.to_owned());
                Ok(Atom::Link(text.to_owned()))
            }
            "pool" => {
                self.uses.pools.push(text.to_owned());
                Ok(Atom::Pool(text.to_owned()))
            }
            "member" => self.member(text, start),
            _ => {
                let pattern = Pattern::new(text)
                    .map_err(|why| start.error(format!("invalid regular expression: {why}")))?;
                self.uses.size += PATTERN_SIZE + (pattern.states + text.len()) / 4;
                compare(self.next_value()?, Comparison::Matches(pattern), start)
            }
        }
    }

    fn member(&mut self, name: &str, start: Cursor<'_>) -> ParseResult<Atom> {
        if let Some(at) = self.earlier.iter().position(|earlier| *earlier == name) {
            self.uses.classes.push(at);
            return Ok(Atom::Member(at));
        }

        match (name, name.strip_prefix("VENDOR_CLASS_")) {
            ("ALL", _) => Ok(Atom::Always),
            ("KNOWN" | "UNKNOWN", _) => Ok(Atom::Known(name == "KNOWN")),
            (_, Some(item)) => {
                let part = Part::Item {
                    skip: 4,
                    index: Some(0),
                };
                let first = Value::Path(Path {
                    root: Root::Message,
                    steps: vec![Step::first(VENDOR_CLASS)],
                    part,
                });
                compare(
                    first,
                    Comparison::Equal(Value::Constant(item.into())),
                    start,
                )
            }
            _ => {
                let suggestion = did_you_mean(name, self.earlier.iter().copied());
                Err(start.error(format!(
                    "no class `{name}` is defined before this one{suggestion}"
                )))
            }
        }
    }

    fn next_value(&mut self) -> ParseResult<Value> {
        self.c.expect(",")?;
        self.value(Self::disjunction)
    }

    fn next_number(&mut self, what: &str) -> ParseResult<i32> {
        self.c.expect(",")?;
        self.c.number(what)
    }

    fn function(&mut self, word: &str, start: Cursor<'_>) -> ParseResult<Value> {
        if matches!(word, "ifelse" | "sifelse") {
            return Ok(Value::IfElse(Box::new((
                self.test(Self::disjunction)?,
                self.next_value()?,
                self.next_value()?,
            ))));
        }

        let first = self.value(Self::disjunction)?;
        let function = match word {
            "concat" => return Ok(Value::Concat(vec![first, self.next_value()?])),
            "hexstring" => {
                return Ok(Value::Call(
                    Function::Hexstring,
                    Box::new([first, self.next_value()?]),
                ));
            }
            "split" => {
                let values = Box::new([first, self.next_value()?]);
                return Ok(Value::Call(
                    Function::Split(self.next_number("a field number")?),
                    values,
                ));
            }
            "substring" => {
                let from = self.next_number("a start offset")?;
                self.c.expect(",")?;
                let length = if self.c.eat("all") {
                    None
                } else {
                    Some(self.c.number("a length or `all`")?)
                };
                Function::Substring(from, length)
            }
            "lcase" => Function::Lowercase,
            "ucase" => Function::Uppercase,
            "urlencode" => Function::UrlEncode,
            "addrtotext" => Function::AddressText,
            _ => {
                let bits = word
                    .trim_start_matches('u')
                    .strip_prefix("int")
                    .and_then(|rest| rest.strip_suffix("totext"));
                let bits: usize = bits
                    .and_then(|bits| bits.parse().ok())
                    .ok_or_else(|| start.expected("a value"))?;
                Function::NumberText {
                    bytes: bits / 8,
                    is_signed: !word.starts_with('u'),
                }
            }
        };
        Ok(Value::call(function, first))
    }
}

fn as_value(node: Node, start: Cursor<'_>) -> ParseResult<Value> {
    match node {
        Node::Value(value) => Ok(value),
        Node::Test(_) => {
            Err(start.error("expected a value, found a test (a test does not need `== 'true'`)"))
        }
    }
}

/// Builds a comparison. One with a `[*]` path is true if it holds for any value on that path.
fn compare(mut value: Value, mut with: Comparison, start: Cursor<'_>) -> ParseResult<Atom> {
    let mut wildcards = Vec::new();
    extract_wildcards(&mut value, &mut wildcards);
    if let Comparison::Equal(other) | Comparison::Unequal(other) | Comparison::Order(_, other) =
        &mut with
    {
        extract_wildcards(other, &mut wildcards);
    }

    wildcards.dedup();
    if wildcards.len() > 1 {
        return Err(start.error("a comparison cannot contain two different `[*]` values"));
    }
    Ok(Atom::Compare {
        value,
        with,
        each: wildcards.pop(),
    })
}

/// Replaces wildcard paths in `value` with [`Value::Instance`] and collects them.
fn extract_wildcards(value: &mut Value, wildcards: &mut Vec<Path>) {
    match value {
        Value::Path(path) if path.has_wildcard() => {
            wildcards.push(path.clone());
            *value = Value::Instance;
        }
        Value::Concat(values) => {
            for value in values.iter_mut() {
                extract_wildcards(value, wildcards);
            }
        }
        Value::Call(_, values) => {
            for value in values.iter_mut() {
                extract_wildcards(value, wildcards);
            }
        }
        Value::IfElse(parts) => {
            for value in [&mut parts.1, &mut parts.2] {
                extract_wildcards(value, wildcards);
            }
        }
        _ => {}
    }
}
