use crate::{answer, command, run_err};

#[test]
fn partly_rejected_push_fails_and_names_what_was_not_added() {
    answer("queue config small --max-length 2");
    answer("queue push small one");
    let output = command("queue push small two three").output().unwrap();
    assert_eq!(output.status.code(), Some(11));
    assert_eq!(output.stdout, b"1 message added\n");
    let message = String::from_utf8(output.stderr).unwrap();
    assert!(message.contains("queue `small` is full (max-length 2)"), "{message}");
    assert!(message.contains("not added: `three`"), "{message}");
}

#[test]
fn queue_is_configured_and_inspected_without_consuming_messages() {
    let settings = answer("queue config seen --max-length 5 --visibility 1m -o json");
    let settings: serde_json::Value = serde_json::from_str(&settings).unwrap();
    assert_eq!((&settings["maxLength"], &settings["visibilityMs"]), (&5.into(), &60_000.into()));
    answer("queue push seen a b");
    for _ in 0..2 {
        let messages = answer("queue peek seen -o json");
        let messages: serde_json::Value = serde_json::from_str(&messages).unwrap();
        assert_eq!((&messages[0]["payload"], &messages[1]["payload"]), (&"a".into(), &"b".into()));
    }
    assert_eq!(answer("queue nack seen 1-1 --reason busy --delay 5s"), "1 message given back\n");
    assert_eq!(run_err("queue nack seen").0, 2);
}

#[test]
fn status_reports_a_missing_queue() {
    let output = command("queue status nothing").output().unwrap();
    assert!(output.status.success() && output.stdout.starts_with(b"Ready"), "{output:?}");
    let note = String::from_utf8(output.stderr).unwrap();
    assert!(note.contains("no queue `nothing`"), "{note}");
}

#[test]
fn queues_are_listed_and_single_messages_removed() {
    answer("queue push listed a b --group ada");
    assert!(answer("queue list").lines().any(|name| name == "listed"));
    assert_eq!(answer("queue remove listed 1 2"), "2 messages removed\n");
    assert_eq!(run_err("queue remove listed first").0, 2);

    answer("topic create listed-topic --shards 1");
    assert!(answer("topic list -o json").contains("\"listed-topic\""));
}
