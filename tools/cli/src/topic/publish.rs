//! `flin topic publish`: entries from the command line, or from lines of JSON.

use std::ffi::OsString;
use std::fmt;
use std::io::BufRead as _;
use std::mem;
use std::os::unix::ffi::OsStringExt as _;

use bytes::Bytes;
use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser as _};
use flin_proto::keys::publish_request::Entry;
use flin_proto::keys::{Field, PublishRequest, TopicRequest};
use serde::Serialize;
use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use tonic::Code;

use crate::connection::Connection;
use crate::data::Data;
use crate::failure::Failure;
use crate::input::Source;
use crate::output::{Format, Printable, print_item};

/// The most entries of one call.
const ENTRIES_MAX: usize = 10_000;

#[derive(Debug, Args)]
pub(crate) struct Publish {
    /// A topic, or a stream, which its first entry creates
    topic: Data,
    /// The fields of one entry
    #[arg(
        value_name = "FIELD=VALUE",
        required_unless_present = "file",
        value_parser = OsStringValueParser::new().try_map(parse_field)
    )]
    fields: Vec<Field>,
    /// Take entries from a file, each a JSON object on a line of its own; - is the standard input
    #[arg(long, conflicts_with = "fields")]
    pub(crate) file: Option<Source>,
    /// Entries with the same key are in the same shard, in order
    #[arg(long)]
    key: Option<Data>,
    /// The field whose value is the key
    #[arg(long, value_name = "FIELD", conflicts_with = "key")]
    key_field: Option<Data>,
}

impl Publish {
    /// Publishes, and prints the place of each entry once it has one.
    ///
    /// # Errors
    /// [`Failure::Input`], [`Failure::InvalidLine`], and those of the connection.
    pub(super) async fn run(self, connection: &Connection, format: Format) -> Result<(), Failure> {
        let is_new = !self.exists(connection).await?;
        let published = self.publish(connection, format).await;
        if is_new && published.is_ok() {
            eprintln!("flin: there was no topic or stream `{}`: this created a stream", self.topic);
        }
        published
    }

    async fn exists(&self, connection: &Connection) -> Result<bool, Failure> {
        let request = TopicRequest { name: self.topic.0.clone() };
        match connection.streams().get_topic(request).await {
            Err(status) if status.code() == Code::NotFound => Ok(false),
            answer => connection.answer(answer).map(|_| true),
        }
    }

    async fn publish(&self, connection: &Connection, format: Format) -> Result<(), Failure> {
        let Some(source) = &self.file else {
            let entry = self.entry(self.fields.clone()).map_err(Failure::Invalid)?;
            return self.send(connection, format, vec![entry]).await;
        };
        let mut input = source.open()?;
        let mut line = Vec::new();
        let mut entries = Vec::new();
        let mut number = 0;
        while input.read_until(b'\n', &mut line).map_err(|error| source.failure(error))? > 0 {
            number += 1;
            let entry = read_object(&line).and_then(|fields| self.entry(fields));
            let wrong = entry.map(|entry| entries.push(entry)).err();
            line.clear();
            // Lines that come fast go out together, and one that comes alone goes out at once.
            let more = input.buffer().contains(&b'\n') && entries.len() < ENTRIES_MAX;
            if !entries.is_empty() && (wrong.is_some() || !more) {
                self.send(connection, format, mem::take(&mut entries)).await?;
            }
            if let Some(words) = wrong {
                return Err(Failure::InvalidLine { number, words });
            }
        }
        Ok(())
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
        Ok(Entry { key, fields })
    }

    async fn send(
        &self,
        connection: &Connection,
        format: Format,
        entries: Vec<Entry>,
    ) -> Result<(), Failure> {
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
    // It counts lines too, and knows only this one.
    let words = |error: serde_json::Error| error.to_string().replace("line 1 column", "column");
    serde_json::from_slice(line).map(|Object(fields)| fields).map_err(words)
}

/// The fields of a JSON object, in their order. The value of a string or of [`Data`] is its bytes, any other is the JSON text.
struct Object(Vec<Field>);

impl<'de> Deserialize<'de> for Object {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Object, D::Error> {
        deserializer.deserialize_map(Fields)
    }
}

struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = Object;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Object, A::Error> {
        let mut fields = Vec::new();
        while let Some((name, json)) = map.next_entry::<String, Box<RawValue>>()? {
            let value = match serde_json::from_str(json.get()) {
                Ok(Data(value)) => value,
                Err(error) if json.get().starts_with('"') => return Err(A::Error::custom(error)),
                Err(_) => json.get().to_owned().into(),
            };
            fields.push(Field { name: name.into(), value });
        }
        Ok(Object(fields))
    }
}

/// Where an entry is.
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
    fn line_that_is_no_object_is_refused() {
        for line in
            [&b"[1]"[..], b"", b"7", br#"{"a": 1"#, br#"{"a": 1} {"b": 2}"#, b"{\"a\": \"\xff\"}"]
        {
            assert!(read_object(line).is_err(), "{line:?}");
        }
    }
}
