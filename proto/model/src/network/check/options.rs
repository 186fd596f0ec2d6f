//! Validates option codes, multiplicity and formats.

use super::checker::Checker;
use crate::expression::ValueExpression;
use crate::network::error::Item;
use crate::options::Instance;
use crate::options::{OptionValue, Options, check_path};
use leasehold_proto::v1;

/// Five times the number of named options. More would never fit in a response.
pub(super) const OPTIONS_PER_SCOPE_MAX: usize = 256;

/// Maximum terms in the expression of a computed option.
const TERMS_MAX: usize = 1000;

/// Validates the options of one scope.
pub(super) fn options(c: &mut Checker, item: Item, raw: Option<&v1::DhcpOptions>) -> Options {
    let mut valid = Options::NONE;
    let Some(raw) = raw else { return valid };

    if !raw.dns_servers.is_empty() || !raw.domain_search.is_empty() {
        c.fail(
            item,
            "options",
            "`dns_servers` and `domain_search` are not supported as fields: list them in `options`",
        );
    }
    if raw.options.len() + raw.unset.len() + raw.computed.len() > OPTIONS_PER_SCOPE_MAX {
        c.fail(
            item,
            "options",
            format!("too many options in one scope (the limit is {OPTIONS_PER_SCOPE_MAX})"),
        );
        return valid;
    }

    for (i, option) in raw.options.iter().enumerate() {
        match (
            c.dictionary.check(option.code, &option.data),
            OptionValue::from_wire(option),
        ) {
            (Ok(()), Some(value)) => {
                check_in_scope(c, item, i, &valid.values, &value);
                valid.values.push(value);
            }
            (Err(error), _) => c.fail_option(item, i, error.to_string()),
            (Ok(()), None) => {}
        }
    }

    for path in &raw.unset {
        match check_path(path) {
            Ok(()) => valid.unset.push(*path),
            Err(error) => c.fail(item, "options", format!("unset: {error}")),
        }
    }

    for option in &raw.computed {
        let name = c.dictionary.path_text(&option.path.unwrap_or_default());
        match check_computed(c, &valid, option) {
            Ok(()) => valid.computed.push(option.clone()),
            Err(message) => c.fail(item, "options", format!("{name}: {message}")),
        }
    }
    valid
}

fn check_computed(c: &Checker, scope: &Options, option: &v1::ComputedOption) -> Result<(), String> {
    let path = option.path.unwrap_or_default();
    check_path(&path).map_err(|error| error.to_string())?;

    let classes = Vec::from_iter(c.classes.iter().map(String::as_str));
    let (_, uses) =
        ValueExpression::parse(&option.expression, &classes).map_err(|error| error.to_string())?;
    if uses.size > TERMS_MAX {
        return Err(format!("the expression has more than {TERMS_MAX} terms"));
    }

    let is_set = scope
        .values
        .iter()
        .any(|value| path.covers(value.key(), None))
        || scope.computed.iter().any(|other| other.path == option.path);
    if is_set {
        return Err("is set twice; remove one of the values".to_owned());
    }
    Ok(())
}

/// Checks that a value is compatible with earlier ones in its scope.
fn check_in_scope(
    c: &mut Checker,
    item: Item,
    i: usize,
    before: &[OptionValue],
    value: &OptionValue,
) {
    let name = c.dictionary.name_of(&Instance {
        code: value.code,
        data: value.data.clone(),
    });

    let before = before.iter().find(|before| before.key() == value.key());
    if before.is_some() && !c.dictionary.is_repeatable(value.code) {
        c.fail_option(item, i, format!("`{name}` may appear only once"));
    } else if before.is_some_and(|before| before.forced != value.forced) {
        c.fail_option(
            item,
            i,
            format!("only some instances of `{name}` are forced; force all or none"),
        );
    }
}
