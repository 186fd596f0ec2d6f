//! Text forms of byte strings.

pub fn hex(bytes: &[u8]) -> String {
    use std::fmt::Write;
    bytes.iter().fold(String::with_capacity(bytes.len() * 2), |mut text, byte| {
        // Writing into a String cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Decodes a string as written by dhcpd and dhclient. `input` must start with the opening quote. Also returns the
/// length consumed.
pub fn unquote(input: &str) -> Result<(Vec<u8>, usize), &'static str> {
    let (bytes, mut text, mut at) = (input.as_bytes(), Vec::new(), 1);
    loop {
        let number = |from: usize, len, radix| u8::from_str_radix(input.get(from..from + len)?, radix).ok();
        let (byte, len) = match bytes[at..] {
            [] | [b'\\'] => return Err("unterminated string"),
            [b'"', ..] => break,
            [b'\\', b'x', ..] => {
                (number(at + 2, 2, 16).ok_or("expected two hexadecimal digits after \\x")?, 4)
            }
            [b'\\', b'0'..=b'3', ..] => {
                let len =
                    bytes[at + 1..].iter().take(3).take_while(|digit| (b'0'..=b'7').contains(digit)).count();
                (number(at + 1, len, 8).unwrap_or(0), 1 + len)
            }
            [b'\\', letter, ..] => {
                (b"trnb".iter().position(|known| *known == letter).map_or(letter, |at| b"\t\r\n\x08"[at]), 2)
            }
            [byte, ..] => (byte, 1),
        };
        text.push(byte);
        at += len;
    }
    Ok((text, at + 1))
}
