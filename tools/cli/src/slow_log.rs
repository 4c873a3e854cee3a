//! The `flin slowlog` command.

use clap::Args;
use flin_proto::admin::{GetSlowLogRequest, SlowLogEntry};
use jiff::Timestamp;
use serde::Serialize;

use crate::connection::Connection;
use crate::data::Data;
use crate::failure::Result;
use crate::output::{Format, Printable, columns, print, warn_of_gaps};
use crate::units::microseconds;

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The maximum number of requests to show
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 20,
        value_parser = clap::value_parser!(u32).range(1..=1_000),
    )]
    count: u32,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    time: String,
    duration_us: u64,
    user: Data,
    client_name: Data,
    address: String,
    node: String,
    request: Vec<Data>,
}

pub(crate) async fn run(connection: &Connection, output: Format, options: Options) -> Result<()> {
    let request = GetSlowLogRequest { count: options.count };
    let log = connection.answer(connection.catalog().get_slow_log(request).await)?;

    warn_of_gaps(&log.gaps);
    print(&log.entries.into_iter().map(Entry::from).collect::<Vec<_>>(), output)
}

impl From<SlowLogEntry> for Entry {
    fn from(entry: SlowLogEntry) -> Self {
        let time = Timestamp::from_millisecond(entry.time_ms.cast_signed()).unwrap_or_default();
        Entry {
            time: time.to_string(),
            duration_us: entry.duration_us,
            user: Data(entry.user.into()),
            client_name: Data(entry.client_name.into()),
            address: entry.address,
            node: entry.node,
            request: entry.words.iter().map(|word| Data::from_catalog(word)).collect(),
        }
    }
}

impl Printable for Vec<Entry> {
    fn table(&self) -> String {
        if self.is_empty() {
            return "no slow requests\n".to_owned();
        }

        let rows = self.iter().map(|entry| {
            vec![
                entry.time.clone(),
                microseconds(entry.duration_us),
                entry.user.to_string(),
                format!("{} {}", entry.address, entry.client_name),
                entry.node.clone(),
                entry.request.iter().map(Data::to_string).collect::<Vec<_>>().join(" "),
            ]
        });
        columns(&["TIME", "TOOK", "USER", "CLIENT", "NODE", "REQUEST"], &["TOOK"], rows)
    }
}
