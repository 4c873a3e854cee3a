//! `flin top --by`, which shows the busiest users, commands or keys.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use clap::ValueEnum;
use flin_proto::admin::{GetActivityRequest, Grouping};
use serde::Serialize;

use super::Options;
use crate::connection::Connection;
use crate::data::Data;
use crate::failure::Result;
use crate::output::{Format, Printable, columns, print_item, write};

const ROWS: u32 = 20;
const CLEAR_SCREEN: &[u8] = b"\x1b[H\x1b[2J";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum By {
    User,
    Command,
    Key,
}

#[derive(Serialize)]
struct Activity {
    by: By,
    rows: Vec<Row>,
    gaps: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    name: Data,
    #[serde(skip_serializing_if = "Option::is_none")]
    database: Option<u32>,
    requests_per_second: f64,
    busy_us_per_second: f64,
}

/// Prints the activity once per interval. Only the first request has to succeed.
pub(super) async fn show(
    connection: &Connection,
    format: Format,
    options: &Options,
    by: By,
) -> Result<()> {
    let redraws = io::stdout().is_terminal() && format == Format::Table && options.count.is_none();
    for round in 0..options.count.unwrap_or(u64::MAX) {
        if round > 0 {
            tokio::time::sleep(Duration::from_millis(options.every_ms)).await;
        }

        match read(connection, by).await {
            Ok(activity) => {
                if redraws {
                    write(CLEAR_SCREEN)?;
                }
                print_item(&activity, format)?;
            }
            Err(failure) if round > 0 && failure.is_transient() => failure.report(),
            Err(failure) => return Err(connection.explain(failure).await),
        }
    }
    Ok(())
}

async fn read(connection: &Connection, by: By) -> Result<Activity> {
    let grouping = match by {
        By::User => Grouping::User,
        By::Command => Grouping::Command,
        By::Key => Grouping::Key,
    };
    let request = GetActivityRequest { by: grouping.into(), count: ROWS };
    let activity = connection.answer(connection.catalog().get_activity(request).await)?;

    let rows = activity.rows.into_iter().map(|row| Row {
        name: Data::from_catalog(&row.name),
        database: (by == By::Key).then_some(row.database),
        requests_per_second: row.requests_per_second,
        busy_us_per_second: row.busy_us_per_second,
    });
    Ok(Activity { by, rows: rows.collect(), gaps: activity.gaps })
}

impl Printable for Activity {
    fn table(&self) -> String {
        let title = match self.by {
            By::User => "USER",
            By::Command => "COMMAND",
            By::Key => "KEY",
        };
        let rows = self.rows.iter().map(|row| {
            let name = match row.database {
                Some(database @ 1..) => format!("{} (db {database})", row.name),
                _ => row.name.to_string(),
            };
            vec![
                format!("{:.2}%", row.busy_us_per_second / 10_000.0),
                format!("{:.1}", row.requests_per_second),
                format!("{:.0}", row.busy_us_per_second / row.requests_per_second),
                name,
            ]
        });

        let numbers = ["BUSY", "CMD/S", "µS/CMD"];
        let mut text = columns(&[&numbers[..], &[title]].concat(), &numbers, rows);
        for gap in &self.gaps {
            text += &format!("{gap}\n");
        }
        text
    }
}
