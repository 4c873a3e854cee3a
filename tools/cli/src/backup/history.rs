//! `flin backup history`, which lists the changes of a key or shows one of its earlier values.

use bytes::Bytes;
use flin_backup::{Error, HistoryEntry, KeyChange, Until, WantedKeys};
use flin_migrate::read_value;
use flin_rdb::Element;
use serde::Serialize;

use super::job::BackupJob;
use super::options::History;
use super::report::{Report, rfc_3339};
use crate::data::Data;
use crate::failure::{Failure, Result};
use crate::output::{Printable, key_value_table, or_none, print_item};
use crate::units::pluralize;

/// The size beyond which the elements of a value are only counted.
const SHOWN_BYTES_MAX: usize = 64 << 20;

/// One line of a key's history.
#[derive(Serialize)]
struct Change {
    time: String,
    change: &'static str,
    events: Vec<&'static str>,
}

/// The last line of a key's history.
#[derive(Debug, Serialize)]
pub(super) struct HistoryEnd {
    archived_until: String,
    /// The last moment before the key's last deletion.
    last_existed: Option<String>,
}

/// A key at one point in time.
#[derive(Debug, Serialize)]
pub(super) struct ArchivedValue {
    time: String,
    #[serde(rename = "type")]
    kind: String,
    expires: Option<String>,
    /// The parts of each element, such as a field and its value.
    value: Vec<Vec<Data>>,
    more_elements: u64,
}

impl BackupJob {
    pub(super) fn history(&self, options: &History) -> Result<Report> {
        let key = options.database.key(&options.key.0);
        options.database.check(&key).map_err(|refusal| Failure::Invalid(refusal.to_string()))?;
        match options.time {
            Some(until) => self.show_value(options, &key, until),
            None => self.list_changes(options, &key),
        }
    }

    fn list_changes(&self, options: &History, key: &Bytes) -> Result<Report> {
        let mut has_existed = false;
        let mut present_since_ms = None;
        let mut last_existed = None;
        let mut printed = Ok(());
        let mut print = |entry: HistoryEntry| {
            // Print nothing until it is known that the key is not mistyped.
            has_existed |= entry.change != KeyChange::Absent;

            // No time shows a key that was created and deleted within a millisecond.
            let is_visible = present_since_ms.is_some_and(|since_ms| since_ms < entry.time_ms);
            if entry.change == KeyChange::Deleted && is_visible {
                last_existed = Some(rfc_3339(entry.time_ms - 1));
            }
            present_since_ms = match entry.change {
                KeyChange::Present | KeyChange::Changed => present_since_ms.or(Some(0)),
                KeyChange::Created => Some(entry.time_ms),
                _ => None,
            };

            if has_existed {
                printed = print_item(&Change::from(entry), self.output);
            }
            if printed.is_err() { Err(Error::Cancelled) } else { Ok(()) }
        };

        let backups = self.options.selection(None);
        let since_ms = options.since_ms.unwrap_or(0);
        let scratch = options.scratch.dir();
        let end_ms = self.repository.key_history(&backups, key, since_ms, &scratch, &mut print);
        printed?;

        let archived_until = rfc_3339(end_ms?);
        if !has_existed {
            return Err(Failure::Invalid(format!(
                "the archive has no key {} in database {} up to {archived_until}\ncheck --db and \
                 --since, and give the key's full name instead of a pattern",
                options.key,
                options.database.number()
            )));
        }
        Ok(Report::HistoryEnd(HistoryEnd { archived_until, last_existed }))
    }

    fn show_value(&self, options: &History, key: &Bytes, until: Until) -> Result<Report> {
        let backups = self.options.selection(None);
        let scratch = options.scratch.dir();
        let extract = self.repository.extract(&backups, until, WantedKeys::One(key), &scratch)?;

        let database = options.database.number().into();
        let name = &options.key.0;
        self.read_extract(&extract, |archive| {
            let kind = archive.kind(database, name)?;
            let expires = archive.expiry_ms(database, name)?.map(|ms| rfc_3339(ms.cast_unsigned()));
            let mut value = Vec::new();
            let mut more_elements = 0;
            let mut bytes = 0;

            if !matches!(&*kind, "none" | "queue" | "topic") {
                read_value(archive, database, name, &kind, |element| {
                    let is_shown = bytes < SHOWN_BYTES_MAX;
                    bytes += element.bytes();
                    match parts(element) {
                        Some(parts) if is_shown => {
                            value.push(parts.into_iter().map(Data).collect())
                        }
                        Some(_) => more_elements += 1,
                        None => {}
                    }
                    Ok(())
                })?;
            }

            let time = rfc_3339(archive.time_ms);
            Ok(Report::Value(ArchivedValue { time, kind, expires, value, more_elements }))
        })
    }
}

/// Returns the parts of an element, or `None` if it holds no data of the application.
fn parts(element: Element) -> Option<Vec<Bytes>> {
    Some(match element {
        Element::String(data)
        | Element::Json(data)
        | Element::Item(data)
        | Element::Member(data) => vec![data],
        Element::Scored(member, score) => vec![member, score.to_string().into()],
        Element::Field { name, value, expiry_ms: None } => vec![name, value],
        Element::Field { name, value, expiry_ms: Some(ms) } => {
            vec![name, value, format!("expires {}", rfc_3339(ms)).into()]
        }
        Element::Entry(id, fields) => [vec![id.to_string().into()], fields].concat(),
        Element::ExpiringHash | Element::StreamState(_) | Element::Group(_) => return None,
    })
}

impl From<HistoryEntry> for Change {
    fn from(HistoryEntry { time_ms, change, events }: HistoryEntry) -> Change {
        let change = match change {
            KeyChange::Present => "exists",
            KeyChange::Absent => "missing",
            KeyChange::Created => "created",
            KeyChange::Changed => "changed",
            KeyChange::Deleted => "deleted",
            KeyChange::Expired => "expired",
            KeyChange::Evicted => "evicted",
        };
        Change { time: rfc_3339(time_ms), change, events }
    }
}

impl Printable for Change {
    fn table(&self) -> String {
        let line = format!("{}  {:7}  {}", self.time, self.change, self.events.join(", "));
        line.trim_end().to_owned() + "\n"
    }
}

impl Printable for HistoryEnd {
    fn table(&self) -> String {
        let mut text = format!("{}  end of the archive\n", self.archived_until);
        if let Some(time) = &self.last_existed {
            text += &format!("For its value before the last deletion, add --time {time}\n");
        }
        text
    }
}

impl Printable for ArchivedValue {
    fn table(&self) -> String {
        if self.kind == "none" {
            return format!("the key did not exist at {}\n", self.time);
        }

        let mut text = key_value_table(&[
            ("Time", self.time.clone()),
            ("Type", self.kind.clone()),
            ("Expires", or_none(self.expires.as_ref())),
        ]);
        text.push('\n');
        for parts in &self.value {
            text += &parts.iter().map(Data::to_string).collect::<Vec<_>>().join("\t");
            text.push('\n');
        }
        if self.more_elements > 0 {
            text += &format!("and {} more\n", pluralize(self.more_elements, "element"));
        }
        text
    }
}
