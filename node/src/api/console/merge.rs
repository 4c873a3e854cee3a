//! Merges pages from several partitions into one ordered page.

/// A partition's items, starting at some position.
pub(super) struct Page<K, T> {
    /// The items, in ascending order of position.
    pub(super) items: Vec<(K, T)>,
    /// A position before which the partition has no further items. `None` if it has no further
    /// items at all.
    pub(super) next: Option<K>,
}

/// Returns the first `count` items from the range that all `pages` cover completely. If several
/// items have the same position, only one is kept.
///
/// Querying every partition from the result's `next` position continues without gaps or duplicates.
pub(super) fn merge<K: Ord, T>(pages: Vec<Page<K, T>>, count: usize) -> Page<K, T> {
    let mut items = Vec::new();
    let mut ends = Vec::new();
    for page in pages {
        items.extend(page.items);
        ends.extend(page.next);
    }

    let next = ends.into_iter().min();
    items.retain(|(position, _)| next.as_ref().is_none_or(|next| position < next));
    items.sort_by(|a, b| a.0.cmp(&b.0));
    items.dedup_by(|a, b| a.0 == b.0);
    let first_left_out = items.drain(count.min(items.len())..).next();
    Page { items, next: first_left_out.map(|(position, _)| position).or(next) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paging_finds_everything_once_and_in_order() {
        let partitions = [vec![1, 2, 3, 4, 9], vec![], vec![2, 7, 8, 20], vec![5]];
        for (each, count) in [(1, 1), (1, 9), (2, 3), (9, 2), (9, 20)] {
            let mut found = Vec::new();
            let mut from = Some(0);
            while let Some(first) = from {
                let page = |all: &Vec<i32>| {
                    let items = all.iter().filter(|position| **position >= first).take(each);
                    let items: Vec<_> = items.map(|position| (*position, ())).collect();
                    Page { next: items.get(each - 1).map(|(last, ())| last + 1), items }
                };
                let merged = merge(partitions.iter().map(page).collect(), count);
                assert!(merged.items.len() <= count);
                found.extend(merged.items.into_iter().map(|(position, ())| position));
                from = merged.next;
            }
            assert_eq!(found, [1, 2, 3, 4, 5, 7, 8, 9, 20]);
        }
    }
}
