//! Batches of stream entries, which the producer compresses together, only once.
//!
//! A batch is a `flin.v1.Batch` message (`streams.proto`) in a single LZ4 frame, so that clients in
//! any language can write and read it. The cluster stores and delivers a batch unchanged, and only
//! decompresses it for readers that ask for individual entries.

use std::io::{Read as _, Write as _};
use std::num::NonZeroU32;

use bytes::{Buf, Bytes};
use lz4_flex::frame::{FrameDecoder, FrameEncoder, FrameInfo};
use prost::{Message as _, length_delimiter_len};

/// The maximum number of entries in a batch.
pub const BATCH_ENTRIES_MAX: usize = 10_000;

/// The maximum length of an entry's key, in bytes.
pub const KEY_BYTES_MAX: usize = 64 * 1024;

/// The maximum size of a batch before compression, in bytes. The size is limited because reading a
/// single entry requires decompressing the entire batch.
pub const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// One or more entries that are compressed together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    count: NonZeroU32,
    frame: Bytes,
}

/// An entry in a batch. This mirrors the message in `streams.proto` but avoids the dependencies of
/// the generated code. The node's tests check that the two definitions match.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Entry {
    /// The key that the producer uses to choose a shard. It may be empty and is at most
    /// [`KEY_BYTES_MAX`] bytes long. A compacted topic keeps the last entry for each key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The entry's fields.
    #[prost(message, repeated, tag = "2")]
    pub fields: Vec<Field>,
}

/// A field of an entry.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Field {
    /// The field's name.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// The field's value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// The decompressed contents of the frame.
#[derive(Clone, PartialEq, prost::Message)]
struct Content {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<Entry>,
}

/// The reason why a batch is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The bytes are not an LZ4 frame, or the frame is corrupted.
    #[error("the batch is not a whole frame of LZ4 (its frame format, not a bare block): {0}")]
    Frame(String),
    /// The frame does not contain a batch.
    #[error("the batch does not hold a flin.v1.Batch: {0}")]
    Content(String),
    /// The batch has no entries.
    #[error("the batch has no entries")]
    Empty,
    /// The batch contains more than [`BATCH_ENTRIES_MAX`] entries or [`BATCH_BYTES_MAX`] bytes.
    #[error(
        "the batch is too large, use smaller ones: {BATCH_ENTRIES_MAX} entries and \
         {BATCH_BYTES_MAX} bytes before compression are the most"
    )]
    TooLarge,
    /// A key is longer than [`KEY_BYTES_MAX`].
    #[error("the batch has a key of more than {KEY_BYTES_MAX} bytes")]
    KeyTooLong,
}

impl Entry {
    /// Returns the number of bytes that the entry occupies in a batch before compression.
    pub fn size(&self) -> usize {
        let length = self.encoded_len();
        // Add the field tag and the length prefix.
        1 + length_delimiter_len(length) + length
    }

    /// Returns the key and a flat list of alternating field names and values.
    pub fn into_parts(self) -> (Bytes, Vec<Bytes>) {
        (self.key, self.fields.into_iter().flat_map(|field| [field.name, field.value]).collect())
    }
}

impl Batch {
    /// Compresses `entries` into a batch.
    ///
    /// # Errors
    /// Returns [`BatchError::Empty`], [`BatchError::TooLarge`] or [`BatchError::KeyTooLong`] if the
    /// entries do not form a valid batch.
    pub fn pack(entries: Vec<Entry>) -> Result<Batch, BatchError> {
        let count = count(&entries)?;
        let content = Content { entries }.encode_to_vec();
        if content.len() > BATCH_BYTES_MAX {
            return Err(BatchError::TooLarge);
        }

        // The checksum detects corruption anywhere between the producer and the reader.
        let info = FrameInfo::new().content_checksum(true).content_size(Some(content.len() as u64));
        let mut encoder =
            FrameEncoder::with_frame_info(info, Vec::with_capacity(content.len() / 2));
        encoder.write_all(&content).expect("writing to memory cannot fail");
        let frame = encoder.finish().expect("writing to memory cannot fail").into();
        Ok(Batch { count, frame })
    }

    /// Validates a packed batch.
    ///
    /// # Errors
    /// Can return any [`BatchError`].
    pub fn open(frame: Bytes) -> Result<Batch, BatchError> {
        let count = count(&unpack(&frame)?)?;
        Ok(Batch { count, frame })
    }

    /// Reconstructs a previously validated batch from its [`count`](Batch::count) and
    /// [`frame`](Batch::frame).
    pub fn from_validated(count: NonZeroU32, frame: Bytes) -> Batch {
        Batch { count, frame }
    }

    /// Returns the number of entries.
    pub fn count(&self) -> NonZeroU32 {
        self.count
    }

    /// Returns the compressed entries.
    pub fn frame(&self) -> &Bytes {
        &self.frame
    }

    /// Decompresses the entries.
    ///
    /// # Errors
    /// Returns the same errors as [`Batch::open`] if the batch is corrupted.
    pub fn entries(&self) -> Result<Vec<Entry>, BatchError> {
        unpack(&self.frame)
    }
}

fn count(entries: &[Entry]) -> Result<NonZeroU32, BatchError> {
    if entries.len() > BATCH_ENTRIES_MAX {
        return Err(BatchError::TooLarge);
    }
    if entries.iter().any(|entry| entry.key.len() > KEY_BYTES_MAX) {
        return Err(BatchError::KeyTooLong);
    }
    u32::try_from(entries.len()).ok().and_then(NonZeroU32::new).ok_or(BatchError::Empty)
}

/// Decompresses the [`frame`](Batch::frame) of a batch.
///
/// # Errors
/// Returns [`BatchError::Frame`], [`BatchError::Content`] or [`BatchError::TooLarge`] if the frame
/// is invalid.
pub fn unpack(frame: &Bytes) -> Result<Vec<Entry>, BatchError> {
    let mut content = Vec::new();
    // The decoder accepts a truncated frame if its input ends at the point of truncation. Append
    // one extra byte, which is left unread only if the frame is complete.
    let mut decoder = FrameDecoder::new(Buf::chain(&frame[..], &[0][..]).reader());

    // Limit the output, because a small frame can decompress to gigabytes.
    let read = decoder.by_ref().take(BATCH_BYTES_MAX as u64 + 1).read_to_end(&mut content);
    read.map_err(|error| BatchError::Frame(error.to_string()))?;
    if content.len() > BATCH_BYTES_MAX {
        return Err(BatchError::TooLarge);
    }

    match decoder.into_inner().into_inner().remaining() {
        0 => return Err(BatchError::Frame("its end is missing".into())),
        1 => {}
        _ => return Err(BatchError::Frame("something follows it".into())),
    }

    let content = Content::decode(Bytes::from(content));
    content.map(|content| content.entries).map_err(|error| BatchError::Content(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn entry(key: &str, value: Vec<u8>) -> Entry {
        let field = Field { name: "total".into(), value: value.into() };
        Entry { key: Bytes::copy_from_slice(key.as_bytes()), fields: vec![field] }
    }

    fn frame_of(content: &[u8]) -> Bytes {
        let mut encoder = FrameEncoder::new(Vec::new());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap().into()
    }

    proptest! {
        #[test]
        fn packed_entries_round_trip(
            entries in prop::collection::vec(
                (".{0,3}", prop::collection::vec(any::<u8>(), 0..40)),
                1..40,
            ),
        ) {
            let entries: Vec<_> =
                entries.into_iter().map(|(key, value)| entry(&key, value)).collect();
            let batch = Batch::pack(entries.clone()).unwrap();
            prop_assert_eq!(batch.count().get() as usize, entries.len());
            prop_assert_eq!(batch.entries().unwrap(), entries);
            prop_assert_eq!(Batch::open(batch.frame().clone()).unwrap(), batch);
        }

        #[test]
        fn corruption_never_yields_altered_entries(
            at in any::<prop::sample::Index>(),
            bit in 0..8_u8,
        ) {
            let entries: Vec<_> = (0..9).map(|number| entry("ada", vec![number; 99])).collect();
            let batch = Batch::pack(entries.clone()).unwrap();
            let mut frame = batch.frame().to_vec();
            let at = at.index(frame.len());
            frame[at] ^= 1 << bit;
            // A few bits in the frame have no meaning, so flipping them is not an error.
            let opened = Batch::open(frame.into()).and_then(|batch| batch.entries());
            prop_assert!(opened.is_err() || opened == Ok(entries), "byte {at}: {opened:?}");
        }
    }

    #[test]
    fn invalid_batch_is_rejected_with_the_reason() {
        let error = |frame: Bytes| Batch::open(frame).unwrap_err();
        assert!(matches!(error("total".into()), BatchError::Frame(_)));
        assert!(matches!(error(frame_of(b"total")), BatchError::Content(_)));
        assert_eq!(error(frame_of(b"")), BatchError::Empty);
        assert!(matches!(error(Bytes::new()), BatchError::Frame(_)));

        let whole = Batch::pack(vec![entry("", vec![7; 99])]).unwrap();
        let half = whole.frame().slice(..whole.frame().len() / 2);
        assert!(matches!(error(half), BatchError::Frame(_)));
        let twice = [&whole.frame()[..], whole.frame()].concat();
        assert!(matches!(error(twice.into()), BatchError::Frame(_)));
        // Cut off only the end mark and the checksum, so that all of the content is still present.
        let open = whole.frame().slice(..whole.frame().len() - 8);
        assert!(matches!(error(open), BatchError::Frame(_)));
    }

    #[test]
    fn batch_limits_apply_regardless_of_compressed_size() {
        assert_eq!(
            Batch::pack(vec![entry("", vec![0; BATCH_BYTES_MAX])]),
            Err(BatchError::TooLarge)
        );
        let many = vec![entry("", Vec::new()); BATCH_ENTRIES_MAX + 1];
        assert_eq!(Batch::pack(many), Err(BatchError::TooLarge));
        let long = entry(&"k".repeat(KEY_BYTES_MAX + 1), Vec::new());
        assert_eq!(Batch::pack(vec![long]), Err(BatchError::KeyTooLong));
        let bomb = frame_of(&vec![0; 64 * BATCH_BYTES_MAX]);
        assert!(bomb.len() < BATCH_BYTES_MAX);
        assert_eq!(Batch::open(bomb), Err(BatchError::TooLarge));
    }
}
