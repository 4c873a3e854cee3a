//! The writes to JSON documents.

use bytes::Bytes;

use crate::codec::wire;
use crate::limits::VALUE_BYTES_MAX;
use crate::refusal::{Refusal, check_value};

/// A write to a JSON document. It preserves the key's expiry, and returns `Ok`. The caller is
/// responsible for keeping the text valid.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JsonWrite {
    /// Creates or replaces the document.
    Set { text: Bytes } = 1,
    /// Changes parts of an existing document. The splices must be in ascending order and must not
    /// overlap.
    Edit { splices: Vec<Splice> } = 2,
}

/// The replacement of one range of a document's text.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Splice {
    /// The start of the range, as an offset into the text before any splice is applied.
    pub offset: u32,
    /// The length of the range.
    pub removed_bytes: u32,
    /// The text that replaces the range.
    pub inserted: Bytes,
}

impl JsonWrite {
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            JsonWrite::Set { text } => check_value(text),
            JsonWrite::Edit { .. } => Ok(()),
        }
    }

    pub(crate) fn grows(&self) -> bool {
        match self {
            JsonWrite::Set { .. } => true,
            JsonWrite::Edit { splices } => Splice::growth(splices) > 0,
        }
    }

    /// Returns the text of the document after this write. `old` is its current text, if it exists.
    ///
    /// # Errors
    /// Rejects splices that do not fit the document, and a result that exceeds the value limit.
    pub fn applied_to(&self, old: Option<&[u8]>) -> Result<Bytes, Refusal> {
        let splices = match self {
            JsonWrite::Set { text } => return Ok(text.clone()),
            JsonWrite::Edit { splices } => splices,
        };

        let old = old.ok_or(Refusal::NoSuchKey)?;
        let length = old.len().checked_add_signed(Splice::growth(splices));
        let length = length.ok_or(Refusal::OffsetOutOfRange)?;
        if length > VALUE_BYTES_MAX {
            return Err(Refusal::ValueTooLong);
        }

        let mut text = Vec::with_capacity(length);
        let mut position = 0;
        for splice in splices {
            let start = splice.offset as usize;
            text.extend_from_slice(old.get(position..start).ok_or(Refusal::OffsetOutOfRange)?);
            text.extend_from_slice(&splice.inserted);
            position = start + splice.removed_bytes as usize;
        }
        text.extend_from_slice(old.get(position..).ok_or(Refusal::OffsetOutOfRange)?);
        Ok(text.into())
    }
}

impl Splice {
    /// Returns the number of bytes by which `splices` lengthen a text, which may be negative.
    pub fn growth(splices: &[Splice]) -> isize {
        let growth =
            |splice: &Splice| splice.inserted.len() as isize - splice.removed_bytes as isize;
        splices.iter().map(growth).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edit(splices: &[(u32, u32, &'static str)]) -> JsonWrite {
        let splice = |&(offset, removed_bytes, inserted): &(u32, u32, &'static str)| Splice {
            offset,
            removed_bytes,
            inserted: inserted.into(),
        };
        JsonWrite::Edit { splices: splices.iter().map(splice).collect() }
    }

    #[test]
    fn offsets_refer_to_the_original_text() {
        let write = edit(&[(1, 1, "100"), (3, 2, ""), (6, 0, ",4")]);
        assert_eq!(write.applied_to(Some(b"[1,2,3]")), Ok("[100,3,4]".into()));
    }

    #[test]
    fn splices_that_overlap_or_exceed_the_text_are_rejected() {
        for splices in [&[(1, 3, ""), (2, 1, "")][..], &[(8, 0, "")], &[(6, 2, "")], &[(0, 9, "")]]
        {
            let result = edit(splices).applied_to(Some(b"[1,2,3]"));
            assert_eq!(result, Err(Refusal::OffsetOutOfRange), "{splices:?}");
        }
    }

    #[test]
    fn only_an_edit_that_lengthens_the_text_needs_space() {
        assert!(edit(&[(1, 1, "10")]).grows());
        assert!(!edit(&[(1, 1, "10"), (2, 2, "")]).grows());
    }
}
