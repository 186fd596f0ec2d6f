//! Detects invisible and look-alike characters, which are easily pasted from web pages, chats and word processors.
//!
//! They may be intentional, so they are reported with a suggested fix instead of being replaced.

/// An invisible or look-alike character, with its description and remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Confusable {
    pub(super) character: char,
    description: &'static str,
    remedy: &'static str,
}

impl std::fmt::Display for Confusable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            character,
            description,
            remedy,
        } = self;
        match ascii_of(*character) {
            Some(ascii) => {
                write!(
                    f,
                    "{character} (U+{:04X}), {description}; replace it with {ascii}",
                    u32::from(*character)
                )
            }
            None => write!(
                f,
                "{description} (U+{:04X}); {remedy}",
                u32::from(*character)
            ),
        }
    }
}

/// Recognises confusable punctuation, whitespace and control characters.
pub(super) fn confusable(character: char) -> Option<Confusable> {
    const SPACE: &str = "delete it or replace it with an ordinary space";
    const DELETE: &str = "delete it";
    let (description, remedy) = match character {
        '“' | '”' | '„' | '‟' | '«' | '»' | '″' => ("a typographic quote", ""),
        '‘' | '’' | '‚' | '‛' | '′' | '´' => ("a typographic quote", ""),
        '‐' | '‑' | '‒' | '–' | '—' | '―' | '−' => ("a typographic dash", ""),
        '\u{ff01}'..='\u{ff5e}' => ("a full-width character", ""),
        '\u{a0}' | '\u{202f}' => ("a no-break space", SPACE),
        '\u{2000}'..='\u{200a}' | '\u{205f}' | '\u{3000}' => ("a typographic space", SPACE),
        '\u{85}' | '\u{2028}' | '\u{2029}' => {
            ("a Unicode line separator", "replace it with a newline")
        }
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

    Some(Confusable {
        character,
        description,
        remedy,
    })
}

/// Letters of other scripts, and the ASCII letters that they look like, in the same order.
const LOOK_ALIKES: [(&str, &str, &str); 2] = [
    (
        "a Cyrillic letter",
        "аеорсухіјѕԁһкмАВЕКМНОРСТУХІЈЅ",
        "aeopcyxijsdhkmABEKMHOPCTYXIJS",
    ),
    (
        "a Greek letter",
        "οανικρυτΑΒΕΖΗΙΚΜΝΟΡΤΥΧ",
        "oavikputABEZHIKMNOPTYX",
    ),
];

/// The script of a letter that looks like an ASCII one, and that ASCII letter.
fn look_alike(character: char) -> Option<(&'static str, char)> {
    // Fast path: nearly all characters are ASCII.
    if character.is_ascii() {
        return None;
    }
    LOOK_ALIKES
        .iter()
        .find_map(|(description, letters, ascii)| {
            let (_, ascii) = letters
                .chars()
                .zip(ascii.chars())
                .find(|(letter, _)| *letter == character)?;
            Some((*description, ascii))
        })
}

/// Recognises a letter that looks like an ASCII one.
fn confusable_letter(character: char) -> Option<Confusable> {
    look_alike(character).map(|(description, _)| Confusable {
        character,
        description,
        remedy: "",
    })
}

/// The first look-alike letter in a word. `None` if the word has other non-ASCII letters, since it is then really in
/// that script.
fn find_homoglyph(word: &str) -> Option<Confusable> {
    let mut foreign = word.chars().filter(|character| !character.is_ascii());
    let first = confusable_letter(foreign.next()?)?;
    foreign
        .all(|character| look_alike(character).is_some())
        .then_some(first)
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

/// Appends a note to a message if a value that it quotes contains a confusable character.
pub(crate) fn annotate(message: String) -> String {
    // Values are quoted in backticks, so every second part is one.
    let quoted = || message.split('`').skip(1).step_by(2);
    match quoted()
        .flat_map(str::chars)
        .find_map(confusable)
        .or_else(|| quoted().find_map(find_homoglyph))
    {
        Some(confusable) => format!("{message} (the value contains {confusable})"),
        None => message,
    }
}

/// Finds the first confusable character outside strings and comments, with its one-based column.
pub(super) fn find_in_line(line: &str) -> Option<(usize, Confusable)> {
    let mut quote = None;
    for (column, character) in line.chars().enumerate() {
        match (quote, character) {
            (None, '#') => return None,
            (None, '"' | '\'') => quote = Some(character),
            (Some(open), character) if open == character => quote = None,
            (None, character) => {
                if let Some(confusable) =
                    confusable(character).or_else(|| confusable_letter(character))
                {
                    return Some((column + 1, confusable));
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
    fn confusables_are_reported_with_a_remedy() {
        let message = |line: &str| {
            find_in_line(line).map(|(column, confusable)| format!("{column}: {confusable}"))
        };
        assert_eq!(
            message("name = “lan”").unwrap(),
            "8: “ (U+201C), a typographic quote; replace it with \""
        );
        assert_eq!(
            message("name\u{a0}= \"a\"").unwrap(),
            "5: a no-break space (U+00A0); delete it or replace it with an ordinary space"
        );
        assert_eq!(
            message("name ＝ 1").unwrap(),
            "6: ＝ (U+FF1D), a full-width character; replace it with ="
        );
        assert_eq!(message("a = \"“in a string”\" # – and in a comment"), None);
    }

    #[test]
    fn message_points_out_confusables_in_quoted_values() {
        assert_eq!(
            annotate("there is no link `lan`".to_owned()),
            "there is no link `lan`"
        );
        assert_eq!(
            annotate("there is no link `lan\u{200b}`".to_owned()),
            "there is no link `lan\u{200b}` (the value contains an invisible character (U+200B); delete it)"
        );
        assert_eq!(
            annotate("there is no link `fl\u{430}t`: did you mean `flat`?".to_owned()),
            "there is no link `fl\u{430}t`: did you mean `flat`? (the value contains \u{430} (U+0430), a Cyrillic letter; replace it with a)"
        );
        let russian = "`\u{441}\u{435}\u{442}\u{44c}` is no name".to_owned();
        assert_eq!(annotate(russian.clone()), russian);
    }
}
