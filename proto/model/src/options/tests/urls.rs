//! Computed URLs.

use leasehold_proto::v1::ComputedOption;

use super::Dictionary;

/// Whether an option is sent if it consists of the operator's `start` and the client's `text`.
fn is_sent(path: &str, start: &str, text: &str) -> bool {
    let dictionary = Dictionary::default();
    let option = ComputedOption {
        path: Some(dictionary.parse_path(path).unwrap()),
        expression: format!("'{start}' + relay6[-1].option[18].hex"),
        ..ComputedOption::default()
    };
    let result = format!("{start}{text}");
    dictionary
        .encode_computed(&option, result.as_bytes())
        .is_some()
}

#[test]
fn an_invalid_url_is_omitted() {
    for path in [
        "boot_file_url",
        "captive_portal",
        "sztp_redirect",
        "vendor_options.3561.1",
    ] {
        let start = "https://[2001:db8::1]:8443/";
        for text in ["port-1", "1/1:7?a=b&c#d", "a%20b%2f"] {
            assert!(is_sent(path, start, text), "{path}: {text:?}");
        }
        for text in [
            "a b", "a\r\n", "\t", "\0", "\x7f", "é", "\"", "<", "\\", "${a}", "%", "%2", "%zz",
            "##",
        ] {
            assert!(!is_sent(path, start, text), "{path}: {text:?}");
        }
    }
}

#[test]
fn what_the_operator_wrote_is_not_mistaken_for_an_invalid_url() {
    assert!(is_sent("boot_file_url", "http://a/${net0/mac}/", "b"));
    assert!(!is_sent("boot_file_url", "http://a/${net0/mac}/", "b c"));
    assert!(is_sent("boot_file_url", "images/", "b"));
    assert!(is_sent("boot_file_parameters", "http://a/ port=", "b"));
    assert!(is_sent("vendor_options.3561.2", "port:", "eth 1"));
}
