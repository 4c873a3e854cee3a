//! Writes an RDB file. The size of a large value and the file's version are only known afterwards,
//! so the writer seeks back to fill them in. The file's checksum is computed by combining the
//! checksums of its parts.

use std::io::{self, BufWriter, Seek, SeekFrom, Write};
use std::mem;

use bytes::BufMut;
use crc_fast::Digest;

use super::flavor::{Flavor, Loss};
use super::output::{Listpack, put_length, put_string, put_wide_length};
use super::value::ValueEncoder;
use crate::element::{Element, Event, Key};
use crate::format::{
    CHECKSUM, SIGNATURE, VALKEY_SIGNATURE, VERSION_REDIS_5, VERSION_REDIS_7, VERSION_VALKEY_9,
    opcode,
};

const BUFFER_BYTES: usize = 1 << 20;

/// Writes events to an RDB file. Redis rejects a file that contains a duplicate key, member or
/// field.
#[derive(Debug)]
pub struct FileWriter<F: Write> {
    file: BufWriter<F>,
    flavor: Flavor,
    version: u16,
    /// The database of the last key that was written.
    database: Option<u64>,
    key: Key,
    /// Whether the current key is being omitted.
    is_discarded: bool,
    value: ValueEncoder,
    /// The checksum of all complete records.
    checksum: Digest,
    /// Set if the current key has been partially written. Holds the key's file offset and the
    /// checksum of the data after its header.
    partial: Option<(u64, Digest)>,
}

impl<F: Write + Seek> FileWriter<F> {
    /// Starts writing to an empty `file`.
    ///
    /// # Errors
    /// Returns any I/O error from the file, as do all other methods.
    pub fn new(file: F, flavor: Flavor) -> io::Result<Self> {
        let mut writer = Self {
            file: BufWriter::with_capacity(BUFFER_BYTES, file),
            flavor,
            version: VERSION_REDIS_5,
            database: None,
            key: Key::default(),
            is_discarded: false,
            value: ValueEncoder::new(flavor),
            checksum: Digest::new(CHECKSUM),
            partial: None,
        };
        writer.file.write_all(&writer.signature())?;
        Ok(writer)
    }

    /// Writes the next event, and returns a description of any data in the current key that the
    /// file cannot represent. Properties, empty keys and unsupported keys are omitted.
    pub fn write(&mut self, event: Event) -> io::Result<Option<Loss>> {
        match event {
            Event::Key(key) => {
                self.key = key;
                self.is_discarded = false;
            }
            Event::Element(element) if !self.is_discarded => return self.push(element),
            Event::EndOfKey if !self.value.is_empty() => self.finish_key()?,
            Event::EndOfKey | Event::Unsupported(_) => self.discard_key()?,
            Event::Library(code) => {
                self.version = self.version.max(VERSION_REDIS_7);
                let mut record = vec![opcode::LIBRARY];
                put_string(&code, &mut record);
                self.append(&record)?;
            }
            Event::Element(_) | Event::Property(..) => {}
        }
        Ok(None)
    }

    /// Finishes the file, and returns the length that the caller must truncate it to.
    pub fn finish(mut self) -> io::Result<u64> {
        self.append(&[opcode::END])?;
        let signature = self.signature();
        let mut checksum = Digest::new(CHECKSUM);
        checksum.update(&signature);
        checksum.combine(&self.checksum);
        self.file.write_all(&checksum.finalize().to_le_bytes())?;

        // Rewrite the signature, because the final version was not known at the start.
        let length = self.file.stream_position()?;
        self.file.rewind()?;
        self.file.write_all(&signature)?;
        self.file.flush().map(|()| length)
    }

    fn push(&mut self, element: Element) -> io::Result<Option<Loss>> {
        let loss = match (&element, self.flavor) {
            (Element::ExpiringHash, Flavor::Redis7_0) => Some(Loss::FieldExpiry),
            (Element::Entry(_, strings), _) if strings.is_empty() => Some(Loss::EmptyEntry),
            (Element::Entry(_, strings), Flavor::Any) => strings
                .iter()
                .find(|string| Listpack::is_ambiguous(string))
                .map(|string| Loss::AmbiguousString { bytes: string.len() }),
            _ => None,
        };

        match loss {
            Some(loss) if loss.omits_key() => self.discard_key()?,
            _ => self.value.push(element),
        }

        if self.value.body.len() >= BUFFER_BYTES {
            self.write_part()?;
        }
        Ok(loss)
    }

    fn discard_key(&mut self) -> io::Result<()> {
        self.value = ValueEncoder::new(self.flavor);
        self.is_discarded = true;
        match self.partial.take() {
            Some((offset, _)) => self.file.seek(SeekFrom::Start(offset)).map(drop),
            None => Ok(()),
        }
    }

    fn signature(&self) -> Vec<u8> {
        match self.version {
            VERSION_VALKEY_9 => format!("{VALKEY_SIGNATURE}{:03}", self.version).into_bytes(),
            _ => format!("{SIGNATURE}{:04}", self.version).into_bytes(),
        }
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.checksum.update(bytes);
        self.file.write_all(bytes)
    }

    fn write_part(&mut self) -> io::Result<()> {
        let (offset, mut checksum) = match self.partial.take() {
            Some(partial) => partial,
            None => {
                let offset = self.file.stream_position()?;
                self.file.write_all(&self.header(put_wide_length))?;
                (offset, Digest::new(CHECKSUM))
            }
        };
        checksum.update(&self.value.body);
        self.partial = Some((offset, checksum));
        self.file.write_all(&mem::take(&mut self.value.body))
    }

    fn finish_key(&mut self) -> io::Result<()> {
        self.value.finish();
        if let Some((offset, checksum)) = self.partial.take() {
            let end = self.file.stream_position()?;
            self.file.seek(SeekFrom::Start(offset))?;
            self.append(&self.header(put_wide_length))?;
            self.checksum.combine(&checksum);
            self.file.seek(SeekFrom::Start(end))?;
        } else {
            self.append(&self.header(put_length))?;
        }

        self.database = Some(self.key.database);
        self.version = self.version.max(self.value.version());
        let value = mem::replace(&mut self.value, ValueEncoder::new(self.flavor));
        self.append(&value.body)
    }

    fn header(&self, put_count: fn(u64, &mut Vec<u8>)) -> Vec<u8> {
        let mut header = Vec::new();
        if self.database != Some(self.key.database) {
            header.put_u8(opcode::DATABASE);
            put_length(self.key.database, &mut header);
        }
        if let Some(expiry_ms) = self.key.expiry_ms {
            header.put_u8(opcode::EXPIRY_MS);
            header.put_i64_le(expiry_ms);
        }
        header.put_u8(self.value.tag);
        put_string(&self.key.name, &mut header);
        self.value.put_header(put_count, &mut header);
        header
    }
}
