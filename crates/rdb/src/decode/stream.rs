//! Reads a stream: listpacks of entries, its counters, and its consumer groups.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::input::Input;
use super::packed::Packed;
use crate::element::{Consumer, Element, EntryId, Group, PendingEntry, StreamState};
use crate::error::Error;
use crate::format::tag::{STREAM_1, STREAM_3, STREAM_4, STREAM_5};
use crate::format::{ENTRY_DELETED, ENTRY_SAME_FIELDS};

/// The most fields of an entry; each takes far more memory than input.
const FIELDS_MAX: usize = 1 << 19;

pub(super) fn read<E: From<Error>>(
    tag: u8,
    input: &mut Input<'_>,
    emit: &mut dyn FnMut(Element) -> Result<(), E>,
) -> Result<(), E> {
    for _ in 0..input.length()? {
        let mut node = Node::read(input)?;
        while !node.packed.is_empty() {
            node.entry()?.map_or(Ok(()), &mut *emit)?;
        }
    }
    emit(Element::StreamState(state(tag, input)?))?;
    (0..input.length()?).try_for_each(|_| emit(Element::Group(group(tag, input)?)))?;
    if tag >= STREAM_4 {
        skip_producers(input)?;
    }
    Ok(())
}

/// Skips what `XADD IDMP` remembers: two limits, the recent entries of each producer, and two counters.
fn skip_producers(input: &mut Input<'_>) -> Result<(), Error> {
    input.skip_lengths(2)?;
    for _ in 0..input.length()? {
        let _producer = input.string()?;
        for _ in 0..input.length()? {
            let (_name, _entry) = (input.string()?, id(input)?);
        }
    }
    input.skip_lengths(2)
}

/// Entries whose ids and field names are stored relative to those of the first.
struct Node {
    first_id: EntryId,
    names: Vec<Bytes>,
    packed: Packed,
}

impl Node {
    fn read(input: &mut Input<'_>) -> Result<Self, Error> {
        let id = input.string()?[..].try_into().map_err(|_| Error::Malformed("an id"))?;
        let mut packed = Packed::listpack(input.string()?)?;
        let (_live, _deleted) = (packed.string()?, packed.string()?);
        let names = counted_strings(&mut packed, 1)?;
        let _terminator = packed.string()?;
        Ok(Self { first_id: EntryId(u128::from_be_bytes(id)), names, packed })
    }

    /// The next entry, unless it is deleted.
    fn entry(&mut self) -> Result<Option<Element>, Error> {
        let flags: i64 = self.packed.number()?;
        let ms = self.first_id.ms().wrapping_add_signed(self.packed.number()?);
        let sequence = self.first_id.sequence().wrapping_add_signed(self.packed.number()?);
        let fields = if flags & ENTRY_SAME_FIELDS == 0 {
            counted_strings(&mut self.packed, 2)?
        } else {
            let pairs = self.names.iter().flat_map(|name| [Ok(name.clone()), self.packed.string()]);
            pairs.collect::<Result<_, _>>()?
        };
        let _size = self.packed.string()?;
        Ok((flags & ENTRY_DELETED == 0).then(|| Element::Entry(EntryId::new(ms, sequence), fields)))
    }
}

/// A number of fields, and their strings.
fn counted_strings(packed: &mut Packed, per_field: usize) -> Result<Vec<Bytes>, Error> {
    match packed.number()? {
        0 => Err(Error::Malformed("an entry of a stream")),
        count @ ..=FIELDS_MAX => (0..count * per_field).map(|_| packed.string()).collect(),
        _ => Err(Error::TooLarge),
    }
}

fn state(tag: u8, input: &mut Input<'_>) -> Result<StreamState, Error> {
    let (length, last_id) = (input.length()?, id(input)?);
    if tag == STREAM_1 {
        return Ok(StreamState { last_id, entries_added: length, ..StreamState::default() });
    }
    let _first_id = id(input)?;
    Ok(StreamState { last_id, max_deleted_id: id(input)?, entries_added: input.length()? })
}

fn group(tag: u8, input: &mut Input<'_>) -> Result<Group, Error> {
    const MALFORMED: Error = Error::Malformed("a consumer group");
    let (name, last_id) = (input.string()?, id(input)?);
    let entries_read = if tag == STREAM_1 { u64::MAX } else { input.length()? };
    let entries_read = Some(entries_read).filter(|count| count.cast_signed() >= 0);
    let mut unassigned = BTreeMap::new();
    for _ in 0..input.length()? {
        let (id, delivered_ms, deliveries) = (raw_id(input)?, input.time_ms()?, input.length()?);
        unassigned.insert(id, PendingEntry { id, delivered_ms, deliveries });
    }
    let mut assign = |input: &mut Input<'_>| {
        let ids = 0..input.length()?;
        ids.map(|_| unassigned.remove(&raw_id(input)?).ok_or(MALFORMED))
            .collect::<Result<Vec<_>, _>>()
    };
    let mut consumers = Vec::new();
    for _ in 0..input.length()? {
        let (name, seen_ms) = (input.string()?, input.time_ms()?);
        if tag >= STREAM_3 {
            let _active_ms = input.time_ms()?;
        }
        consumers.push(Consumer { name, seen_ms, pending: assign(input)? });
    }
    // What `XNACK` has released belongs to a consumer without a name, as `XPENDING` shows it. Any other can claim it at once.
    let released = if tag >= STREAM_5 { assign(input)? } else { Vec::new() };
    if !released.is_empty() {
        consumers.push(Consumer { name: Bytes::new(), seen_ms: 0, pending: released });
    }
    unassigned
        .is_empty()
        .then_some(Group { name, last_id, entries_read, consumers })
        .ok_or(MALFORMED)
}

fn id(input: &mut Input<'_>) -> Result<EntryId, Error> {
    Ok(EntryId::new(input.length()?, input.length()?))
}

fn raw_id(input: &mut Input<'_>) -> Result<EntryId, Error> {
    input.array().map(u128::from_be_bytes).map(EntryId)
}
