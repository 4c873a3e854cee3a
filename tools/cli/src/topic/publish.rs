//! The `flin topic publish` command, which publishes entries from the command line or from JSON
//! lines.

use std::ffi::OsString;
use std::fmt;
use std::fs::File;
use std::io::{Seek as _, SeekFrom};
use std::mem;
use std::os::unix::ffi::OsStringExt as _;

use bytes::Bytes;
use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser as _};
use flin_proto::keys::publish_request::Entry;
use flin_proto::keys::{Field, PublishRequest, TopicRequest};
use serde::Serialize;
use serde::de::{Deserializer as _, Error as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use tonic::Code;

use crate::connection::Connection;
use crate::data::Data;
use crate::failure::{Failure, Result};
use crate::input::{Lines, Source, VALUE_BYTES_MAX};
use crate::output::{Format, Printable, print_item};

/// The maximum number of entries per call.
const ENTRIES_MAX: usize = 10_000;
/// The maximum key size that nodes accept.
const KEY_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, Args)]
pub(crate) struct Publish {
    /// A topic or a stream. If neither exists, the first entry creates a stream
    topic: Data,
    /// The fields of one entry
    #[arg(
        value_name = "FIELD=VALUE",
        required_unless_present = "file",
        value_parser = OsStringValueParser::new().try_map(parse_field)
    )]
    fields: Vec<Field>,
    /// Read entries from a file with one JSON object per line, or from standard input if the file
    /// is -
    #[arg(long, conflicts_with = "fields")]
    pub(crate) file: Option<Source>,
    /// The entry key. Entries with the same key go to the same shard, in order
    #[arg(long)]
    key: Option<Data>,
    /// The field whose value is used as the key
    #[arg(long, value_name = "FIELD", conflicts_with = "key")]
    key_field: Option<Data>,
}

impl Publish {
    /// Publishes the entries, and prints each entry's position as soon as it is assigned.
    ///
    /// # Errors
    /// Returns [`Failure::Input`], [`Failure::InvalidLine`] or a connection error.
    pub(super) async fn run(self, connection: &Connection, format: Format) -> Result<()> {
        let is_new = !self.exists(connection).await?;
        let published = self.publish(connection, format).await;
        if is_new && published.is_ok() {
            eprintln!("flin: there was no topic or stream `{}`: this created a stream", self.topic);
        }
        published
    }

    async fn exists(&self, connection: &Connection) -> Result<bool> {
        let request = TopicRequest { name: self.topic.0.clone() };
        match connection.streams().get_topic(request).await {
            Err(status) if status.code() == Code::NotFound => Ok(false),
            answer => connection.answer(answer).map(|_| true),
        }
    }

    async fn publish(&self, connection: &Connection, format: Format) -> Result<()> {
        let Some(source) = &self.file else {
            let entry = self.entry(self.fields.clone()).map_err(Failure::Invalid)?;
            return self.send(connection, format, vec![entry]).await;
        };
        let file = source.open()?;
        self.check_lines(source, &file)?;

        let mut lines = Lines::new(&file);
        let mut entries = Vec::new();
        while let Some(line) = lines.next() {
            let (number, line) = line.map_err(|error| source.failure(error))?;
            let line_error = self.read_entry(&line).map(|entry| entries.push(entry)).err();

            // Batch lines that arrive quickly, but send a line immediately if no other line is
            // waiting.
            let more = lines.has_buffered_line() && entries.len() < ENTRIES_MAX;
            if !entries.is_empty() && (line_error.is_some() || !more) {
                self.send(connection, format, mem::take(&mut entries)).await?;
            }
            if let Some(words) = line_error {
                return Err(Failure::InvalidLine { number, words, is_checked_first: false });
            }
        }
        Ok(())
    }

    /// Validates all lines before anything is published. Does nothing if the input is a pipe, which
    /// can only be read once.
    fn check_lines(&self, source: &Source, mut file: &File) -> Result<()> {
        let failure = |error| source.failure(error);
        if !file.metadata().map_err(failure)?.is_file() {
            return Ok(());
        }

        let start = file.stream_position().map_err(failure)?;
        for line in Lines::new(file) {
            let (number, line) = line.map_err(failure)?;
            let invalid = |words| Failure::InvalidLine { number, words, is_checked_first: true };
            self.read_entry(&line).map_err(invalid)?;
        }
        file.seek(SeekFrom::Start(start)).map(drop).map_err(failure)
    }

    fn read_entry(&self, line: &[u8]) -> Result<Entry, String> {
        self.entry(read_object(line)?)
    }

    fn entry(&self, fields: Vec<Field>) -> Result<Entry, String> {
        let key = match (&self.key, &self.key_field) {
            (Some(key), _) => key.0.clone(),
            (None, Some(name)) => {
                let field = fields.iter().find(|field| field.name == name.0);
                field.ok_or_else(|| format!("it has no field `{name}`"))?.value.clone()
            }
            (None, None) => Bytes::new(),
        };

        let strings = fields.iter().flat_map(|field| [&field.name, &field.value]);
        if key.len() > KEY_BYTES_MAX || strings.map(Bytes::len).any(|bytes| bytes > VALUE_BYTES_MAX)
        {
            return Err("its key is over 64 KiB, or a field is over 16 MiB".to_owned());
        }
        Ok(Entry { key, fields })
    }

    async fn send(
        &self,
        connection: &Connection,
        format: Format,
        entries: Vec<Entry>,
    ) -> Result<()> {
        let name = self.topic.0.clone();
        let request = PublishRequest { name, entries, ..PublishRequest::default() };
        let places = connection.answer(connection.streams().publish(request).await)?.places;
        for place in places {
            print_item(&Published { stream: Data(place.stream), id: place.id }, format)?;
        }
        Ok(())
    }
}

fn parse_field(argument: OsString) -> Result<Field, &'static str> {
    let bytes = Bytes::from(argument.into_vec());
    let at = bytes.iter().position(|byte| *byte == b'=').ok_or("there is no `=` in it")?;
    Ok(Field { name: bytes.slice(..at), value: bytes.slice(at + 1..) })
}

fn read_object(line: &[u8]) -> Result<Vec<Field>, String> {
    if line.contains(&0) {
        return Err(
            "it contains null bytes; save it as UTF-8, or as UTF-16 with a byte order mark"
                .to_owned(),
        );
    }
    // Remove the line number from parser errors, because the parser sees only this line and always
    // reports line 1.
    let describe = |error: serde_json::Error| error.to_string().replace("line 1 column", "column");
    let mut json = serde_json::Deserializer::from_slice(line);
    let fields = json.deserialize_map(Fields).map_err(describe)?;
    json.end().map(|()| fields).map_err(describe)
}

/// A visitor that reads the fields of a JSON object in order. A string or [`Data`] value becomes
/// its bytes, and any other value becomes its JSON text.
struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = Vec<Field>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Vec<Field>, A::Error> {
        let mut fields = Vec::new();
        while let Some((name, json)) = map.next_entry::<String, Box<RawValue>>()? {
            let value = match serde_json::from_str(json.get()) {
                Ok(Data(value)) => value,
                Err(error) if json.get().starts_with('"') => return Err(A::Error::custom(error)),
                Err(_) => json.get().to_owned().into(),
            };
            fields.push(Field { name: name.into(), value });
        }
        Ok(fields)
    }
}

/// The position of a published entry.
#[derive(Debug, Serialize)]
struct Published {
    stream: Data,
    id: String,
}

impl Printable for Published {
    fn table(&self) -> String {
        format!("{}\t{}\n", self.id, self.stream)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(fields: &[Field]) -> Vec<(&[u8], &[u8])> {
        fields.iter().map(|field| (&*field.name, &*field.value)).collect()
    }

    #[test]
    fn field_ends_at_the_first_equals_sign() {
        let field = parse_field("query=a=b&c=".into()).unwrap();
        assert_eq!(pairs(&[field]), [(&b"query"[..], &b"a=b&c="[..])]);
        assert!(parse_field("query".into()).is_err());
    }

    #[test]
    fn json_keeps_the_order_of_fields_and_every_digit() {
        let line = br#"{"total": 12345678901234567890.10, "by": "a\"b", "tags": ["x", 1], "raw": {"base64": "/wA="}}"#;
        let fields = read_object(line).unwrap();
        let expected: [(&[u8], &[u8]); 4] = [
            (b"total", b"12345678901234567890.10"),
            (b"by", b"a\"b"),
            (b"tags", br#"["x", 1]"#),
            (b"raw", b"\xff\0"),
        ];
        assert_eq!(pairs(&fields), expected);
    }

    #[test]
    fn line_that_is_not_an_object_is_rejected() {
        for line in
            [&b"[1]"[..], b"", b"7", br#"{"a": 1"#, br#"{"a": 1} {"b": 2}"#, b"{\"a\": \"\xff\"}"]
        {
            assert!(read_object(line).is_err(), "{line:?}");
        }
    }
}
