//! The `flin du` command, which shows keys and bytes by database and prefix.

use clap::Args;
use flin_data::database::Database;
use flin_proto::admin::{GetUsageRequest, Usage};
use serde::Serialize;
use tonic::Code;

use crate::connection::Connection;
use crate::data::Data;
use crate::failure::{Failure, Result};
use crate::output::{Format, Printable, columns, print, warn_of_gaps};
use crate::progress::ProgressLine;
use crate::selection::parse_database;
use crate::units::{bytes, pluralize};

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Count only the keys that start with this prefix, such as cart:
    #[arg(default_value = "", hide_default_value = true)]
    prefix: Data,
    /// Count only this database
    #[arg(long = "db", value_name = "NUMBER", value_parser = parse_database)]
    database: Option<Database>,
    /// The character that ends a prefix. Give an empty string to list the largest keys
    #[arg(long, value_name = "CHARACTER", default_value = ":")]
    delimiter: Data,
    /// The maximum number of rows for each database
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 20,
        value_parser = clap::value_parser!(u32).range(..=1_000),
    )]
    count: u32,
}

/// The usage of one database.
#[derive(Serialize)]
struct DatabaseUsage {
    database: u8,
    keys: u64,
    bytes: u64,
    largest: Vec<Row>,
    gaps: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    name: Data,
    is_prefix: bool,
    keys: u64,
    bytes: u64,
}

pub(crate) async fn run(connection: &Connection, output: Format, options: Options) -> Result<()> {
    let mut databases = Vec::new();
    for database in Database::selected(options.database) {
        let Usage { keys, bytes, rows, gaps, .. } = measure(connection, &options, database).await?;
        warn_of_gaps(&gaps);
        if keys == 0 && gaps.is_empty() {
            continue;
        }

        let largest = rows.into_iter().map(|row| Row {
            name: Data::from_catalog(&row.name),
            is_prefix: row.is_folder,
            keys: row.keys,
            bytes: row.bytes,
        });
        let largest = largest.collect();
        databases.push(DatabaseUsage { database: database.number(), keys, bytes, largest, gaps });
    }

    if databases.is_empty() && options.prefix.0.ends_with(b"*") {
        eprintln!("flin: the prefix is not a pattern, so omit the final *");
    }
    print(&databases, output)
}

async fn measure(connection: &Connection, options: &Options, database: Database) -> Result<Usage> {
    let request = GetUsageRequest {
        database: database.number().into(),
        prefix: options.prefix.0.clone(),
        delimiter: options.delimiter.0.clone(),
        count: options.count,
    };
    let response = connection.catalog().get_usage(request).await;

    // A user who may not run SELECT only has database 0.
    let is_denied = response.as_ref().is_err_and(|status| status.code() == Code::PermissionDenied);
    if is_denied && options.database.is_none() && database != Database::DEFAULT {
        return Ok(Usage::default());
    }

    let mut totals = connection.answer(response)?;
    let mut line = ProgressLine::new();
    while let Some(usage) = connection.answer(totals.message().await.map(tonic::Response::new))? {
        if usage.is_complete {
            return Ok(usage);
        }
        if line.is_terminal() {
            line.show(&format!("database {}: {}", database.number(), pluralize(usage.keys, "key")));
        }
    }
    Err(Failure::Invalid("the node has stopped before the end of the scan: try again".into()))
}

impl Printable for Vec<DatabaseUsage> {
    fn table(&self) -> String {
        if self.is_empty() {
            return "no keys\n".to_owned();
        }

        let mut rows = Vec::new();
        for usage in self {
            let mut push = |keys: u64, size, name| {
                rows.push(vec![usage.database.to_string(), keys.to_string(), bytes(size), name]);
            };

            let mut other_keys = usage.keys;
            let mut other_bytes = usage.bytes;
            for row in &usage.largest {
                let wildcard = if row.is_prefix { "*" } else { "" };
                push(row.keys, row.bytes, format!("{}{wildcard}", row.name));
                other_keys -= row.keys;
                other_bytes -= row.bytes;
            }

            if other_keys > 0 && !usage.largest.is_empty() {
                push(other_keys, other_bytes, "(other)".to_owned());
            }
            push(usage.keys, usage.bytes, "(total)".to_owned());
        }
        columns(&["DB", "KEYS", "SIZE", "NAME"], &["KEYS", "SIZE"], rows)
    }
}
