//! Paragraphs and tables, and their Markdown.

use std::fmt::{self, Display};

/// A benchmark's generated part of the page. It displays as Markdown.
#[derive(Debug)]
pub struct Section {
    blocks: Vec<String>,
}

/// A table whose rows consist of labels followed by figures. It displays as Markdown, with the
/// figures aligned to the right.
#[derive(Debug)]
pub struct Table {
    header: Vec<String>,
    label_columns: usize,
    rows: Vec<Vec<String>>,
}

impl Section {
    /// Starts a section with the sentence that names the date, the versions and the host.
    pub fn new(environment: String) -> Section {
        Section { blocks: vec![environment] }
    }

    /// Appends a paragraph or a [`Table`].
    pub fn push(&mut self, block: impl Display) {
        self.blocks.push(block.to_string().trim_end().to_owned());
    }
}

impl Display for Section {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "{}", self.blocks.join("\n\n"))
    }
}

impl Table {
    /// Creates an empty table with the given column titles.
    pub fn new(labels: &[&str], figures: &[&str]) -> Table {
        let header = labels.iter().chain(figures).map(|&title| title.to_owned()).collect();
        Table { header, label_columns: labels.len(), rows: Vec::new() }
    }

    /// Appends a row.
    ///
    /// # Panics
    /// Panics if the row does not have one cell for each column.
    pub fn row(&mut self, labels: &[&str], figures: impl IntoIterator<Item = String>) {
        let cells: Vec<_> = labels.iter().map(|&label| label.to_owned()).chain(figures).collect();
        assert_eq!(cells.len(), self.header.len(), "{cells:?} does not fit {:?}", self.header);
        self.rows.push(cells);
    }
}

impl Display for Table {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let labels = "---|".repeat(self.label_columns);
        let figures = "---:|".repeat(self.header.len() - self.label_columns);
        writeln!(formatter, "| {} |\n|{labels}{figures}", self.header.join(" | "))?;
        self.rows.iter().try_for_each(|cells| writeln!(formatter, "| {} |", cells.join(" | ")))
    }
}

/// Returns the text of a cell whose figure may not have been measured.
pub fn or_dash(figure: Option<impl Display>) -> String {
    figure.map_or_else(|| "-".to_owned(), |figure| figure.to_string())
}

/// Formats a latency with two to four digits.
pub fn latency(us: u64) -> String {
    match us {
        0..1_000 => format!("{us} µs"),
        1_000..100_000 => format!("{:.1} ms", us as f64 / 1e3),
        _ => format!("{:.0} ms", us as f64 / 1e3),
    }
}
