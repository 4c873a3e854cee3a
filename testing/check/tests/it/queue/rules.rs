use flin_check::queue::{Action, AnomalyKind, DeadLetter, Delivery, History, Record, check};

/// The duration of every lease.
const LEASE: u64 = 100;
/// The number of deliveries after which a message becomes a dead letter.
const DELIVERIES_MAX: u32 = 2;

fn record(action: Action, from: u64) -> Record {
    Record { queue: "jobs".into(), message: "m".into(), from, to: from + 5, action }
}

fn push(id: Option<u64>, from: u64) -> Record {
    record(Action::Push { id }, from)
}

fn delivery(number: u32) -> Delivery {
    Delivery { id: 7, number }
}

fn take(number: u32, from: u64) -> Record {
    record(Action::Take { delivery: delivery(number), lease: LEASE }, from)
}

fn acknowledge(number: u32, accepted: Option<bool>, from: u64) -> Record {
    record(Action::Acknowledge { delivery: delivery(number), accepted }, from)
}

fn return_message(number: u32, accepted: Option<bool>, from: u64) -> Record {
    record(Action::Return { delivery: delivery(number), accepted }, from)
}

fn dead(number: u32) -> DeadLetter {
    DeadLetter { queue: "jobs".into(), message: "m".into(), delivery: delivery(number) }
}

fn history(records: &[Record]) -> History {
    History { records: records.to_vec(), deliveries_max: DELIVERIES_MAX, ..History::default() }
}

fn anomaly_kinds(history: &History) -> Vec<AnomalyKind> {
    check(history).anomalies.iter().map(|anomaly| anomaly.kind).collect()
}

fn anomalies(records: &[Record]) -> Vec<AnomalyKind> {
    anomaly_kinds(&history(records))
}

#[test]
fn message_that_is_pushed_taken_and_acknowledged_is_correct() {
    let records = [push(Some(7), 0), take(1, 10), acknowledge(1, Some(true), 20)];
    let verdict = check(&history(&records));
    assert!(verdict.is_clean(), "{verdict}");
    let counts = verdict.counts;
    assert_eq!((counts.messages, counts.deliveries, counts.redeliveries), (1, 1, 0));
    assert_eq!(counts.longest_wait, 15, "from the push to the answer that delivered it");
}

#[test]
fn message_never_acknowledged_is_lost() {
    assert_eq!(anomalies(&[push(Some(7), 0)]), [AnomalyKind::Lost]);
    assert_eq!(anomalies(&[push(None, 0), take(1, 10)]), [AnomalyKind::Lost]);
    let given_back = [push(Some(7), 0), take(1, 10), return_message(1, Some(true), 20)];
    assert_eq!(anomalies(&given_back), [AnomalyKind::Lost]);
}

#[test]
fn push_without_a_response_may_have_had_no_effect() {
    assert_eq!(anomalies(&[push(None, 0)]), []);
}

#[test]
fn acknowledgement_without_a_response_counts_unless_the_message_is_redelivered() {
    let mut records = vec![push(Some(7), 0), take(1, 10), acknowledge(1, None, 20)];
    assert_eq!(anomalies(&records), []);
    records.push(acknowledge(1, Some(false), 30));
    assert_eq!(anomalies(&records), [], "the first did it");
    records.push(take(2, 110));
    assert_eq!(anomalies(&records), [AnomalyKind::Lost], "it had not been done, and is not yet");
    records.push(acknowledge(2, Some(true), 120));
    assert_eq!(anomalies(&records), []);
}

#[test]
fn message_delivered_after_its_acknowledgement_is_redelivered() {
    let mut records =
        vec![push(Some(7), 0), take(1, 10), acknowledge(1, Some(true), 20), take(2, 200)];
    assert_eq!(anomalies(&records), [AnomalyKind::Redelivered]);
    records.pop();
    let mut dead_too = history(&records);
    dead_too.dead = vec![dead(2)];
    assert!(anomaly_kinds(&dead_too).contains(&AnomalyKind::Redelivered));
}

#[test]
fn message_with_two_ids_or_two_workers_is_duplicated() {
    let again = record(Action::Take { delivery: Delivery { id: 8, number: 1 }, lease: LEASE }, 30);
    let done = acknowledge(1, Some(true), 20);
    assert!(
        anomalies(&[push(None, 0), push(Some(7), 5), take(1, 10), done.clone(), again])
            .contains(&AnomalyKind::Duplicated)
    );
    let two_ids = [push(Some(7), 0), push(Some(8), 5), take(1, 10), done.clone()];
    assert_eq!(anomalies(&two_ids), [AnomalyKind::Duplicated]);
    let two_workers = [push(Some(7), 0), take(1, 10), take(1, 11), done.clone()];
    assert_eq!(anomalies(&two_workers), [AnomalyKind::Duplicated]);
    let done_twice = [push(Some(7), 0), take(1, 10), done.clone(), done];
    assert_eq!(anomalies(&done_twice), [AnomalyKind::Duplicated]);
}

#[test]
fn lease_that_ends_early_is_reported() {
    let done = acknowledge(2, Some(true), 200);
    let next_at = |from| [push(Some(7), 0), take(1, 10), take(2, from), done.clone()];
    assert_eq!(anomalies(&next_at(104)), [AnomalyKind::LeaseCutShort]);
    assert_eq!(anomalies(&next_at(105)), []);
    let void = [push(Some(7), 0), take(1, 10), acknowledge(1, Some(false), 50), take(2, 120), done];
    assert_eq!(anomalies(&void), [AnomalyKind::LeaseCutShort]);
}

#[test]
fn returned_message_may_be_taken_immediately() {
    for accepted in [Some(true), None] {
        let records = [
            push(Some(7), 0),
            take(1, 10),
            return_message(1, accepted, 20),
            take(2, 21),
            acknowledge(2, Some(true), 30),
        ];
        assert_eq!(anomalies(&records), []);
    }
}

#[test]
fn message_never_pushed_is_unexpected() {
    let done = acknowledge(1, Some(true), 20);
    assert_eq!(anomalies(&[take(1, 10), done.clone()]), [AnomalyKind::Unexpected]);
    assert_eq!(
        anomalies(&[push(Some(7), 16), take(1, 10), done.clone()]),
        [AnomalyKind::Unexpected]
    );
    let mut elsewhere = take(1, 10);
    elsewhere.queue = "mails".into();
    assert!(
        anomalies(&[push(Some(7), 0), take(1, 10), done, elsewhere])
            .contains(&AnomalyKind::Unexpected)
    );
}

#[test]
fn dead_letters_have_exactly_the_configured_number_of_deliveries() {
    let mut all = history(&[push(Some(7), 0), take(1, 10), return_message(1, Some(true), 20)]);
    all.dead = vec![dead(1)];
    assert_eq!(anomaly_kinds(&all), [AnomalyKind::WrongDeliveryCount]);
    all.records.extend([take(2, 30), return_message(2, Some(true), 40)]);
    all.dead = vec![dead(2)];
    assert_eq!(anomaly_kinds(&all), []);
    all.records.extend([take(3, 50), acknowledge(3, Some(true), 60)]);
    all.dead.clear();
    assert_eq!(anomaly_kinds(&all), [AnomalyKind::WrongDeliveryCount]);
}

#[test]
fn unrecorded_delivery_needs_a_take_without_a_response() {
    let mut all = history(&[push(Some(7), 0), take(2, 110), acknowledge(2, Some(true), 120)]);
    assert_eq!(anomaly_kinds(&all), [AnomalyKind::WrongDeliveryCount]);
    all.unanswered_takes = vec![("mails".into(), 1)];
    assert_eq!(anomaly_kinds(&all), [AnomalyKind::WrongDeliveryCount], "another queue was asked");
    all.unanswered_takes = vec![("jobs".into(), 1)];
    assert_eq!(anomaly_kinds(&all), []);
}

#[test]
fn anomaly_lists_all_records_of_the_message() {
    let records = [take(2, 200), push(Some(7), 0), take(1, 10), acknowledge(1, Some(true), 20)];
    let text = check(&history(&records)).to_string();
    let expected = "redelivered: jobs \"m\": delivery 7-2 after the acknowledgement of 7-1\n    0 \
        to 5: pushed as 7\n    10 to 15: taken as 7-1 for 100\n    20 to 25: acknowledged as 7-1, \
        accepted\n    200 to 205: taken as 7-2 for 100";
    assert!(text.contains(expected), "{text}");
}

#[test]
fn fifo_group_message_waits_until_its_predecessor_is_done() {
    let taken_at = |from| {
        let delivery = Delivery { id: 8, number: 1 };
        let next = [
            push(Some(8), 5),
            record(Action::Take { delivery, lease: LEASE }, from),
            record(Action::Acknowledge { delivery, accepted: Some(true) }, 90),
        ];
        let mut history = history(&[push(Some(7), 0), take(1, 10), acknowledge(1, Some(true), 50)]);
        history.records.extend(next.map(|record| Record { message: "n".into(), ..record }));
        history.groups = ["m", "n"].map(|message| (message.into(), "a".into())).into();
        anomaly_kinds(&history)
    };

    assert_eq!(taken_at(20), [AnomalyKind::GroupOutOfOrder]);
    assert_eq!(taken_at(48), [], "the acknowledgement may have come first");
}
