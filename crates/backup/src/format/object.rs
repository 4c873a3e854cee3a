//! The stored form of an object. It consists of a Zstandard frame, which is encrypted if there is a
//! key, followed by its XXH3-64 checksum (big endian).
//!
//! Both the checksum and the encryption cover the object's name, so that one object cannot be
//! substituted for another.

use bytes::Bytes;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::error::{Error, Result};
use crate::format::key::Key;

/// The fastest regular Zstandard compression level.
const COMPRESSION_LEVEL: i32 = 1;
/// The maximum size of an object, which has to fit the largest log entry.
const OBJECT_BYTES_MAX: u64 = 272 << 20;

pub(crate) fn encode(name: &str, key: Option<&Key>, payload: &[u8]) -> Result<Bytes> {
    let compressed = zstd::bulk::compress(payload, COMPRESSION_LEVEL);
    let mut content =
        compressed.map_err(|error| Error::storage(format!("compress {name}"), error))?;
    if let Some(key) = key {
        content = key.seal(name.as_bytes(), content);
    }
    content.extend(checksum(name, &content));
    Ok(content.into())
}

pub(crate) fn decode(name: &str, key: Option<&Key>, object: Bytes) -> Result<Bytes> {
    let mut object = Vec::from(object);
    let content = verify_checksum(name, &mut object)?;
    let frame = match key {
        Some(key) => key
            .open(name.as_bytes(), content)
            .ok_or_else(|| Error::damaged(name, "it was altered"))?,
        None => content,
    };

    let bytes = zstd::zstd_safe::get_frame_content_size(frame).ok().flatten().unwrap_or(0);
    check_size(name, bytes)?;
    let payload = zstd::bulk::decompress(frame, bytes as usize);
    payload.map(Bytes::from).map_err(|error| Error::damaged(name, error))
}

/// Verifies the object's checksum, and returns the object without it. This does not require the
/// key.
pub(crate) fn verify_checksum<'a>(name: &str, object: &'a mut [u8]) -> Result<&'a mut [u8]> {
    match object.split_last_chunk_mut() {
        Some((content, sum)) if *sum == checksum(name, content) => Ok(content),
        _ => Err(Error::damaged(name, "its checksum is wrong")),
    }
}

/// Rejects an object that is larger than any valid object, before memory is allocated for it.
pub(crate) fn check_size(name: &str, bytes: u64) -> Result<()> {
    if bytes > OBJECT_BYTES_MAX { Err(Error::damaged(name, "it is too large")) } else { Ok(()) }
}

fn checksum(name: &str, content: &[u8]) -> [u8; 8] {
    xxh3_64_with_seed(content, xxh3_64(name.as_bytes())).to_be_bytes()
}
