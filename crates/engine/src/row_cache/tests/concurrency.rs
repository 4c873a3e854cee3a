//! Tests with readers that run while rows are written and flushed.

use super::*;

#[test]
fn readers_see_whole_batches_in_order_while_rows_are_flushed() {
    const BATCHES: u32 = 20_000;
    let engine =
        RowCache::with_flusher(MemoryEngine::new(), options_sealing_at(2 * ROW_OVERHEAD_BYTES))
            .expect("a thread");
    let number =
        |value: &[u8]| -> u32 { String::from_utf8_lossy(value).parse().expect("a number") };

    thread::scope(|scope| {
        scope.spawn(|| {
            for batch in 1..=BATCHES {
                let value = Bytes::from(batch.to_string());
                let put = |key| Edit::Put { key: Bytes::from_static(key), value: value.clone() };
                let edits = vec![put(b"one"), put(b"two")];
                engine.write(WriteBatch { edits }).expect("write");
            }
        });
        for key in [b"one", b"two"] {
            scope.spawn(|| {
                let mut last = 0;
                while last < BATCHES {
                    let current = engine.get(key).expect("get").map_or(0, |value| number(&value));
                    assert!(current >= last, "{current} after {last}");
                    last = current;
                }
            });
        }
        scope.spawn(|| {
            let mut last = 0;
            while last < BATCHES {
                let pairs = content(&engine);
                let Some((_, first)) = pairs.first() else { continue };
                assert!(
                    pairs.iter().all(|(_, value)| value == first),
                    "saw a partial batch: {pairs:?}"
                );
                assert!(number(first) >= last);
                last = number(first);
            }
        });
    });
}

#[test]
fn reads_are_monotonic_and_never_see_a_partial_batch() {
    const WRITES: u32 = 20_000;
    let engine =
        RowCache::with_flusher(MemoryEngine::new(), options_sealing_at(2 * ROW_OVERHEAD_BYTES))
            .expect("a thread");
    let number = |name| -> u32 {
        let found = get(&engine, name).map(|value| String::from_utf8_lossy(&value).into_owned());
        found.map_or(0, |digits| digits.parse().expect("a number"))
    };

    thread::scope(|scope| {
        scope.spawn(|| {
            for at in 1..=WRITES {
                let at = at.to_string();
                let emptied = Edit::DeleteRange { from: key(""), to: key("z") };
                let emptied = at.ends_with('7').then_some(emptied);
                write(&engine, emptied.into_iter().chain([put("a", &at), put("b", &at)]).collect());
            }
        });
        scope.spawn(|| {
            let mut last = None;
            while last != text(&WRITES.to_string()) {
                let mut read = |view: &dyn Reader| {
                    last = view.get(&key("a"))?;
                    assert_eq!(view.get(&key("b"))?, last);
                    Ok(())
                };
                engine.with_snapshot(&mut read).expect("an in-memory engine cannot fail to read");
            }
        });
        for names in [["a", "b"], ["b", "a"]] {
            scope.spawn(move || {
                let mut last = 0;
                while last < WRITES {
                    for name in names {
                        let current = number(name);
                        assert!(current >= last, "{name} is {current} after {last} was seen");
                        last = current;
                    }
                }
            });
        }
    });
}
