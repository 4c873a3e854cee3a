//! One ordered page of the pages of several partitions.

/// What one partition has from some position on.
pub(super) struct Page<K, T> {
    /// In ascending order of their positions.
    pub(super) items: Vec<(K, T)>,
    /// The partition has no other items before this position; `None`: none at all.
    pub(super) next: Option<K>,
}

/// The first `count` items up to where all `pages` are complete. Of items with the same position
/// one is kept.
///
/// Asking every partition from the `next` of the result on continues without a gap or a repetition.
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
                    let items = all.iter().filter(|it| **it >= first).take(each);
                    let items: Vec<_> = items.map(|it| (*it, ())).collect();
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
