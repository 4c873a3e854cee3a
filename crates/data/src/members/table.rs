//! Modifies a hash or set that is either packed into its record or stored as rows, and converts
//! between the two layouts.

use bytes::Bytes;

use crate::apply::collection::Collection;
use crate::collection::Elements;
use crate::keys::{Extent, Layout};
use crate::members::expiry::apply::ExpiringHash;
use crate::members::layout::{decode, element_of, encode, value_of};
use crate::members::packed::{self, Packed};
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

/// Scans have to skip the tombstones of removed rows. Once there are this many tombstones per
/// remaining row, the rows are moved to a new namespace.
const TOMBSTONES_PER_ROW: u64 = 4;
const TOMBSTONES_MIN: u64 = 64;
/// The maximum amount of data that one write moves. The tombstones of larger collections are left
/// to the engine's compactions.
const MOVED_ROWS_MAX: u64 = 2_048;
const MOVED_BYTES_MAX: u64 = 1 << 20;

pub(super) struct MemberTable<'o> {
    pub rows: ExpiringHash<'o>,
    /// All members, if they are packed into the record.
    pub packed: Option<Packed>,
}

impl<'o> MemberTable<'o> {
    pub fn open(collection: Collection<'o>, now: Timestamp) -> Result<Self> {
        let packed = collection.uses_blocks().then(|| Packed::decode(collection.metadata.clone()));
        Ok(MemberTable { packed: packed.transpose()?, rows: ExpiringHash::new(collection, now) })
    }

    pub fn get(&self, member: &[u8]) -> Result<Option<Bytes>> {
        match &self.packed {
            Some(packed) => Ok(packed.get(member)),
            None => value_of(&self.rows.collection, member),
        }
    }

    /// Inserts or replaces a member. Returns whether the member is new.
    pub fn put(&mut self, member: &[u8], value: Bytes) -> Result<bool> {
        if member.len() + value.len() > packed::BYTES_MAX {
            self.unpack();
        }
        let Some(packed) = &mut self.packed else {
            return self.rows.collection.put(element_of(member), encode(member, value));
        };
        let is_new = packed.put(member, &value);
        self.rows.collection.is_changed = true;
        if !packed.fits() {
            self.unpack();
        }
        Ok(is_new)
    }

    /// Works like [`MemberTable::put`], but changes nothing if the member exists.
    pub fn put_if_absent(&mut self, member: &[u8], value: Bytes) -> Result<bool> {
        if let Some(packed) = &self.packed {
            return Ok(packed.get(member).is_none() && self.put(member, value)?);
        }
        let element = element_of(member);
        let is_new = self.rows.collection.get(&element)?.is_none();
        if is_new {
            self.rows.collection.insert_new(element, encode(member, value));
        }
        Ok(is_new)
    }

    /// Removes a member. Returns whether the member existed.
    pub fn remove(&mut self, member: &[u8]) -> Result<bool> {
        let existed = match &mut self.packed {
            Some(packed) => packed.remove(member),
            None => self.rows.collection.remove(element_of(member))?.is_some(),
        };
        self.rows.collection.is_changed |= existed;
        Ok(existed)
    }

    /// Moves each packed member into its own row.
    pub fn unpack(&mut self) {
        let Some(packed) = self.packed.take() else { return };
        let collection = &mut self.rows.collection;
        collection.layout = Layout::Plain;
        for (member, value) in packed.pairs() {
            collection.insert_new(element_of(member), Bytes::copy_from_slice(value));
        }
    }

    /// Updates the record, and returns the same count as [`ExpiringHash::finish`].
    pub fn finish(mut self) -> Result<usize> {
        let collection = &mut self.rows.collection;
        match self.packed {
            _ if !collection.is_changed => {}
            Some(packed) => collection.set_blocks(packed.into_bytes()),
            None if collection.allows_format_3() && collection.extent.count > 0 => {
                compact(collection)?
            }
            None => {}
        }
        self.rows.finish()
    }
}

/// Packs the rows into the record if there are few of them, or moves them to a new namespace if
/// there are many tombstones.
fn compact(collection: &mut Collection<'_>) -> Result<()> {
    let Extent { count, bytes, .. } = collection.extent;
    let tombstones = collection.extent.tombstones();
    // Use half of the limits, so that a collection near the limits does not switch layouts on every
    // write.
    let is_small = count <= packed::MEMBERS_MAX as u64 / 2 && bytes <= packed::BYTES_MAX as u64 / 2;
    let is_movable = count <= MOVED_ROWS_MAX && bytes <= MOVED_BYTES_MAX;

    if is_small && collection.field_expiries.is_none() {
        let mut packed = Packed::decode(Bytes::new())?;
        for (element, stored) in collection.take_all()? {
            let (member, value) = decode(&element, &stored);
            packed.put(&member, value);
        }
        collection.set_blocks(packed.into_bytes());
    } else if is_movable && tombstones > TOMBSTONES_MIN + TOMBSTONES_PER_ROW * count {
        // Inserting the first element into the emptied collection starts a new namespace.
        for (element, value) in collection.take_all()? {
            collection.insert_new(element, value);
        }
    }
    Ok(())
}
