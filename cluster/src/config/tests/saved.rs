//! Files as editors and systems save them. They are read as they are meant, or refused with the cause.

use std::path::Path;

use super::super::AnyConfig;
use super::NETWORK;

const STORE: &str = "insecure_loopback = true\n[store]\nname = \"s1\"\ncluster = \"demo\"\ndata = \"/d\"\n\
                     listen = \"127.0.0.1:7001\"\n[[store.node]]\nname = \"s1\"\naddress = \"127.0.0.1:7001\"\n";
const FRONTEND: &str = "insecure_loopback = true\n[frontend]\nname = \"fe-a\"\ncluster = \"demo\"\nstore = [\"127.0.0.1:7001\"]\n";
const ADMIN: &str = "insecure_loopback = true\n[admin]\nstore = [\"127.0.0.1:7001\"]\n";

/// The file with all defaults, or its errors without the path.
fn read(octets: &[u8]) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), octets).unwrap();
    let path = format!("{}:", file.path().display());
    let config = AnyConfig::load(file.path()).map_err(|errors| errors.to_string().replace(&path, ""))?;
    Ok(config.to_toml().unwrap())
}

fn utf_16(text: &str, octets: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(octets).collect()
}

/// A file that begins with a comment whose text is in some code page.
fn with_comment(comment: &[u8], text: &str) -> Vec<u8> {
    [b"# ", comment, b"\n", text.as_bytes()].concat()
}

#[test]
fn files_mean_the_same_however_they_were_saved() {
    for text in [NETWORK, STORE, FRONTEND, ADMIN] {
        let meant = read(text.as_bytes()).unwrap();
        let marked = format!("\u{feff}{text}");
        for (how, octets) in [
            ("UTF-8 with a mark", marked.clone().into_bytes()),
            ("UTF-16 little-endian with a mark", utf_16(&marked, u16::to_le_bytes)),
            ("UTF-16 big-endian with a mark", utf_16(&marked, u16::to_be_bytes)),
            ("UTF-16 little-endian", utf_16(text, u16::to_le_bytes)),
            ("UTF-16 big-endian", utf_16(text, u16::to_be_bytes)),
            ("lines of Windows", text.replace('\n', "\r\n").into_bytes()),
            ("lines of old Macs", text.replace('\n', "\r").into_bytes()),
            ("lines of two kinds", text.replacen('\n', "\r\n", 3).into_bytes()),
            ("no last line end", text.trim_end().as_bytes().to_vec()),
            ("a comment in Windows-1252", with_comment(b"f\xfcr B\xfcros", text)),
            ("a comment in Shift-JIS", with_comment(b"\x83\x5c\x94\x5c \x95\\", text)),
        ] {
            assert_eq!(read(&octets).as_ref(), Ok(&meant), "{how}");
        }
    }
}

#[test]
fn what_cannot_be_read_names_its_cause() {
    let network = |from: &str, to: &str| NETWORK.replacen(from, to, 1).into_bytes();
    let code_page =
        "invalid UTF-8: byte 0xfc in column 11 (`ü` if the encoding is Windows-1252); save the file as UTF-8";
    let in_value =
        [b"[admin]\nstore = [\"b\xfcro:7001\"]\n" as &[u8], b"[tls]\nca=\"a\"\ncert=\"b\"\nkey=\"c\"\n"]
            .concat();
    assert!(
        read(&in_value).unwrap_err().contains(&format!("2: {}", code_page.replace("11", "12"))),
        "{:?}",
        read(&in_value)
    );
    for (octets, cause) in [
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
        (network("link = \"lan\"", "link = \"lan\u{200b}\""), "an invisible character (U+200B); delete it"),
        (
            network("link = \"lan\"", "link = \"Lan\""),
            "17: pool[1].link: unknown link `Lan`: did you mean `lan`?",
        ),
        (format!("```toml\n{NETWORK}```\n").into_bytes(), "1: unexpected Markdown code fence"),
        (b"\xef\xbb\xbf\r\n".to_vec(), "1: the file is empty"),
        (
            network("delegated_length = 56", "delegated_length = \"56\""),
            "pool[2].delegated_length: must be an integer, not a string; write 56 without quotes",
        ),
        (b"\xff\xfe\0\0[\0\0\0".to_vec(), "UTF-32 is not supported; save the file as UTF-8"),
        (b"[admin]\nstore = \"\0\"\n".to_vec(), "not a text file: line 2 contains a NUL byte"),
        (b"\x1f\x8b\x08\0\0\0\0\0\0\x03".to_vec(), "not a text file: line 1 contains a NUL byte"),
    ] {
        let said = read(&octets).unwrap_err();
        assert!(said.contains(cause), "{said}\ninstead of\n{cause}");
    }
}

#[test]
fn files_without_end_are_not_read_to_it() {
    let said = AnyConfig::load(Path::new("/dev/zero")).unwrap_err().to_string();
    assert_eq!(said, "/dev/zero: the file exceeds the 64 MiB limit for configuration files");
}
