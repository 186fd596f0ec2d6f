//! Output formats: table, JSON and YAML.

use clap::ValueEnum;
use serde::Serialize;

use crate::exit::Failure;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable text.
    Table,
    /// JSON with stable field names.
    Json,
    /// YAML with the same fields as JSON.
    Yaml,
}

impl Output {
    /// Renders a command's entire output.
    pub fn render<V: Serialize>(
        self,
        view: &V,
        table: impl FnOnce(&V) -> String,
    ) -> Result<String, Failure> {
        match self {
            Self::Table => Ok(table(view)),
            Self::Json => json(view),
            Self::Yaml => yaml(view),
        }
    }

    /// Renders one item of a stream: a JSON line or a YAML document.
    pub fn render_item<V: Serialize>(
        self,
        view: &V,
        table: impl FnOnce(&V) -> String,
    ) -> Result<String, Failure> {
        match self {
            Self::Table => Ok(table(view)),
            Self::Json => {
                serde_json::to_string(view).map_err(|error| serialize_error("JSON", &error))
            }
            Self::Yaml => Ok(format!("---\n{}", yaml(view)?)),
        }
    }
}

pub fn json(view: &impl Serialize) -> Result<String, Failure> {
    serde_json::to_string_pretty(view).map_err(|error| serialize_error("JSON", &error))
}

/// The library quotes every string that YAML 1.1 would parse as another type.
fn yaml(view: &impl Serialize) -> Result<String, Failure> {
    // Avoid block scalars, so that each value is one greppable line and the trailing newline can be trimmed safely.
    let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
    let text = serde_saphyr::to_string_with_options(view, options)
        .map_err(|error| serialize_error("YAML", &error))?;
    Ok(text.trim_end_matches('\n').to_owned())
}

fn serialize_error(form: &str, error: &dyn std::error::Error) -> Failure {
    Failure::other(format!("cannot write {form}: {error}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn text_that_yaml_1_1_would_read_as_something_else_is_quoted() {
        for text in [
            "no",
            "On",
            "y",
            "1:20",
            "0001",
            "00030001",
            "1e3",
            "0x1f",
            "2026-03-01",
            "~",
            "",
            "a: b",
        ] {
            let written = yaml(&json!({ text: text })).unwrap().replace('\'', "\"");
            assert_eq!(written, format!("\"{text}\": \"{text}\""));
        }
        assert_eq!(
            yaml(&json!(["fe-a", 7, null, true])).unwrap(),
            "- fe-a\n- 7\n- null\n- true"
        );
        assert_eq!(yaml(&json!([])).unwrap(), "[]");
        assert_eq!(yaml(&json!(["a\n\u{1b}[2J"])).unwrap(), r#"- "a\n\e[2J""#);
    }

    #[test]
    fn stream_items_are_delimited() {
        let written = |output: Output| {
            output
                .render_item(&json!({ "a": [1] }), |_| "table".into())
                .unwrap()
        };
        assert_eq!(written(Output::Json), r#"{"a":[1]}"#);
        assert_eq!(written(Output::Yaml), "---\na:\n- 1");
    }
}
