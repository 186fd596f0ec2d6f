//! Remarks in the titles of columns that say how their cells are to be read, as in `Lease time (hours)`.

use std::borrow::Cow;

/// The units of lifetimes, each with the words for it.
const UNITS: [(&str, &str); 4] = [
    ("s", "s sec secs second seconds"),
    ("m", "m min mins minute minutes"),
    ("h", "h hr hrs hour hours"),
    ("d", "d day days"),
];

/// Words for encodings of an identifier that are not supported.
const OTHER_FORMS: [&str; 5] = ["base64", "base32", "binary", "octal", "encoded"];

/// A cell as it would be written under a title without a remark.
///
/// Errors: the remark may change what the cell means, and it is not clear how.
pub(super) fn with_unit<'c>(key: &str, title: &str, cell: &'c str) -> Result<Cow<'c, str>, String> {
    let Some((_, remark)) = title.split_once(['(', '[']) else { return Ok(cell.into()) };
    let remark = remark.to_lowercase();
    let remark = remark.trim_end().trim_end_matches([')', ']', '.']).trim();
    let remark = remark.strip_prefix("in ").unwrap_or(remark);
    let read = match key.rsplit_once('_') {
        Some((which, "lifetime")) => lifetime(which, remark, cell),
        Some((which, "id")) => identifier(which, remark, cell),
        _ => Ok(cell.into()),
    };
    read.map_err(|why| format!("column `{}`: {why}", title.trim()))
}

/// `which`: `preferred` or `valid`.
fn lifetime<'c>(which: &str, remark: &str, cell: &'c str) -> Result<Cow<'c, str>, String> {
    if remark.contains(if which == "valid" { "preferred" } else { "valid" }) {
        return Err("ambiguous name; rename it to `preferred_lifetime` or `valid_lifetime`".to_owned());
    }
    let number = cell.strip_suffix(".0").unwrap_or(cell);
    if remark == which || !number.bytes().all(|octet| octet.is_ascii_digit()) {
        return Ok(cell.into());
    }
    match UNITS.iter().find(|(_, names)| names.split(' ').any(|name| name == remark)) {
        Some((unit, _)) => Ok(format!("{number}{unit}").into()),
        None => Err(format!(
            "unknown unit for {cell}; add one to the cell (`12h`) or to the column name (`(hours)`)"
        )),
    }
}

/// `which`: `interface`, `remote` or `subscriber`. A remote-id begins with an enterprise number.
fn identifier<'c>(which: &str, remark: &str, cell: &'c str) -> Result<Cow<'c, str>, String> {
    let (enterprise, item) =
        cell.split_at(cell.find(':').filter(|_| which == "remote").map_or(0, |at| at + 1));
    let is_marked = item.to_ascii_lowercase().starts_with("0x");
    let is_text = remark == "string" || ["text", "ascii"].iter().any(|word| remark.contains(word));
    let is_hexadecimal = remark.contains("hex") && !is_marked;
    // In `00:00:00:09:0a` the enterprise number is part of the octets.
    let is_mixed = is_hexadecimal && (is_text || which == "remote" && item.contains(':'));
    if is_mixed || is_text && is_marked || OTHER_FORMS.iter().any(|word| remark.contains(word)) {
        let form = if which == "remote" { "`9:port-1` or `9:0x0a0b`" } else { "`port-1` or `0x0a0b`" };
        return Err(format!(
            "cannot determine the encoding of `{cell}`; remove the bracketed text from the column name \
             and use the form {form}"
        ));
    }
    let octets = || item.replace([':', '-', '.', ' '], "");
    Ok(if is_hexadecimal { format!("{enterprise}0x{}", octets()).into() } else { cell.into() })
}
