//! Writes a stream in the Redis 7.0 format.

use bytes::{BufMut, Bytes};

use super::flavor::Flavor;
use super::output::{Listpack, put_length, put_string};
use crate::element::{ConsumerGroup, EntryId, StreamState};
use crate::format::ENTRY_SAME_FIELDS;

// These limits match the Redis defaults.
const NODE_ENTRIES_MAX: usize = 100;
const NODE_BYTES_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct StreamEncoder {
    flavor: Flavor,
    /// The entries that have not been written yet. `node_bytes` is their total size.
    node: Vec<(EntryId, Vec<Bytes>)>,
    node_bytes: usize,
    nodes: u64,
    length: u64,
    first_id: Option<EntryId>,
    pub(super) state: StreamState,
    pub(super) groups: Vec<ConsumerGroup>,
}

impl StreamEncoder {
    pub(super) fn new(flavor: Flavor) -> Self {
        Self { flavor, ..Self::default() }
    }

    pub(super) fn entry(&mut self, id: EntryId, fields: Vec<Bytes>, out: &mut Vec<u8>) {
        self.first_id.get_or_insert(id);
        self.length += 1;
        self.node_bytes += fields.iter().map(Bytes::len).sum::<usize>();
        self.node.push((id, fields));
        if self.node.len() >= NODE_ENTRIES_MAX || self.node_bytes >= NODE_BYTES_MAX {
            self.put_node(out);
        }
    }

    /// Writes the rest of the stream. Returns the number of nodes, which the caller must write
    /// before everything else.
    pub(super) fn finish(&mut self, out: &mut Vec<u8>) -> u64 {
        self.put_node(out);
        put_length(self.length, out);
        put_id(self.state.last_id, out);
        put_id(self.first_id.unwrap_or_default(), out);
        put_id(self.state.max_deleted_id, out);
        put_length(self.state.entries_added, out);
        put_length(self.groups.len() as u64, out);
        self.groups.iter().for_each(|group| put_group(group, out));
        self.nodes
    }

    fn put_node(&mut self, out: &mut Vec<u8>) {
        let Some((first_id, first_fields)) = self.node.first() else { return };
        let names = first_fields.iter().step_by(2);
        let mut pack = Listpack::new(self.flavor.back_length());

        let deleted = 0;
        let terminator = 0;
        pack.integer(self.node.len() as i64);
        pack.integer(deleted);
        pack.integer(names.len() as i64);
        names.clone().for_each(|name| pack.string(name));
        pack.integer(terminator);

        for (id, fields) in &self.node {
            let is_same = fields.iter().step_by(2).eq(names.clone());
            let count = fields.len() as i64 / 2;
            pack.integer(if is_same { ENTRY_SAME_FIELDS } else { 0 });
            pack.integer(id.ms().wrapping_sub(first_id.ms()).cast_signed());
            pack.integer(id.sequence().wrapping_sub(first_id.sequence()).cast_signed());
            // An entry ends with the number of listpack items that it consists of.
            if is_same {
                fields.iter().skip(1).step_by(2).for_each(|value| pack.string(value));
                pack.integer(3 + count);
            } else {
                pack.integer(count);
                fields.iter().for_each(|string| pack.string(string));
                pack.integer(4 + 2 * count);
            }
        }

        put_string(&first_id.0.to_be_bytes(), out);
        pack.put(out);
        self.nodes += 1;
        self.node.clear();
        self.node_bytes = 0;
    }
}

fn put_group(group: &ConsumerGroup, out: &mut Vec<u8>) {
    put_string(&group.name, out);
    put_id(group.last_id, out);
    put_length(group.entries_read.unwrap_or(u64::MAX), out);

    let pending = group.consumers.iter().flat_map(|consumer| &consumer.pending);
    put_length(pending.clone().count() as u64, out);
    for entry in pending {
        out.put_u128(entry.id.0);
        out.put_u64_le(entry.delivered_ms);
        put_length(entry.deliveries, out);
    }

    put_length(group.consumers.len() as u64, out);
    for consumer in &group.consumers {
        put_string(&consumer.name, out);
        out.put_u64_le(consumer.seen_ms);
        put_length(consumer.pending.len() as u64, out);
        consumer.pending.iter().for_each(|entry| out.put_u128(entry.id.0));
    }
}

fn put_id(id: EntryId, out: &mut Vec<u8>) {
    put_length(id.ms(), out);
    put_length(id.sequence(), out);
}
