//! Checks that each package defines the constants in the table of the worker's specification.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use super::packages::Language;
use crate::workspace::files_below;

const PAGE: &str = "docs/internals/worker.md";

/// A row of the table.
struct Constant {
    name: String,
    value: Value,
    /// The names of the languages that do not need the constant, in lower case.
    exceptions: String,
}

#[derive(Clone, Copy)]
enum Value {
    Count(u32),
    Seconds(u32),
    Milliseconds(u32),
}

/// Fails unless the package for `language` defines each constant with the specified value. `root`
/// is the root of the checkout.
pub(super) fn check(root: &Path, language: Language) -> Result<()> {
    let page = std::fs::read_to_string(root.join(PAGE)).with_context(|| format!("read {PAGE}"))?;
    let source = read_source(root, language)?;
    let lines: Vec<String> = source.lines().map(normalize).collect();

    for constant in parse_table(&page)? {
        if constant.exceptions.contains(language.name()) {
            continue;
        }
        let definition = normalize(&constant.definition(language));
        ensure!(
            lines.contains(&definition),
            "the {language:?} package does not define {} with the value in {PAGE}",
            constant.name
        );
    }
    Ok(())
}

/// Returns the code in which a package defines the constants.
fn read_source(root: &Path, language: Language) -> Result<String> {
    let files = match language {
        Language::Go => vec![root.join("clients/go/constants.go")],
        Language::Python => vec![root.join("clients/python/src/flin/_constants.py")],
        Language::Rust => files_below(&root.join("crates/client/src/worker"))?,
        Language::TypeScript => vec![root.join("clients/typescript/src/constants.ts")],
    };

    let mut source = String::new();
    for file in files {
        let text = std::fs::read_to_string(&file);
        source.push_str(&text.with_context(|| format!("read {}", file.display()))?);
    }
    Ok(source)
}

fn parse_table(page: &str) -> Result<Vec<Constant>> {
    let (_, rest) = page.split_once("\n## Constants\n").context("find the table of constants")?;
    let section = rest.lines().take_while(|line| !line.starts_with('#'));

    let mut constants = Vec::new();
    for row in section.filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let [_, name, value, exceptions, ..] = cells[..] else {
            bail!("the row has too few cells: {row}");
        };
        let value = match value.split_once(' ') {
            None => Value::Count(value.parse()?),
            Some((number, "s")) => Value::Seconds(number.parse()?),
            Some((number, "ms")) => Value::Milliseconds(number.parse()?),
            Some(_) => bail!("the value has an unknown unit: {row}"),
        };
        constants.push(Constant {
            name: name.trim_matches('`').to_owned(),
            value,
            exceptions: exceptions.to_lowercase(),
        });
    }

    ensure!(!constants.is_empty(), "{PAGE} lists no constants");
    Ok(constants)
}

impl Constant {
    /// Returns the line that defines the constant, apart from what [`normalize`] removes.
    fn definition(&self, language: Language) -> String {
        let value = match (language, self.value) {
            (_, Value::Count(count)) => count.to_string(),
            (Language::Go, Value::Seconds(seconds)) => format!("{seconds} * time.Second"),
            (Language::Go, Value::Milliseconds(ms)) => format!("{ms} * time.Millisecond"),
            (Language::Python, Value::Seconds(seconds)) => format!("{seconds}.0"),
            (Language::Python, Value::Milliseconds(ms)) => (f64::from(ms) / 1000.0).to_string(),
            (Language::Rust, Value::Seconds(seconds)) => format!("Duration::from_secs({seconds})"),
            (Language::Rust, Value::Milliseconds(ms)) => format!("Duration::from_millis({ms})"),
            (Language::TypeScript, Value::Seconds(seconds)) => (seconds * 1000).to_string(),
            (Language::TypeScript, Value::Milliseconds(ms)) => ms.to_string(),
        };
        format!("{} = {value}", self.name)
    }
}

/// Removes the keywords, the type, the unit in the name and the differences of style from a
/// definition.
fn normalize(line: &str) -> String {
    const REMOVED: [&str; 10] =
        ["export ", "const ", ": Duration", ": usize", ": u32", "_SECONDS", "_MS", "_", ";", " "];

    let mut line = line.trim().to_owned();
    for text in REMOVED {
        line = line.replace(text, "");
    }
    line.to_lowercase()
}
