//! A counted B+ tree, which stores a sequence of entries that are read and modified by rank. Each
//! access costs one point read per level.
//!
//! The record's metadata consists of the last assigned node id and the root node.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::mem;
use std::ops::{ControlFlow, Range};
use std::rc::Rc;

use bytes::Bytes;

use crate::apply::collection::Collection;
use crate::codec::{Decoder, put_varint};
use crate::collection::Elements;
use crate::sorted_set::layout::{Entry, corruption_error, node_element};
use crate::sorted_set::node::Node;
use flin_storage::engine::Result;
use flin_storage::merge::Direction;

/// A handle to the tree for the duration of one operation.
pub(super) struct Tree<E> {
    pub elements: E,
    root: Rc<Node>,
    last_id: u64,
    /// The node cache, which ensures that an operation reads and writes each node at most once.
    cache: RefCell<BTreeMap<u64, CachedNode>>,
    is_changed: bool,
}

#[derive(Default)]
struct CachedNode {
    /// The node, or `None` if it has been removed.
    node: Option<Rc<Node>>,
    /// The size of the node's stored element, or `None` if the node is new.
    stored_bytes: Option<usize>,
    is_dirty: bool,
}

type VisitEntry<'a> = &'a mut dyn FnMut(Entry<'_>) -> Result<ControlFlow<()>>;

impl<E: Elements> Tree<E> {
    pub fn open(metadata: Bytes, elements: E) -> Result<Self> {
        let (last_id, root) = if metadata.is_empty() {
            (0, Node::empty(0))
        } else {
            let mut input = Decoder::new(metadata);
            (input.varint().map_err(|_| corruption_error())?, Node::decode(&input.rest())?)
        };
        let root = Rc::new(root);
        let cache = RefCell::default();
        Ok(Tree { elements, root, last_id, cache, is_changed: false })
    }

    pub fn count(&self) -> u64 {
        self.root.count()
    }

    /// Returns the root if it is the only node that the tree has ever had.
    pub fn inline_leaf(&self) -> Option<&Node> {
        (self.last_id == 0).then_some(&*self.root)
    }

    /// Returns the rank of the first entry that does not satisfy `is_before`.
    pub fn partition_point(&self, is_before: impl Fn(Entry<'_>) -> Result<bool>) -> Result<u64> {
        let mut node = self.root.clone();
        let mut rank = 0;
        loop {
            let slot = node.partition_point(&is_before)?;
            if node.is_leaf() || slot == 0 {
                return Ok(rank + slot as u64);
            }
            rank += node.count_before(slot - 1);
            node = self.child(&node, slot - 1)?;
        }
    }

    /// Visits the entries in `ranks`, all of which must exist.
    pub fn visit(
        &self,
        mut ranks: Range<u64>,
        direction: Direction,
        visit: VisitEntry<'_>,
    ) -> Result<()> {
        let mut leaf = self.root.clone();
        let mut leaf_ranks = 0..0;
        for rank in direction.order(&mut ranks) {
            if !leaf_ranks.contains(&rank) {
                (leaf, leaf_ranks) = self.leaf(rank)?;
            }
            if visit(leaf.entry((rank - leaf_ranks.start) as usize))?.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Returns the leaf that contains `rank`, along with the range of ranks that it covers.
    fn leaf(&self, rank: u64) -> Result<(Rc<Node>, Range<u64>)> {
        let mut node = self.root.clone();
        let mut first = 0;
        while !node.is_leaf() {
            let (slot, within) = node.locate(rank - first);
            node = self.child(&node, slot)?;
            first = rank - within;
        }
        let ranks = first..first + node.count();
        Ok((node, ranks))
    }

    fn child(&self, parent: &Node, slot: usize) -> Result<Rc<Node>> {
        let child = parent.child(slot);
        if let Some(cached) = self.cache.borrow().get(&child.id) {
            let node = cached.node.clone();
            return node
                .filter(|node| node.height() < parent.height())
                .ok_or_else(corruption_error);
        }

        let bytes = self.elements.get(&node_element(child.id))?.ok_or_else(corruption_error)?;
        let node = Rc::new(Node::decode(&bytes)?);
        if node.height() != parent.height() - 1 || node.count() != child.count {
            return Err(corruption_error());
        }

        let stored_bytes = Some(bytes.len());
        let cached = CachedNode { node: Some(node.clone()), stored_bytes, is_dirty: false };
        self.cache.borrow_mut().insert(child.id, cached);
        Ok(node)
    }
}

impl Tree<Collection<'_>> {
    pub fn insert(&mut self, rank: u64, entry: Entry<'_>) -> Result<()> {
        self.edit(rank, |leaf, slot| leaf.put(slot..slot, entry, &[]))
    }

    /// Removes an entry and returns its encoded form.
    pub fn remove(&mut self, rank: u64) -> Result<Vec<u8>> {
        let remove = |leaf: &mut Node, slot| {
            let entry = (slot < leaf.slot_count()).then(|| leaf.entry(slot).encode())?;
            leaf.remove(slot);
            Some(entry)
        };
        self.edit(rank, remove)?.ok_or_else(corruption_error)
    }

    /// Removes all entries, along with all other elements of the collection.
    pub fn clear(&mut self) {
        self.elements.clear();
        self.root = Node::empty(0).into();
        (self.last_id, self.cache) = Default::default();
        self.is_changed = true;
    }

    /// Writes the changed nodes and the record.
    pub fn finish(self) {
        let Tree { mut elements, root, last_id, cache, is_changed: true } = self else { return };
        for (id, cached) in cache.into_inner().into_iter().filter(|(_, cached)| cached.is_dirty) {
            let element = node_element(id);
            let bytes = cached.node.map(|node| Rc::unwrap_or_clone(node).into_bytes().into());
            match (cached.stored_bytes, bytes) {
                (None, Some(bytes)) => elements.insert_new(element, bytes),
                (Some(old), Some(bytes)) => elements.replace(element, old, bytes),
                (Some(old), None) => elements.remove_existing(element, old),
                (None, None) => {}
            }
        }

        elements.metadata = Bytes::new();
        if root.slot_count() > 0 {
            let mut head = Vec::new();
            put_varint(&mut head, last_id);
            let mut bytes = Rc::unwrap_or_clone(root).into_bytes();
            bytes.splice(..0, head);
            elements.metadata = bytes.into();
        }
        elements.touch();
    }

    /// Calls `edit` with the leaf and the slot of `rank`, then rebalances the tree.
    fn edit<T>(&mut self, rank: u64, edit: impl FnOnce(&mut Node, usize) -> T) -> Result<T> {
        let mut root = mem::replace(&mut self.root, Node::empty(0).into());
        let result = self.edit_below(Rc::make_mut(&mut root), rank, edit)?;

        // Add a level if the root is too large, or remove one if the root has a single child.
        if root.is_overfull() {
            let mut parent = Node::empty(root.height() + 1);
            let id = self.new_id();
            self.attach(&mut parent, 0..0, id, root);
            root = parent.into();
        } else if !root.is_leaf() && root.slot_count() == 1 {
            root = self.take_child(&root, 0)?;
        }
        self.root = root;
        self.is_changed = true;
        Ok(result)
    }

    fn edit_below<T>(
        &mut self,
        node: &mut Node,
        rank: u64,
        edit: impl FnOnce(&mut Node, usize) -> T,
    ) -> Result<T> {
        if node.is_leaf() {
            return Ok(edit(node, rank as usize));
        }

        let (slot, rank) = node.locate(rank);
        let id = node.child(slot).id;
        let mut child = self.take_child(node, slot)?;
        let result = self.edit_below(Rc::make_mut(&mut child), rank, edit)?;

        // Merge an underfull child with its next sibling, or with its previous sibling if it is the
        // last child.
        let mut slots = slot..slot + 1;
        if child.is_underfull() && slots.end < node.slot_count() {
            let next = self.take_child(node, slots.end)?;
            Rc::make_mut(&mut child).append(&next);
            slots.end += 1;
        } else if child.is_underfull() && slot > 0 {
            slots.start -= 1;
            let next = mem::replace(&mut child, self.take_child(node, slots.start)?);
            Rc::make_mut(&mut child).append(&next);
        }
        self.attach(node, slots, id, child);
        Ok(result)
    }

    /// Removes a child's node from the tree and returns it. The caller must replace its slot.
    fn take_child(&mut self, parent: &Node, slot: usize) -> Result<Rc<Node>> {
        let child = self.child(parent, slot)?;
        self.set_node(parent.child(slot).id, None);
        Ok(child)
    }

    /// Puts a child in the place of `slots`, splitting it in two if it is too large.
    fn attach(&mut self, parent: &mut Node, mut slots: Range<usize>, id: u64, mut child: Rc<Node>) {
        if child.is_overfull() {
            let second_id = self.new_id();
            self.attach(parent, slots.clone(), second_id, Rc::make_mut(&mut child).split().into());
            slots.end = slots.start;
        }
        parent.put_child(slots, id, &child);
        self.set_node(id, Some(child));
    }

    fn set_node(&mut self, id: u64, node: Option<Rc<Node>>) {
        let cached = self.cache.get_mut().entry(id).or_default();
        cached.node = node;
        cached.is_dirty = true;
    }

    fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}
