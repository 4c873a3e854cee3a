//! Collects a command's changes to a document, and converts them to splices of its text.

use std::ops::Range;

use bytes::Bytes;
use flin_data::operation::{Splice, VALUE_BYTES_MAX};
use flin_resp::Value;

use super::node::Node;
use super::text::{DEPTH_MAX, Json, TOO_DEEP, TOO_LARGE};

/// Changes to one document. They may be added in any order. A change inside a value that another
/// change replaces or removes has no effect.
#[derive(Default)]
pub(super) struct Edits {
    replacements: Vec<(Range<usize>, Bytes)>,
    /// The elements and members to remove, without their commas.
    removals: Vec<Range<usize>>,
}

impl Edits {
    /// Replaces a range of the text. The caller is responsible for commas and for the depth limit.
    pub fn splice(&mut self, range: Range<usize>, text: impl Into<Bytes>) {
        self.replacements.push((range, text.into()));
    }

    /// Inserts `text` before the closing bracket or quote of `node`.
    pub fn append(&mut self, node: Node<'_>, text: impl Into<Bytes>) {
        let closing = node.end() - 1;
        self.splice(closing..closing, text);
    }

    pub fn replace(&mut self, node: Node<'_>, value: &Json) -> Result<(), Value> {
        check_depth(node.depth + value.depth)?;
        self.splice(node.range(), value.text.clone());
        Ok(())
    }

    /// Removes `node` from its array or object.
    pub fn remove(&mut self, node: Node<'_>) {
        let range = node.member_start..node.end();
        match self.removals.last_mut() {
            // Merging early keeps the list short when a command trims a long array.
            Some(last) if last.end + 1 == range.start => last.end = range.end,
            _ => self.removals.push(range),
        }
    }

    /// Returns the splices that apply the changes to the document at `root`, in ascending order.
    pub fn into_splices(self, root: Node<'_>) -> Result<Vec<Splice>, Value> {
        if root.budget.is_exhausted() {
            return Ok(Vec::new());
        }

        let document = root.text();
        let mut changes = self.replacements;
        let removals = with_commas(self.removals, document);
        changes.extend(removals.into_iter().map(|range| (range, Bytes::new())));
        changes.sort_by_key(|(range, _)| (range.start, range.end));

        let mut splices = Vec::with_capacity(changes.len());
        let mut end = 0;
        for (range, inserted) in changes {
            if range.start >= end {
                end = range.end;
                let offset = range.start as u32;
                splices.push(Splice { offset, removed_bytes: range.len() as u32, inserted });
            }
        }

        let length = document.len().saturating_add_signed(Splice::growth(&splices));
        if length > VALUE_BYTES_MAX { Err(TOO_LARGE) } else { Ok(splices) }
    }
}

/// Merges adjacent `removals`, and extends each run by the comma that separates it from a remaining
/// sibling.
fn with_commas(mut removals: Vec<Range<usize>>, document: &[u8]) -> Vec<Range<usize>> {
    removals.sort_by_key(|range| range.start);
    removals.dedup_by(|next, run| {
        let belongs_to_run = next.start <= run.end + 1;
        if belongs_to_run {
            run.end = run.end.max(next.end);
        }
        belongs_to_run
    });

    for run in &mut removals {
        if document[run.end] == b',' {
            run.end += 1;
        } else if document[run.start - 1] == b',' {
            run.start -= 1;
        }
    }
    removals
}

/// Rejects a change that would nest `depth` arrays and objects, if that is too many.
pub(super) fn check_depth(depth: usize) -> Result<(), Value> {
    if depth > DEPTH_MAX { Err(TOO_DEEP) } else { Ok(()) }
}

/// Returns the nodes that are not inside another one of the `nodes`, in document order and without
/// duplicates.
pub(super) fn outermost(mut nodes: Vec<Node<'_>>) -> Vec<Node<'_>> {
    if nodes.len() > 1 {
        nodes.sort_by_key(|node| node.start);
        let mut end = 0;
        nodes.retain(|node| {
            let is_outside = node.start >= end;
            if is_outside {
                end = node.end();
            }
            is_outside
        });
    }
    nodes
}
