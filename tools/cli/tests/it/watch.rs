use std::io::{BufRead as _, BufReader};

use crate::{answer, command, run_err};

#[test]
fn watch_reruns_the_command_and_shows_new_results() {
    answer("kv set watched 1");
    let mut watcher = command("watch --every 100ms kv get watched -o json").spawn().unwrap();
    let mut lines = BufReader::new(watcher.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains(r#""value": "1""#)));
    answer("kv set watched 2");
    assert!(lines.any(|line| line.contains(r#""value": "2""#)));
    watcher.kill().unwrap();
    watcher.wait().unwrap();
}

#[test]
fn watch_rejects_commands_that_change_data() {
    let (code, message) = run_err("watch kv increment visits");
    assert_eq!(code, 2);
    assert!(message.contains("only read-only commands"), "{message}");
    assert_eq!(run_err("watch kv gte visits").0, 2);
}
