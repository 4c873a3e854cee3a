//! Parses `rows.txt`, whose header describes the format.

use anyhow::{Context, Result};

use super::template::Template;

/// The rows that share a set of keys.
#[derive(Debug)]
pub(super) struct Family {
    pub(super) name: &'static str,
    /// The commands that create the keys.
    pub(super) fill: Vec<Template>,
    pub(super) rows: Vec<Row>,
}

/// A sequence of commands that is measured as a unit.
#[derive(Debug)]
pub(super) struct Row {
    /// The row's line in the file.
    pub(super) text: &'static str,
    /// The commands that run before each repetition, and are not measured.
    pub(super) preparation: Vec<Template>,
    pub(super) measured: Vec<Template>,
}

impl Row {
    fn parse(text: &'static str) -> Row {
        let sequence = |text: &'static str| text.split(" ; ").map(Template::parse).collect();
        match text.split_once(" => ") {
            Some((preparation, measured)) => {
                Row { text, preparation: sequence(preparation), measured: sequence(measured) }
            }
            None => Row { text, preparation: Vec::new(), measured: sequence(text) },
        }
    }

    /// Returns whether the row uses the keys that come in several sizes.
    pub(super) fn is_sized(&self) -> bool {
        self.measured.iter().any(|command| command.mentions('k'))
    }
}

/// Returns the families with the rows that contain `word`, in any case. A family's name selects all
/// of its rows.
///
/// # Errors
/// Fails if the file does not start with a section.
pub(super) fn select(word: &str) -> Result<Vec<Family>> {
    let mut families = Vec::new();
    for line in include_str!("rows.txt").lines() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            families.push(Family { name, fill: Vec::new(), rows: Vec::new() });
            continue;
        }

        let family = families.last_mut().with_context(|| format!("`{line}` has no section"))?;
        if let Some(command) = line.strip_prefix("fill ") {
            family.fill.push(Template::parse(command));
        } else if family.name.eq_ignore_ascii_case(word)
            || line.to_lowercase().contains(&word.to_lowercase())
        {
            family.rows.push(Row::parse(line));
        }
    }

    families.retain(|family| !family.rows.is_empty());
    Ok(families)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn word_selects_rows_or_a_whole_family() {
        let texts = |word| -> Vec<_> {
            let rows = select(word).unwrap().into_iter().flat_map(|family| family.rows);
            rows.map(|row| row.text).collect()
        };
        assert_eq!(texts("hstrlen"), ["HSTRLEN h$k m$e"]);
        assert!(texts("hashes").contains(&"HLEN h$k"));
        assert!(texts("no such word").is_empty());
    }
}
