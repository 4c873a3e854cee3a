//! Batches: stream entries that the producer compresses together, once.
//!
//! A batch is the message `flin.v1.Batch` (`streams.proto`) in one LZ4 frame, so that every
//! language can write and read it. The cluster stores and delivers it unchanged, and decompresses
//! it only for readers that want single entries.

use std::io::{Read as _, Write as _};
use std::num::NonZeroU32;

use bytes::{Buf, Bytes};
use lz4_flex::frame::{FrameDecoder, FrameEncoder, FrameInfo};
use prost::{Message as _, length_delimiter_len};

/// The most entries of a batch.
pub const BATCH_ENTRIES_MAX: usize = 10_000;

/// The longest key of an entry, in bytes.
pub const KEY_BYTES_MAX: usize = 64 * 1024;

/// The most bytes of a batch before compression. To read one entry, all of them have to be
/// decompressed.
pub const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// Entries that are compressed together; there is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    count: NonZeroU32,
    frame: Bytes,
}

/// An entry of a batch. It is the same message as in `streams.proto`, without the dependencies of
/// generated code; tests of the node check that both are equal.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Entry {
    /// The key, by which a producer chooses the shard; at most [`KEY_BYTES_MAX`], and may be empty.
    /// A compacted topic keeps the last entry of each key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Its fields.
    #[prost(message, repeated, tag = "2")]
    pub fields: Vec<Field>,
}

/// A field of an entry.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Field {
    /// Its name.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// Its value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// The content of the frame.
#[derive(Clone, PartialEq, prost::Message)]
struct Content {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<Entry>,
}

/// Why a batch is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The bytes are not an LZ4 frame, or a damaged one.
    #[error("the batch is not a whole frame of LZ4 (its frame format, not a bare block): {0}")]
    Frame(String),
    /// The frame does not contain a batch.
    #[error("the batch does not hold a flin.v1.Batch: {0}")]
    Content(String),
    /// It has no entries.
    #[error("the batch has no entries")]
    Empty,
    /// There are more than [`BATCH_ENTRIES_MAX`] entries or [`BATCH_BYTES_MAX`] bytes in it.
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
    /// The bytes that the entry takes in a batch before compression.
    pub fn size(&self) -> usize {
        let length = self.encoded_len();
        // The field tag and the length.
        1 + length_delimiter_len(length) + length
    }

    /// The key, and the names and values in turn.
    pub fn into_parts(self) -> (Bytes, Vec<Bytes>) {
        (self.key, self.fields.into_iter().flat_map(|field| [field.name, field.value]).collect())
    }
}

impl Batch {
    /// Compresses entries.
    ///
    /// # Errors
    /// [`BatchError::Empty`], [`BatchError::TooLarge`] and [`BatchError::KeyTooLong`].
    pub fn pack(entries: Vec<Entry>) -> Result<Batch, BatchError> {
        let count = count(&entries)?;
        let content = Content { entries }.encode_to_vec();
        if content.len() > BATCH_BYTES_MAX {
            return Err(BatchError::TooLarge);
        }
        // The checksum detects damage anywhere between producer and reader.
        let info = FrameInfo::new().content_checksum(true).content_size(Some(content.len() as u64));
        let mut encoder =
            FrameEncoder::with_frame_info(info, Vec::with_capacity(content.len() / 2));
        encoder.write_all(&content).expect("memory takes all that is written");
        let frame = encoder.finish().expect("memory takes all that is written").into();
        Ok(Batch { count, frame })
    }

    /// Validates a packed batch.
    ///
    /// # Errors
    /// Any [`BatchError`].
    pub fn open(frame: Bytes) -> Result<Batch, BatchError> {
        let count = count(&unpack(&frame)?)?;
        Ok(Batch { count, frame })
    }

    /// A batch that was validated before, from its [`count`](Batch::count) and its
    /// [`frame`](Batch::frame).
    pub fn known(count: NonZeroU32, frame: Bytes) -> Batch {
        Batch { count, frame }
    }

    /// The number of entries.
    pub fn count(&self) -> NonZeroU32 {
        self.count
    }

    /// The compressed entries.
    pub fn frame(&self) -> &Bytes {
        &self.frame
    }

    /// Decompresses the entries.
    ///
    /// # Errors
    /// Those of [`Batch::open`], if the batch was damaged.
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
/// [`BatchError::Frame`], [`BatchError::Content`] and [`BatchError::TooLarge`].
pub fn unpack(frame: &Bytes) -> Result<Vec<Entry>, BatchError> {
    let mut content = Vec::new();
    // The decoder accepts a frame that ends early with the input. One more byte shows whether it
    // was complete.
    let mut decoder = FrameDecoder::new(Buf::chain(&frame[..], &[0][..]).reader());
    // A small frame may hold gigabytes.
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
        fn what_was_packed_comes_out(
            entries in prop::collection::vec((".{0,3}", prop::collection::vec(any::<u8>(), 0..40)), 1..40),
        ) {
            let entries: Vec<_> = entries.into_iter().map(|(key, value)| entry(&key, value)).collect();
            let batch = Batch::pack(entries.clone()).unwrap();
            prop_assert_eq!(batch.count().get() as usize, entries.len());
            prop_assert_eq!(batch.entries().unwrap(), entries);
            prop_assert_eq!(Batch::open(batch.frame().clone()).unwrap(), batch);
        }

        #[test]
        fn damage_changes_no_entry(at in any::<prop::sample::Index>(), bit in 0..8_u8) {
            let entries: Vec<_> = (0..9).map(|number| entry("ada", vec![number; 99])).collect();
            let batch = Batch::pack(entries.clone()).unwrap();
            let mut frame = batch.frame().to_vec();
            let at = at.index(frame.len());
            frame[at] ^= 1 << bit;
            // A few bits mean nothing.
            let opened = Batch::open(frame.into()).and_then(|batch| batch.entries());
            prop_assert!(opened.is_err() || opened == Ok(entries), "byte {at}: {opened:?}");
        }
    }

    #[test]
    fn a_batch_that_is_none_says_why() {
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
        // Without its end mark and checksum, all of the content is there.
        let open = whole.frame().slice(..whole.frame().len() - 8);
        assert!(matches!(error(open), BatchError::Frame(_)));
    }

    #[test]
    fn a_batch_has_limits_however_small_it_is_compressed() {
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
