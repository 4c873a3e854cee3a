//! The options that select the keys of one application.

use clap::Args;
use flin_data::database::Database;
use flin_migrate::Selection;

use crate::data::Data;
use crate::failure::Result;

#[derive(Debug, Args)]
pub(crate) struct SelectionOptions {
    /// Copy only database FROM, into the database with the same number or into TO. Can be repeated
    #[arg(long = "db", value_name = "FROM[:TO]", value_parser = parse_databases)]
    databases: Vec<(u64, u64)>,
    /// Copy only the keys that match this glob pattern, such as 'cart:*'. Can be repeated
    #[arg(long = "match", value_name = "PATTERN")]
    patterns: Vec<Data>,
}

impl SelectionOptions {
    pub(crate) fn selection(&self) -> Result<Selection> {
        let patterns = self.patterns.iter().map(|pattern| pattern.0.clone()).collect();
        Ok(Selection::new(&self.databases, patterns)?)
    }
}

fn parse_databases(text: &str) -> Result<(u64, u64), &'static str> {
    let (from, to) = text.split_once(':').unwrap_or((text, text));
    match (from.parse(), to.parse()) {
        (Ok(from), Ok(to)) => Ok((from, to)),
        _ => Err("give a database such as 3, or its numbers in the source and the target: 3:0"),
    }
}

pub(crate) fn parse_database(text: &str) -> Result<Database, &'static str> {
    text.parse().ok().and_then(Database::new).ok_or("give a database from 0 to 15")
}
