//! Generates the table of values in the chart's README, taking descriptions from the schema and
//! defaults from `values.yaml`.

use std::fs::read_to_string;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

/// The table's header. The table extends from this header to the end of the README.
const HEADER: &str = "| Value | Default | Meaning |\n|---|---|---|\n";

/// Returns the README of the chart in the directory `chart`, with an up-to-date table.
pub(super) fn readme(chart: &Path) -> Result<String> {
    let read = |name| read_to_string(chart.join(name)).with_context(|| format!("read {name}"));
    let schema = serde_json::from_str(&read("values.schema.json")?)?;
    let defaults = serde_yaml::from_str(&read("values.yaml")?)?;
    let readme = read("README.md")?;
    let (text, _) =
        readme.split_once(HEADER).context("the chart's README has no table of values")?;
    Ok(format!("{text}{HEADER}{}", rows(&[], &schema, &defaults)?))
}

fn rows(path: &[&str], schema: &Value, default: &Value) -> Result<String> {
    if let Some(fields) = schema["properties"].as_object() {
        let field =
            |(name, schema): (&String, _)| rows(&[path, &[name]].concat(), schema, &default[name]);
        return fields.iter().map(field).collect();
    }
    let name = path.join(".");
    let meaning = schema["description"].as_str();
    let meaning = meaning.with_context(|| format!("describe {name} in values.schema.json"))?;
    let default = if default.is_null() { String::new() } else { format!("`{default}`") };
    Ok(format!("| `{name}` | {default} | {meaning} |\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_is_described_and_has_its_default() {
        let readme = readme(Path::new("../charts/flin")).unwrap();
        assert!(readme.contains("| `log.format` | `\"text\"` | `text` or `json`. |\n"), "{readme}");
    }
}
