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

#[test]
fn push_with_an_id_says_whether_it_was_a_duplicate_or_a_replacement() {
    assert_eq!(answer("queue push named a --id ada --unique"), "1 message added\n");
    let duplicate = answer("queue push named b --id ada --unique");
    assert_eq!(duplicate, "0 messages added: duplicate of message 1\n");
    let replaced = answer("queue push named c --id ada --replace");
    assert_eq!(replaced, "1 message added: replaced the message with the same id\n");
    assert_eq!(answer("queue push named d e --timeout 5s"), "2 messages added\n");
}

#[test]
fn message_is_found_until_it_is_cancelled() {
    answer("queue push found hello --id ada");
    assert!(answer("queue find found ada").contains("\nPayload     hello\n"));
    assert_eq!(answer("queue cancel found ada"), "1 message cancelled\n");
    assert_eq!(answer("queue cancel found ada"), "0 messages cancelled\n");

    let (code, message) = run_err("queue find found ada");
    assert_eq!(code, 2);
    assert!(message.contains("no message with the id `ada`"), "{message}");
}

#[test]
fn contradictory_options_are_rejected_before_anything_is_sent() {
    let rows = [
        ("push unsent a --unique", "--id"),
        ("push unsent a --replace", "--id"),
        ("push unsent a --id x --unique --replace", "cannot be used with"),
        ("push unsent a b --id x", "a single message"),
        ("push unsent a --id=", "must not be empty"),
        ("nack unsent 1-1 --postpone 1s --dead", "cannot be used with"),
        ("nack unsent 1-1 --postpone 1s --delay 1s", "cannot be used with"),
        ("nack unsent 1-1 --dead --delay 1s", "cannot be used with"),
    ];
    for (line, expected) in rows {
        let (code, message) = run_err(&format!("queue {line}"));
        assert!(code == 2 && message.contains(expected), "{line}: {message}");
    }
    assert!(!answer("queue list").contains("unsent"));
}

#[test]
fn nack_can_postpone_messages_or_make_them_dead_letters() {
    assert_eq!(answer("queue nack any 1-1 2-1 --postpone 0"), "2 messages postponed\n");
    let dead = answer("queue nack any 1-1 --dead --reason invalid");
    assert_eq!(dead, "1 message moved to the dead letters\n");
}

#[test]
fn status_and_take_say_that_a_queue_is_paused() {
    answer("queue push halted a");
    assert_eq!(answer("queue pause halted"), "queue `halted` paused\n");
    assert!(answer("queue status halted").contains("\npaused              1\n"));
    let note = String::from_utf8(command("queue take halted").output().unwrap().stderr).unwrap();
    assert!(note.contains("queue `halted` is paused"), "{note}");

    assert_eq!(answer("queue resume halted"), "queue `halted` resumed\n");
    answer("queue take halted");
}

#[test]
fn schedule_and_limits_are_configured() {
    let settings = answer(
        "queue config timed --schedule @daily --schedule-payload report --max-leased 3 \
         --dead-retention 1m --timeout 2s",
    );
    let expected = "max-leased          3\n\
                    dead-retention-ms   60000\n\
                    timeout-ms          2000\n\
                    schedule            @daily\n\
                    schedule-payload    report\n";
    let (settings, next_tick) = settings.split_once("next-tick").expect("it has a schedule");
    assert!(settings.ends_with(expected), "{settings}");

    let next_tick: jiff::Timestamp = next_tick.trim().parse().expect("a time");
    let seconds_left = next_tick.as_second() - jiff::Timestamp::now().as_second();
    assert_eq!(next_tick.as_second() % 86_400, 0, "{next_tick} is midnight");
    assert!(seconds_left <= 86_400 && seconds_left > -600, "{next_tick} is the next midnight");
}
