//! Output formatting as tables, JSON and YAML.

use std::io::{self, Write as _};

use clap::ValueEnum;
use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, Table};
use serde::Serialize;

use crate::data::Data;
use crate::failure::Result;
use crate::units::pluralize;

/// The output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Human-readable
    #[default]
    Table,
    /// Machine-readable
    Json,
    /// Both human-readable and machine-readable
    Yaml,
}

/// A command result. It is serialized for JSON and YAML output, and [`Printable::table`] renders it
/// for table output.
pub(crate) trait Printable: Serialize {
    /// Renders the result as newline-terminated lines.
    fn table(&self) -> String;
}

/// Writes `answer` to standard output.
///
/// # Errors
/// Returns [`Failure::Output`](crate::failure::Failure::Output) if the write fails.
pub(crate) fn print(answer: &impl Printable, format: Format) -> Result<()> {
    write(render(answer, format)?.as_bytes())
}

/// Writes one item of a result that is streamed as it arrives. Each item is one line in JSON, and
/// one document in YAML.
///
/// # Errors
/// Returns [`Failure::Output`](crate::failure::Failure::Output) if the write fails.
pub(crate) fn print_item(item: &impl Printable, format: Format) -> Result<()> {
    let text = match format {
        Format::Table => item.table(),
        Format::Json => serde_json::to_string(item).map_err(io::Error::from)? + "\n",
        Format::Yaml => "---\n".to_owned() + &render(item, format)?,
    };
    write(text.as_bytes())
}

/// Writes raw bytes to standard output.
///
/// # Errors
/// Returns [`Failure::Output`](crate::failure::Failure::Output) if the write fails.
pub(crate) fn write(bytes: &[u8]) -> Result<()> {
    let mut out = io::stdout().lock();
    Ok(out.write_all(bytes).and_then(|()| out.flush())?)
}

fn render(answer: &impl Printable, format: Format) -> Result<String> {
    Ok(match format {
        Format::Table => answer.table(),
        Format::Json => serde_json::to_string_pretty(answer).map_err(io::Error::from)? + "\n",
        Format::Yaml => serde_yaml::to_string(answer).map_err(io::Error::other)?,
    })
}

/// The number of items that a command affected.
#[derive(Debug, Serialize)]
pub(crate) struct Count {
    pub(crate) count: u64,
    #[serde(skip)]
    pub(crate) thing: &'static str,
    #[serde(skip)]
    pub(crate) done: &'static str,
}

impl Printable for Count {
    fn table(&self) -> String {
        format!("{} {}\n", pluralize(self.count, self.thing), self.done)
    }
}

/// Prints one name per line.
impl Printable for Vec<Data> {
    fn table(&self) -> String {
        self.iter().map(|name| name.to_string() + "\n").collect()
    }
}

/// Renders rows as a table with `names` as its header. The columns listed in `numbers` are
/// right-aligned.
pub(crate) fn columns(
    names: &[&str],
    numbers: &[&str],
    rows: impl IntoIterator<Item = Vec<String>>,
) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(names).add_rows(rows);
    for (column, name) in table.column_iter_mut().zip(names) {
        column.set_padding((0, 2));
        if numbers.contains(name) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table.trim_fmt() + "\n"
}

/// Renders name/value pairs, one per line, with the values aligned.
pub(crate) fn key_value_table(facts: &[(&str, String)]) -> String {
    let width = facts.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    facts.iter().map(|(name, fact)| format!("{name:width$}  {fact}\n")).collect()
}

/// Warns on standard error that a result is incomplete for each of these reasons.
pub(crate) fn warn_of_gaps(gaps: &[String]) {
    for gap in gaps {
        eprintln!("flin: the result is incomplete. {gap}");
    }
}

/// The placeholder for a missing value.
pub(crate) const NONE: &str = "-";

/// Converts an empty string, which nodes use for a missing value, to `None`.
pub(crate) fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

/// Returns the text for display, or [`NONE`] if it is missing.
pub(crate) fn or_none(text: Option<&String>) -> String {
    text.map_or(NONE, String::as_str).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    struct Pair {
        first_key: u64,
    }

    impl Printable for Pair {
        fn table(&self) -> String {
            columns(
                &["KEY", "N"],
                &["N"],
                [vec!["a".into(), "7".into()], vec!["bcd".into(), "10".into()]],
            )
        }
    }

    #[test]
    fn result_renders_as_table_json_and_yaml() {
        let answer = Pair { first_key: 7 };
        let of = |format| render(&answer, format).unwrap();
        assert_eq!(of(Format::Table), "KEY   N\na     7\nbcd  10\n");
        assert_eq!(of(Format::Json), "{\n  \"firstKey\": 7\n}\n");
        assert_eq!(of(Format::Yaml), "firstKey: 7\n");
    }

    #[test]
    fn facts_are_aligned() {
        let text = key_value_table(&[("Id", "7".into()), ("Leader", "2".into())]);
        assert_eq!(text, "Id      7\nLeader  2\n");
    }
}
