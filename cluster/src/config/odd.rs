//! Characters that look like others, or that cannot be seen. They get into a file when text is copied from web pages,
//! chats and word processors, and its author sees nothing wrong.
//!
//! Such a character may be meant, so it is not replaced. The message names it and says what to write.

/// Such a character, with its name and what to write instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Odd {
    pub(super) character: char,
    what: &'static str,
    instead: &'static str,
}

impl std::fmt::Display for Odd {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { character, what, instead } = self;
        match ascii_of(*character) {
            Some(ascii) => {
                write!(f, "{character} (U+{:04X}), {what}; replace it with {ascii}", u32::from(*character))
            }
            None => write!(f, "{what} (U+{:04X}); {instead}", u32::from(*character)),
        }
    }
}

/// The character's name and remedy, if it is such a character.
pub(super) fn odd(character: char) -> Option<Odd> {
    const SPACE: &str = "delete it or replace it with an ordinary space";
    const DELETE: &str = "delete it";
    let (what, instead) = match character {
        '“' | '”' | '„' | '‟' | '«' | '»' | '″' => ("a typographic quote", ""),
        '‘' | '’' | '‚' | '‛' | '′' | '´' => ("a typographic quote", ""),
        '‐' | '‑' | '‒' | '–' | '—' | '―' | '−' => ("a typographic dash", ""),
        '\u{ff01}'..='\u{ff5e}' => ("a full-width character", ""),
        '\u{a0}' | '\u{202f}' => ("a no-break space", SPACE),
        '\u{2000}'..='\u{200a}' | '\u{205f}' | '\u{3000}' => ("a typographic space", SPACE),
        '\u{85}' | '\u{2028}' | '\u{2029}' => ("a Unicode line separator", "replace it with a newline"),
        '\u{200b}'..='\u{200f}'
        | '\u{202a}'..='\u{202e}'
        | '\u{2060}'..='\u{2069}'
        | '\u{feff}'
        | '\u{ad}' => ("an invisible character", DELETE),
        // Some editors end a file with Ctrl-Z.
        '\u{0}'..='\u{8}' | '\u{b}' | '\u{c}' | '\u{e}'..='\u{1f}' | '\u{7f}' => {
            ("a control character", DELETE)
        }
        _ => return None,
    };
    Some(Odd { character, what, instead })
}

/// Letters of other scripts, and the ASCII letters that they look like, in the same order.
const LOOK_ALIKES: [(&str, &str, &str); 2] = [
    ("a Cyrillic letter", "аеорсухіјѕԁһкмАВЕКМНОРСТУХІЈЅ", "aeopcyxijsdhkmABEKMHOPCTYXIJS"),
    ("a Greek letter", "οανικρυτΑΒΕΖΗΙΚΜΝΟΡΤΥΧ", "oavikputABEZHIKMNOPTYX"),
];

/// The script of a letter that looks like an ASCII one, and that ASCII letter.
fn look_alike(character: char) -> Option<(&'static str, char)> {
    // Saves time with long lines, since nearly all characters are ASCII.
    if character.is_ascii() {
        return None;
    }
    LOOK_ALIKES.iter().find_map(|(what, letters, ascii)| {
        let (_, ascii) = letters.chars().zip(ascii.chars()).find(|(letter, _)| *letter == character)?;
        Some((*what, ascii))
    })
}

/// A letter that looks like an ASCII one, as an [`Odd`].
fn odd_letter(character: char) -> Option<Odd> {
    look_alike(character).map(|(what, _)| Odd { character, what, instead: "" })
}

/// The first such letter of a word. None if the word has other foreign letters, too: then it is in that script.
fn disguised(word: &str) -> Option<Odd> {
    let mut foreign = word.chars().filter(|character| !character.is_ascii());
    let first = odd_letter(foreign.next()?)?;
    foreign.all(|character| look_alike(character).is_some()).then_some(first)
}

/// The ASCII character that it looks like.
fn ascii_of(character: char) -> Option<char> {
    match character {
        '“' | '”' | '„' | '‟' | '«' | '»' | '″' => Some('"'),
        '‘' | '’' | '‚' | '‛' | '′' | '´' => Some('\''),
        '‐' | '‑' | '‒' | '–' | '—' | '―' | '−' => Some('-'),
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(character) - 0xfee0),
        _ => look_alike(character).map(|(_, ascii)| ascii),
    }
}

/// Adds the name of such a character to a message that quotes it, since nobody would see it there.
pub(super) fn named(message: String) -> String {
    let quoted = || message.split('`').skip(1).step_by(2);
    match quoted().flat_map(str::chars).find_map(odd).or_else(|| quoted().find_map(disguised)) {
        Some(odd) => format!("{message} (the value contains {odd})"),
        None => message,
    }
}

/// The first such character of a line outside strings and comments, with its column, counted from 1.
pub(super) fn in_line(line: &str) -> Option<(usize, Odd)> {
    let mut quote = None;
    for (column, character) in line.chars().enumerate() {
        match (quote, character) {
            (None, '#') => return None,
            (None, '"' | '\'') => quote = Some(character),
            (Some(open), character) if open == character => quote = None,
            (None, character) => {
                if let Some(odd) = odd(character).or_else(|| odd_letter(character)) {
                    return Some((column + 1, odd));
                }
            }
            (Some(_), _) => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_that_look_like_others_are_named_with_what_to_write() {
        let said = |line: &str| in_line(line).map(|(column, odd)| format!("{column}: {odd}"));
        assert_eq!(said("name = “lan”").unwrap(), "8: “ (U+201C), a typographic quote; replace it with \"");
        assert_eq!(
            said("name\u{a0}= \"a\"").unwrap(),
            "5: a no-break space (U+00A0); delete it or replace it with an ordinary space"
        );
        assert_eq!(said("name ＝ 1").unwrap(), "6: ＝ (U+FF1D), a full-width character; replace it with =");
        assert_eq!(said("a = \"“in a string”\" # – and in a comment"), None);
    }

    #[test]
    fn a_message_names_what_cannot_be_seen_in_the_value_it_quotes() {
        assert_eq!(named("there is no link `lan`".to_owned()), "there is no link `lan`");
        assert_eq!(
            named("there is no link `lan\u{200b}`".to_owned()),
            "there is no link `lan\u{200b}` (the value contains an invisible character (U+200B); delete it)"
        );
        assert_eq!(
            named("there is no link `fl\u{430}t`: did you mean `flat`?".to_owned()),
            "there is no link `fl\u{430}t`: did you mean `flat`? (the value contains \u{430} (U+0430), a Cyrillic letter; replace it with a)"
        );
        let russian = "`\u{441}\u{435}\u{442}\u{44c}` is no name".to_owned();
        assert_eq!(named(russian.clone()), russian);
    }
}
