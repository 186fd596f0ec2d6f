//! Units and encodings given in column titles, such as `Lease time (hours)`.

use std::borrow::Cow;

/// Lifetime units and their spellings.
const UNITS: [(&str, &str); 4] = [
    ("s", "s sec secs second seconds"),
    ("m", "m min mins minute minutes"),
    ("h", "h hr hrs hour hours"),
    ("d", "d day days"),
];

const UNSUPPORTED_ENCODINGS: [&str; 5] = ["base64", "base32", "binary", "octal", "encoded"];

/// Applies the unit or encoding from the column title to a cell. Fails if its meaning is ambiguous.
pub(super) fn with_unit<'c>(key: &str, title: &str, cell: &'c str) -> Result<Cow<'c, str>, String> {
    let Some((_, annotation)) = title.split_once(['(', '[']) else {
        return Ok(cell.into());
    };
    let annotation = annotation.to_lowercase();
    let annotation = annotation
        .trim_end()
        .trim_end_matches([')', ']', '.'])
        .trim();
    let annotation = annotation.strip_prefix("in ").unwrap_or(annotation);

    let read = match key.rsplit_once('_') {
        Some((which, "lifetime")) => lifetime(which, annotation, cell),
        Some((which, "id")) => identifier(which, annotation, cell),
        _ => Ok(cell.into()),
    };
    read.map_err(|why| format!("column `{}`: {why}", title.trim()))
}

/// `which`: `preferred` or `valid`.
fn lifetime<'c>(which: &str, annotation: &str, cell: &'c str) -> Result<Cow<'c, str>, String> {
    let opposite = if which == "valid" {
        "preferred"
    } else {
        "valid"
    };
    if annotation.contains(opposite) {
        return Err(
            "ambiguous name; rename it to `preferred_lifetime` or `valid_lifetime`".to_owned(),
        );
    }

    let number = cell.strip_suffix(".0").unwrap_or(cell);
    if annotation == which || !number.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(cell.into());
    }

    match UNITS
        .iter()
        .find(|(_, names)| names.split(' ').any(|name| name == annotation))
    {
        Some((unit, _)) => Ok(format!("{number}{unit}").into()),
        None => Err(format!(
            "unknown unit for {cell}; add one to the cell (`12h`) or to the column name (`(hours)`)"
        )),
    }
}

/// `which`: `interface`, `remote` or `subscriber`. A remote-id begins with an enterprise number.
fn identifier<'c>(which: &str, annotation: &str, cell: &'c str) -> Result<Cow<'c, str>, String> {
    let (enterprise, item) = match cell.find(':') {
        Some(at) if which == "remote" => cell.split_at(at + 1),
        _ => ("", cell),
    };

    let has_hex_prefix = item.to_ascii_lowercase().starts_with("0x");
    let is_text = annotation == "string"
        || ["text", "ascii"]
            .iter()
            .any(|word| annotation.contains(word));
    let is_hexadecimal = annotation.contains("hex") && !has_hex_prefix;

    // In `00:00:00:09:0a`, the enterprise number is part of the hex bytes.
    let is_mixed = is_hexadecimal && (is_text || (which == "remote" && item.contains(':')));
    let is_unsupported = UNSUPPORTED_ENCODINGS
        .iter()
        .any(|word| annotation.contains(word));
    if is_mixed || (is_text && has_hex_prefix) || is_unsupported {
        let form = if which == "remote" {
            "`9:port-1` or `9:0x0a0b`"
        } else {
            "`port-1` or `0x0a0b`"
        };
        return Err(format!(
            "cannot determine the encoding of `{cell}`; remove the bracketed text from the column name \
             and use the form {form}"
        ));
    }

    if !is_hexadecimal {
        return Ok(cell.into());
    }
    let digits = item.replace([':', '-', '.', ' '], "");
    Ok(format!("{enterprise}0x{digits}").into())
}
