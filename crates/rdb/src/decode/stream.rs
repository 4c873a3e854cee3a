//! Reads a stream, which consists of listpacks of entries, counters and consumer groups.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::input::{Emit, Input};
use super::packed::Packed;
use crate::element::{Consumer, ConsumerGroup, Element, EntryId, PendingEntry, StreamState};
use crate::error::Error;
use crate::format::tag::{STREAM_1, STREAM_3, STREAM_4, STREAM_5};
use crate::format::{ENTRY_DELETED, ENTRY_SAME_FIELDS};

/// The maximum number of fields in an entry. It is limited because a field uses far more memory
/// than it occupies in the input.
const FIELDS_MAX: usize = 1 << 19;
const MALFORMED_STREAM: Error = Error::Malformed("a stream");

pub(super) fn read<E: From<Error>>(tag: u8, input: &mut Input<'_>, emit: Emit<E>) -> Result<(), E> {
    let mut length = 0;
    let mut last_id = None;
    for _ in 0..input.length()? {
        let mut node = Node::read(input)?;
        for _ in 0..node.entries {
            let Some((id, fields)) = node.entry()? else { continue };
            if last_id.replace(id) >= Some(id) {
                return Err(MALFORMED_STREAM.into());
            }
            length += 1;
            emit(Element::Entry(id, fields))?;
        }
        if !node.packed.is_empty() {
            return Err(MALFORMED_STREAM.into());
        }
    }

    emit(Element::StreamState(state(tag, length, input)?))?;
    (0..input.length()?).try_for_each(|_| emit(Element::Group(group(tag, input)?)))?;
    if tag >= STREAM_4 {
        skip_producers(input)?;
    }
    Ok(())
}

/// Skips the state that `XADD IDMP` keeps: two limits, each producer's recent entries, and two
/// counters.
fn skip_producers(input: &mut Input<'_>) -> Result<(), Error> {
    input.skip_lengths(2)?;
    for _ in 0..input.length()? {
        let _producer = input.string()?;
        for _ in 0..input.length()? {
            let _name = input.string()?;
            let _entry = id(input)?;
        }
    }
    input.skip_lengths(2)
}

/// A block of entries whose ids and field names are stored relative to the first entry.
struct Node {
    first_id: EntryId,
    /// The number of entries, including deleted entries.
    entries: u64,
    names: Vec<Bytes>,
    packed: Packed,
}

impl Node {
    fn read(input: &mut Input<'_>) -> Result<Self, Error> {
        let id = input.string()?[..].try_into().map_err(|_| Error::Malformed("an id"))?;
        let mut packed = Packed::listpack(input.string()?)?;
        let live: u32 = packed.number()?;
        let deleted: u32 = packed.number()?;
        let names = counted_strings(&mut packed, 1)?;
        if packed.string()? != "0" {
            return Err(MALFORMED_STREAM);
        }
        let entries = u64::from(live) + u64::from(deleted);
        Ok(Self { first_id: EntryId(u128::from_be_bytes(id)), entries, names, packed })
    }

    /// Reads the next entry. Returns `None` if the entry is marked as deleted.
    fn entry(&mut self) -> Result<Option<(EntryId, Vec<Bytes>)>, Error> {
        let flags: i64 = self.packed.number()?;
        let ms = self.first_id.ms().wrapping_add_signed(self.packed.number()?);
        let sequence = self.first_id.sequence().wrapping_add_signed(self.packed.number()?);
        let fields = if flags & ENTRY_SAME_FIELDS == 0 {
            counted_strings(&mut self.packed, 2)?
        } else {
            let pairs = self.names.iter().flat_map(|name| [Ok(name.clone()), self.packed.string()]);
            pairs.collect::<Result<_, _>>()?
        };

        // An entry ends with the number of listpack items that it consists of.
        let parts =
            if flags & ENTRY_SAME_FIELDS == 0 { 4 + fields.len() } else { 3 + self.names.len() };
        if self.packed.number::<usize>()? != parts {
            return Err(MALFORMED_STREAM);
        }
        Ok((flags & ENTRY_DELETED == 0).then_some((EntryId::new(ms, sequence), fields)))
    }
}

/// Reads a field count, followed by `per_field` strings for each field.
fn counted_strings(packed: &mut Packed, per_field: usize) -> Result<Vec<Bytes>, Error> {
    match packed.number()? {
        0 => Err(Error::Malformed("an entry of a stream")),
        count @ ..=FIELDS_MAX => (0..count * per_field).map(|_| packed.string()).collect(),
        _ => Err(Error::TooLarge),
    }
}

/// Reads the counters of a stream that has `length` entries.
fn state(tag: u8, length: u64, input: &mut Input<'_>) -> Result<StreamState, Error> {
    if input.length()? != length {
        return Err(MALFORMED_STREAM);
    }
    let last_id = id(input)?;
    if tag == STREAM_1 {
        return Ok(StreamState { last_id, entries_added: length, ..StreamState::default() });
    }
    let _first_id = id(input)?;
    Ok(StreamState { last_id, max_deleted_id: id(input)?, entries_added: input.length()? })
}

fn group(tag: u8, input: &mut Input<'_>) -> Result<ConsumerGroup, Error> {
    const MALFORMED: Error = Error::Malformed("a consumer group");
    let name = input.string()?;
    let last_id = id(input)?;
    let entries_read = if tag == STREAM_1 { u64::MAX } else { input.length()? };
    let entries_read = Some(entries_read).filter(|count| count.cast_signed() >= 0);

    // The group lists all pending entries first, and each consumer then lists the ids that it owns.
    let mut unassigned = BTreeMap::new();
    for _ in 0..input.length()? {
        let id = raw_id(input)?;
        let delivered_ms = input.time_ms()?;
        let deliveries = input.length()?;
        unassigned.insert(id, PendingEntry { id, delivered_ms, deliveries });
    }
    let mut assign = |input: &mut Input<'_>| {
        let ids = 0..input.length()?;
        ids.map(|_| unassigned.remove(&raw_id(input)?).ok_or(MALFORMED))
            .collect::<Result<Vec<_>, _>>()
    };

    let mut consumers = Vec::new();
    for _ in 0..input.length()? {
        let name = input.string()?;
        let seen_ms = input.time_ms()?;
        if tag >= STREAM_3 {
            let _active_ms = input.time_ms()?;
        }
        consumers.push(Consumer { name, seen_ms, pending: assign(input)? });
    }

    // Entries released by `XNACK` belong to an unnamed consumer, which is how `XPENDING` shows
    // them. Any other consumer can claim them immediately.
    let released = if tag >= STREAM_5 { assign(input)? } else { Vec::new() };
    if !released.is_empty() {
        consumers.push(Consumer { name: Bytes::new(), seen_ms: 0, pending: released });
    }

    let group = ConsumerGroup { name, last_id, entries_read, consumers };
    if unassigned.is_empty() { Ok(group) } else { Err(MALFORMED) }
}

fn id(input: &mut Input<'_>) -> Result<EntryId, Error> {
    Ok(EntryId::new(input.length()?, input.length()?))
}

fn raw_id(input: &mut Input<'_>) -> Result<EntryId, Error> {
    input.array().map(u128::from_be_bytes).map(EntryId)
}
