//! Tests of file encodings, line endings and confusable characters.

use std::path::Path;

use super::NETWORK;
use crate::config::any::AnyConfig;

const STORE: &str = "insecure_loopback = true\n[store]\nname = \"s1\"\ncluster = \"demo\"\ndata = \"/d\"\n\
                     listen = \"127.0.0.1:7001\"\n[[store.node]]\nname = \"s1\"\naddress = \"127.0.0.1:7001\"\n";
const FRONTEND: &str = "insecure_loopback = true\n[frontend]\nname = \"fe-a\"\ncluster = \"demo\"\nstore = [\"127.0.0.1:7001\"]\n";
const ADMIN: &str = "insecure_loopback = true\n[admin]\nstore = [\"127.0.0.1:7001\"]\n";

/// The file with all defaults, or its errors without the path.
fn read(bytes: &[u8]) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    let path = format!("{}:", file.path().display());
    let config =
        AnyConfig::load(file.path()).map_err(|errors| errors.to_string().replace(&path, ""))?;
    Ok(config.to_toml().unwrap())
}

fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

/// A file that begins with a comment whose text is in some code page.
fn with_comment(comment: &[u8], text: &str) -> Vec<u8> {
    [b"# ", comment, b"\n", text.as_bytes()].concat()
}

#[test]
fn encoding_and_line_endings_do_not_matter() {
    for text in [NETWORK, STORE, FRONTEND, ADMIN] {
        let expected = read(text.as_bytes()).unwrap();
        let with_bom = format!("\u{feff}{text}");
        for (how, bytes) in [
            ("UTF-8 with a BOM", with_bom.clone().into_bytes()),
            (
                "UTF-16 little-endian with a BOM",
                utf_16(&with_bom, u16::to_le_bytes),
            ),
            (
                "UTF-16 big-endian with a BOM",
                utf_16(&with_bom, u16::to_be_bytes),
            ),
            ("CRLF", text.replace('\n', "\r\n").into_bytes()),
            ("CR", text.replace('\n', "\r").into_bytes()),
            (
                "mixed line endings",
                text.replacen('\n', "\r\n", 3).into_bytes(),
            ),
            ("no final newline", text.trim_end().as_bytes().to_vec()),
            (
                "a comment in Windows-1252",
                with_comment(b"f\xfcr B\xfcros", text),
            ),
            (
                "a comment in Shift-JIS",
                with_comment(b"\x83\x5c\x94\x5c \x95\\", text),
            ),
        ] {
            assert_eq!(read(&bytes).as_ref(), Ok(&expected), "{how}");
        }
    }
}

#[test]
fn unreadable_file_error_explains_cause() {
    let network = |from: &str, to: &str| NETWORK.replacen(from, to, 1).into_bytes();
    let in_value = [
        b"[admin]\nstore = [\"b\xfcro:7001\"]\n" as &[u8],
        b"[tls]\nca=\"a\"\ncert=\"b\"\nkey=\"c\"\n",
    ]
    .concat();
    assert!(
        read(&in_value)
            .unwrap_err()
            .contains("2: invalid UTF-8 in column 12; save the file as UTF-8"),
        "{:?}",
        read(&in_value)
    );
    for (bytes, cause) in [
        (
            network("name = \"lan\"", "name = “lan”"),
            "7: invalid TOML: column 8 contains “ (U+201C), a typographic quote; replace it with \"",
        ),
        (
            network("name = \"lan\"", "name\u{a0}= \"lan\""),
            "7: invalid TOML: column 5 contains a no-break space (U+00A0); delete it or replace it with an ordinary space",
        ),
        (
            network("link = \"lan\"", "link = \"ｌａｎ\""),
            "17: pool[1].link: unknown link `ｌａｎ` (the value contains ｌ (U+FF4C), a full-width character; replace it with l)",
        ),
        (
            network("link = \"lan\"", "link = \"lan\u{200b}\""),
            "an invisible character (U+200B); delete it",
        ),
        (
            network("link = \"lan\"", "link = \"Lan\""),
            "17: pool[1].link: unknown link `Lan`: did you mean `lan`?",
        ),
        (
            format!("```toml\n{NETWORK}```\n").into_bytes(),
            "1: unexpected Markdown code fence",
        ),
        (b"\xef\xbb\xbf\r\n".to_vec(), "1: the file is empty"),
        (
            network("delegated_length = 56", "delegated_length = \"56\""),
            "pool[2].delegated_length: must be an integer, not a string; write 56 without quotes",
        ),
        (b"\xff\xfe\0\0[\0\0\0".to_vec(), "UTF-32"),
        (
            utf_16(NETWORK, u16::to_le_bytes),
            "UTF-16 without a byte order mark; save it as UTF-8 text",
        ),
        (
            utf_16(NETWORK, u16::to_be_bytes),
            "UTF-16 without a byte order mark; save it as UTF-8 text",
        ),
        (
            b"[admin]\nstore = \"\0\"\n".to_vec(),
            "line 2 contains a NUL byte",
        ),
        (
            b"\x1f\x8b\x08\0\0\0\0\0\0\x03".to_vec(),
            "line 1 contains a NUL byte, so this is binary data",
        ),
    ] {
        let message = read(&bytes).unwrap_err();
        assert!(message.contains(cause), "{message}\ninstead of\n{cause}");
    }
}

#[test]
fn endless_file_hits_size_limit() {
    let message = AnyConfig::load(Path::new("/dev/zero"))
        .unwrap_err()
        .to_string();
    assert_eq!(
        message,
        "/dev/zero: the file exceeds the 64 MiB limit for configuration files"
    );
}
