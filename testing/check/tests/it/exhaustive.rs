//! Compares the register rules with a brute-force search over all orders of the writes, on small
//! histories.

use flin_check::{History, Outcome, Read, Write, check};
use proptest::prelude::*;

/// Returns whether some order of the writes explains `read`. This follows the definition directly,
/// so it takes exponential time but is easy to trust.
fn has_linearization(writes: &[Write], read: &Read) -> bool {
    let possible: Vec<&Write> = writes.iter().filter(|w| w.outcome != Outcome::Failed).collect();
    has_valid_extension(&possible, &mut Vec::new(), read)
}

/// Tries every valid way to extend `done`, the sequence of writes that took effect before the read.
/// Returns whether any of them explains the read.
fn has_valid_extension<'a>(all: &[&'a Write], done: &mut Vec<&'a Write>, read: &Read) -> bool {
    let seen = done.last().and_then(|w| w.value.as_ref());
    let missing = all.iter().filter(|w| !done.iter().any(|d| std::ptr::eq(*d, **w)));
    let missing: Vec<_> = missing.copied().collect();

    // The read may come next, unless a write that was acknowledged before the read's invocation is
    // still missing.
    let due = |w: &&Write| w.outcome == Outcome::Acknowledged && w.to < read.from;
    if !missing.iter().any(due) && seen == read.value.as_ref() {
        return true;
    }

    missing.iter().any(|next| {
        // This write may come next only if neither the read nor any missing write completed before
        // it was invoked.
        let ended = |w: &&Write| w.outcome == Outcome::Acknowledged && w.to < next.from;
        if missing.iter().any(ended) || read.to < next.from {
            return false;
        }
        done.push(next);
        let found = has_valid_extension(all, done, read);
        done.pop();
        found
    })
}

fn outcome() -> impl Strategy<Value = Outcome> {
    prop_oneof![
        3 => Just(Outcome::Acknowledged),
        2 => Just(Outcome::Unknown),
        1 => Just(Outcome::Failed),
    ]
}

fn writes() -> impl Strategy<Value = Vec<Write>> {
    let write_parts = (any::<bool>(), 0_u64..12, 0_u64..6, outcome());
    proptest::collection::vec(write_parts, 0..5).prop_map(|parts| {
        let named = parts.into_iter().enumerate();
        named
            .map(|(i, (removes, from, length, outcome))| Write {
                key: "k".to_owned(),
                value: (!removes || i % 2 == 0).then(|| format!("v{i}")),
                from,
                to: from + length,
                outcome,
            })
            .collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]

    #[test]
    fn rules_agree_with_a_search_over_all_orders(
        writes in writes(),
        seen in proptest::option::of(0_usize..6),
        from in 0_u64..20,
        length in 0_u64..6,
    ) {
        let value = seen.map(|i| format!("v{i}"));
        let read = Read { key: "k".to_owned(), value, from, to: from + length };
        let mut history = History::default();
        history.extend(writes.iter().cloned().map(Into::into));
        history.push(read.clone());
        let verdict = check(&history).expect("values are unique");
        let reported =
            verdict.anomalies.iter().any(|f| f.kind != flin_check::AnomalyKind::NeverRead);
        prop_assert_eq!(!reported, has_linearization(&writes, &read), "{}", verdict);
    }
}
