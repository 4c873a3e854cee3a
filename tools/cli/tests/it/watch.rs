use std::io::{BufRead as _, BufReader};

use crate::{answer, command, failure};

#[test]
fn answer_comes_again_with_what_is_new() {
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
fn nothing_is_changed_again_and_again() {
    let (code, message) = failure("watch kv increment visits");
    assert_eq!(code, 2);
    assert!(message.contains("only read-only commands"), "{message}");
    assert_eq!(failure("watch kv gte visits").0, 2);
}
