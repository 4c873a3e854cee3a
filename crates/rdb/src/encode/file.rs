//! Writes a file. The size of a large value and the version of the file are known only afterwards,
//! so the writer goes back to fill them in, and reads the file once for its checksum.

use std::io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::mem;

use bytes::BufMut;
use crc_fast::Digest;

use super::output::{put_length, put_string, put_wide_length};
use super::value::ValueEncoder;
use crate::element::{Event, Key};
use crate::format::{CHECKSUM, SIGNATURE, VERSION_REDIS_5, VERSION_REDIS_7, opcode};

const BUFFER_BYTES: usize = 1 << 20;

/// Writes events as a file. Redis refuses a file in which a key, member or field occurs twice.
#[derive(Debug)]
pub struct FileWriter<F: Write> {
    file: BufWriter<F>,
    version: u16,
    /// The database of the last key that was written.
    database: Option<u64>,
    key: Key,
    value: ValueEncoder,
    /// Where the current key begins, if a part of it is written.
    key_offset: Option<u64>,
}

impl<F: Read + Write + Seek> FileWriter<F> {
    /// Begins to write an empty `file`.
    ///
    /// # Errors
    /// Those of the file, as in all methods.
    pub fn new(file: F) -> io::Result<Self> {
        let mut writer = Self {
            file: BufWriter::with_capacity(BUFFER_BYTES, file),
            version: VERSION_REDIS_5,
            database: None,
            key: Key::default(),
            value: ValueEncoder::default(),
            key_offset: None,
        };
        writer.write_signature()?;
        Ok(writer)
    }

    /// Writes the next event. Properties, and keys that are empty or unsupported, are left out.
    pub fn write(&mut self, event: Event) -> io::Result<()> {
        match event {
            Event::Key(key) => self.key = key,
            Event::Element(element) => {
                self.value.push(element);
                if self.value.body.len() >= BUFFER_BYTES {
                    self.write_part()?;
                }
            }
            Event::EndOfKey if !self.value.is_empty() => self.finish_key()?,
            Event::EndOfKey | Event::Unsupported(_) => {
                self.value = ValueEncoder::default();
                if let Some(offset) = self.key_offset.take() {
                    self.file.seek(SeekFrom::Start(offset))?;
                }
            }
            Event::Library(code) => {
                self.version = self.version.max(VERSION_REDIS_7);
                let mut record = vec![opcode::LIBRARY];
                put_string(&code, &mut record);
                self.file.write_all(&record)?;
            }
            Event::Property(..) => {}
        }
        Ok(())
    }

    /// Completes the file, and returns the length to which the caller must truncate it.
    pub fn finish(mut self) -> io::Result<u64> {
        self.file.write_all(&[opcode::END])?;
        let length = self.file.stream_position()?;
        self.write_signature()?;
        self.file.rewind()?;
        let (content, mut checksum) = (self.file.get_mut().take(length), Digest::new(CHECKSUM));
        io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, content), &mut checksum)?;
        self.file.write_all(&checksum.finalize().to_le_bytes())?;
        self.file.flush()?;
        self.file.stream_position()
    }

    fn write_signature(&mut self) -> io::Result<()> {
        self.file.rewind()?;
        write!(self.file, "{SIGNATURE}{:04}", self.version)
    }

    fn write_part(&mut self) -> io::Result<()> {
        if self.key_offset.is_none() {
            self.key_offset = Some(self.file.stream_position()?);
            self.write_header(put_wide_length)?;
        }
        self.file.write_all(&mem::take(&mut self.value.body))
    }

    fn finish_key(&mut self) -> io::Result<()> {
        self.value.finish();
        if let Some(offset) = self.key_offset.take() {
            let end = self.file.stream_position()?;
            self.file.seek(SeekFrom::Start(offset))?;
            self.write_header(put_wide_length)?;
            self.file.seek(SeekFrom::Start(end))?;
        } else {
            self.write_header(put_length)?;
        }
        self.database = Some(self.key.database);
        self.version = self.version.max(self.value.version());
        self.file.write_all(&mem::take(&mut self.value).body)
    }

    fn write_header(&mut self, put_count: fn(u64, &mut Vec<u8>)) -> io::Result<()> {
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
        self.file.write_all(&header)
    }
}
