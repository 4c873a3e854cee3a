//! Implements `JSON.MERGE`.

use flin_data::operation::{Condition, JsonWrite};

use super::budget::metered;
use super::document::load;
use super::edits::{Edits, check_depth, outermost};
use super::node::{Node, Type};
use super::path::Path;
use super::select::select;
use super::text::Json;
use super::writes::{plan_set, store_if_planned};
use crate::{Args, Result, Tx};

pub(super) fn merge(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let path = Path::parse(tx, args.value()?)?;
    let value = Json::parse(tx, args.value()?)?;

    let write = metered(tx, |tx, budget| {
        budget.add_input(value.text.len());
        let patch = Node::root(&value.text, budget);
        let document = load(tx, key, budget)?;
        let root = document.as_ref().map(|document| Node::root(document, budget));
        let mut matches = root.map(|root| select(root, &path.segments)).unwrap_or_default();

        let Some(root) = root.filter(|_| !matches.is_empty()) else {
            // As in Redis, a new document or member is stored as it is, including its nulls.
            return plan_set(document.as_deref(), &path, &value, Condition::Always, budget);
        };

        if patch.is_object() {
            matches.sort_by_key(|target| target.start);
            matches.dedup_by_key(|target| target.start);
        } else {
            // Any other patch replaces its target, including the matches inside it.
            matches = outermost(matches);
        }

        matches.iter().try_for_each(|target| check_depth(target.depth + value.depth))?;
        plan_merge(root, &mut matches, patch).map(Some)
    })?;
    store_if_planned(tx, key, write, args.name)
}

/// Returns the write that applies `patch` to the `targets`, which must be distinct and in document
/// order. A target inside another one is patched first.
///
/// The inner targets are modified in place, because a copy at each level of a deep document would
/// take up to 128 times their memory.
fn plan_merge(root: Node<'_>, mut targets: &mut [Node<'_>], patch: Node<'_>) -> Result<JsonWrite> {
    let budget = root.budget;
    let mut edits = Edits::default();

    while let [target, rest @ ..] = targets
        && !budget.is_exhausted()
    {
        budget.spend(patch.text().len());

        // Finding the end of a target scans it, which is unnecessary for the last one.
        let end = if rest.is_empty() { target.start } else { target.end() };
        let inner_count = rest.partition_point(|next| next.start < end);
        let inner;
        (inner, targets) = rest.split_at_mut(inner_count);
        if inner.is_empty() {
            merge_into(*target, patch, &mut edits);
            continue;
        }

        // The outer patch depends on the results of the inner ones, so both are applied to a copy.
        let text = target.text();
        inner.iter_mut().for_each(|node| *node = node.within(*target, text));
        let text = plan_merge(Node::root(text, budget), inner, patch)?.applied_to(Some(text))?;
        let copy = Node::root(&text, budget);
        let text = plan_merge(copy, &mut [copy], patch)?.applied_to(Some(&text))?;
        budget.spend(text.len());
        edits.splice(target.start..end, text);
    }
    Ok(JsonWrite::Edit { splices: edits.into_splices(root)? })
}

/// Applies a merge patch (RFC 7396) to `target`.
fn merge_into(target: Node<'_>, patch: Node<'_>, edits: &mut Edits) {
    if !target.is_object() || !patch.is_object() {
        return edits.splice(target.range(), without_nulls(patch));
    }

    let members = target.members();
    let mut remaining = members.len();
    let mut added = Vec::new();
    for change in patch.children() {
        match (members.get(&*change.name()), change.value_type()) {
            (Some(member), Type::Null) => {
                edits.remove(*member);
                remaining = remaining.saturating_sub(1);
            }
            (Some(member), _) => merge_into(*member, change, edits),
            (None, Type::Null) => {}
            (None, _) => added.push(member_without_nulls(change)),
        }
    }

    if !added.is_empty() {
        let separator: &[u8] = if remaining > 0 { b"," } else { b"" };
        edits.append(target, [separator, &added.join(&b',')].concat());
    }
}

/// Returns the result of applying `patch` to a value that is not an object.
fn without_nulls(patch: Node<'_>) -> Vec<u8> {
    if !patch.is_object() {
        return patch.text().to_vec();
    }

    let members = patch.children().filter(|member| member.value_type() != Type::Null);
    let members: Vec<_> = members.map(member_without_nulls).collect();
    [b"{", &members.join(&b',')[..], b"}"].concat()
}

fn member_without_nulls(member: Node<'_>) -> Vec<u8> {
    [member.quoted_name(), b":", &without_nulls(member)].concat()
}
