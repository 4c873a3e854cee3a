use flin_check::{AnomalyKind, History, HistoryError, Outcome, Record, check};

use crate::{get, put, remove, with};

fn anomalies<const N: usize>(records: [Record; N]) -> Vec<AnomalyKind> {
    let history = History { records: records.into() };
    check(&history).expect("a valid history").anomalies.iter().map(|f| f.kind).collect()
}

#[test]
fn acknowledged_value_that_is_read_back_is_correct() {
    assert_eq!(anomalies([put("a", 1, 2).into(), get(Some("a"), 3, 4).into()]), []);
}

#[test]
fn acknowledged_value_that_is_absent_is_lost() {
    assert_eq!(anomalies([put("a", 1, 2).into(), get(None, 3, 4).into()]), [AnomalyKind::Lost]);
}

#[test]
fn acknowledged_key_without_a_later_read_is_reported() {
    assert_eq!(anomalies([put("a", 1, 2).into()]), [AnomalyKind::NeverRead]);
    let early = [put("a", 1, 5).into(), get(Some("a"), 3, 4).into()];
    assert_eq!(anomalies(early), [AnomalyKind::NeverRead]);
}

#[test]
fn overwritten_value_is_stale() {
    let records = [put("a", 1, 2).into(), put("b", 3, 4).into(), get(Some("a"), 5, 6).into()];
    assert_eq!(anomalies(records), [AnomalyKind::Stale]);
}

#[test]
fn deleted_value_is_stale() {
    let records = [put("a", 1, 2).into(), remove(3, 4).into(), get(Some("a"), 5, 6).into()];
    assert_eq!(anomalies(records), [AnomalyKind::Stale]);
}

#[test]
fn deleted_key_may_be_absent() {
    let records = [put("a", 1, 2).into(), remove(3, 4).into(), get(None, 5, 6).into()];
    assert_eq!(anomalies(records), []);
}

#[test]
fn value_never_written_to_the_key_is_corrupted() {
    assert_eq!(
        anomalies([put("a", 1, 2).into(), get(Some("A"), 3, 4).into()]),
        [AnomalyKind::Corrupted]
    );
}

#[test]
fn value_of_a_key_never_written_is_unexpected() {
    assert_eq!(anomalies([get(Some("a"), 3, 4).into()]), [AnomalyKind::Unexpected]);
}

#[test]
fn value_of_a_failed_write_is_unexpected() {
    let records = [with(Outcome::Failed, put("a", 1, 2)).into(), get(Some("a"), 3, 4).into()];
    assert_eq!(anomalies(records), [AnomalyKind::Unexpected]);
}

#[test]
fn value_of_a_later_write_is_unexpected() {
    let records = [get(Some("a"), 1, 2).into(), put("a", 3, 4).into(), get(Some("a"), 5, 6).into()];
    assert_eq!(anomalies(records), [AnomalyKind::Unexpected]);
}

#[test]
fn write_of_unknown_outcome_may_be_visible_or_not() {
    let maybe = with(Outcome::Unknown, put("b", 3, 4));
    for seen in ["a", "b"] {
        let read = get(Some(seen), 5, 6);
        assert_eq!(anomalies([put("a", 1, 2).into(), maybe.clone().into(), read.into()]), []);
    }
}

#[test]
fn write_of_unknown_outcome_may_take_effect_after_a_later_one() {
    let maybe = with(Outcome::Unknown, put("late", 1, 2));
    let records = [maybe.into(), put("b", 3, 4).into(), get(Some("late"), 5, 6).into()];
    assert_eq!(anomalies(records), []);
}

#[test]
fn write_of_unknown_outcome_counts_once_it_was_read() {
    let a = put("a", 1, 2);
    let maybe = with(Outcome::Unknown, put("b", 3, 4));
    let seen = get(Some("b"), 5, 6);
    let back = [a.into(), maybe.clone().into(), seen.clone().into(), get(Some("a"), 7, 8).into()];
    assert_eq!(anomalies(back), [AnomalyKind::Stale]);
    let gone = [maybe.into(), seen.into(), get(None, 7, 8).into()];
    assert_eq!(anomalies(gone), [AnomalyKind::Lost]);
}

#[test]
fn either_of_two_overlapping_writes_may_be_last() {
    for seen in ["a", "b"] {
        let read = get(Some(seen), 7, 8);
        assert_eq!(anomalies([put("a", 1, 5).into(), put("b", 2, 6).into(), read.into()]), []);
    }
}

#[test]
fn read_that_overlaps_a_write_may_return_the_old_value() {
    for seen in [Some("a"), Some("b")] {
        let after = get(Some("b"), 20, 21);
        let read = get(seen, 4, 5);
        let records = [put("a", 1, 2).into(), put("b", 3, 9).into(), read.into(), after.into()];
        assert_eq!(anomalies(records), []);
    }
}

#[test]
fn invalid_histories_are_rejected() {
    let twice = History { records: vec![put("a", 1, 2).into(), put("a", 3, 4).into()] };
    assert!(matches!(check(&twice), Err(HistoryError::Ambiguous { .. })));
    let backwards = History { records: vec![put("a", 2, 1).into()] };
    assert!(matches!(check(&backwards), Err(HistoryError::Backwards { .. })));
}

#[test]
fn anomaly_names_the_allowed_values() {
    let records = vec![
        put("a", 1, 2).into(),
        put("b", 3, 4).into(),
        with(Outcome::Unknown, remove(3, 4)).into(),
        get(Some("a"), 5, 6).into(),
    ];
    let verdict = check(&History { records }).expect("a valid history");
    assert_eq!(verdict.anomalies[0].allowed, [None, Some("b".to_owned())]);
}
