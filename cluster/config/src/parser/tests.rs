//! Tests that oversized and malformed files produce short, printable errors.

use crate::NetworkConfig;

fn errors(text: &str) -> String {
    NetworkConfig::check_text("n", text)
        .unwrap_err()
        .to_string()
}

#[test]
fn huge_documents_are_refused() {
    for (item, count) in [("1,", 5_000_001), ("{a.b=1},", 500_001)] {
        assert!(
            errors(&format!("\nx = [{}]", item.repeat(count))).starts_with("n:2: the file exceeds")
        );
    }
    assert!(
        errors(&format!("host = [{}]", "{},".repeat(500_001))).contains("host: has 500001 entries")
    );
}

#[test]
fn errors_after_the_first_hundred_are_counted() {
    let errors = errors(&"a = 1\n".repeat(151));
    assert_eq!(
        errors.lines().skip(100).collect::<Vec<_>>(),
        ["and 50 more"]
    );
}

#[test]
fn only_the_first_syntax_error_of_a_large_file_is_kept() {
    assert_eq!(
        errors(&format!("$ = 1\n% = 1\n#{}", " ".repeat(2 << 20)))
            .lines()
            .count(),
        1
    );
}

#[test]
fn quoted_keys_and_values_are_shortened_and_escaped() {
    let long = r"a\n\u001b[2J".repeat(9999);
    let errors = errors(&format!("[server]\nrelays = [\"{long}\"]\n\"{long}\" = 1"));
    assert!(
        errors.len() < 4000 && !errors.contains('\u{1b}'),
        "{errors}"
    );
    assert!(
        errors.lines().all(|line| line.starts_with("n:")),
        "{errors}"
    );
}
