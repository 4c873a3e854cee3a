//! Right and wrong histories of pipelines.

use flin_check::one_server::Command::{Atomic, Del, Exists, Get, GetDel, Mget, Pop, Range};
use flin_check::one_server::Response::{Refused, TryAgain, Unknown};
use flin_check::one_server::{Command, Failure, Key, Pipeline, Reply, Response, check};

const A: Key = 0;
const B: Key = 1;
const C: Key = 2;
const LIST: Key = 3;
const NIL: Response = Response::Reply(Reply::Nil);

fn set(key: Key, value: &str) -> Command {
    Command::Set(key, value.to_owned())
}

fn append(key: Key, value: &str) -> Command {
    Command::Append(key, value.to_owned())
}

fn push(value: &str) -> Command {
    Command::Push(LIST, value.to_owned())
}

fn text(value: &str) -> Response {
    Response::Reply(Reply::Text(value.to_owned()))
}

fn integer(value: usize) -> Response {
    Response::Reply(Reply::Integer(value))
}

/// Returns an array of values, in which an empty string stands for nil.
fn values(values: &[&str]) -> Response {
    let reply = |value: &&str| match *value {
        "" => Reply::Nil,
        value => Reply::Text(value.to_owned()),
    };
    Response::Reply(Reply::Array(values.iter().map(reply).collect()))
}

fn sent<const N: usize>(from_us: u64, to_us: u64, calls: [(Command, Response); N]) -> Pipeline {
    Pipeline { from_us, to_us, calls: calls.into() }
}

/// Returns a read of the three strings after all other pipelines.
fn finally(found: [&str; 3]) -> Pipeline {
    sent(1_000, 1_001, [(Mget(vec![A, B, C]), values(&found))])
}

fn passes(history: &[Pipeline]) -> bool {
    let result = check(history, 100_000);
    assert_ne!(result, Err(Failure::Undecided));
    result.is_ok()
}

#[test]
fn concurrent_pipelines_may_interleave() {
    assert!(passes(&[
        sent(0, 9, [(append(A, "1"), integer(1)), (append(A, "2"), integer(3))]),
        sent(0, 9, [(append(A, "x"), integer(2)), (Get(A), text("1x2"))]),
        finally(["1x2", "", ""]),
    ]));
}

#[test]
fn read_sees_the_writes_that_were_answered_before_it_was_sent() {
    let history =
        |from_us| [sent(0, 5, [(set(A, "1"), text("OK"))]), sent(from_us, 9, [(Get(A), NIL)])];
    assert!(passes(&history(5)));
    assert_eq!(check(&history(6), 100), Err(Failure::NoOrder { explained: 1, replies: 2 }));
}

#[test]
fn lock_is_not_released_before_the_write_that_it_guards() {
    let history = |guarded| {
        [
            sent(0, 1, [(set(B, "lock"), text("OK"))]),
            sent(2, 9, [(set(A, "1"), text("OK")), (Del(vec![B]), integer(1))]),
            sent(2, 9, [(Get(B), NIL), (Get(A), guarded)]),
        ]
    };
    assert!(passes(&history(text("1"))));
    assert!(!passes(&history(NIL)));
}

#[test]
fn reads_do_not_overtake_the_writes_of_their_pipelines() {
    let history = |found| {
        [
            sent(0, 9, [(set(A, "1"), text("OK")), (Get(B), NIL)]),
            sent(0, 9, [(set(B, "2"), text("OK")), (Get(A), found)]),
        ]
    };
    assert!(passes(&history(text("1"))));
    assert!(!passes(&history(NIL)));
}

#[test]
fn read_does_not_see_a_later_write_of_its_own_pipeline() {
    let history = |found| {
        [
            sent(0, 1, [(set(A, "1"), text("OK"))]),
            sent(2, 9, [(Get(A), found), (Del(vec![A]), integer(1))]),
        ]
    };
    assert!(passes(&history(text("1"))));
    assert!(!passes(&history(NIL)));
}

#[test]
fn script_does_not_run_twice() {
    let script = Atomic(vec![append(A, "1"), append(B, "1")]);
    let replies = Response::Reply(Reply::Array(vec![Reply::Integer(1), Reply::Integer(1)]));

    for response in [replies, Unknown] {
        let once = sent(0, 9, [(script.clone(), response)]);
        assert!(passes(&[once.clone(), finally(["1", "1", ""])]));
        assert!(!passes(&[once.clone(), finally(["11", "11", ""])]));
        assert!(!passes(&[once, finally(["1", "", ""])]));
    }
}

#[test]
fn second_step_of_a_batch_does_not_run_twice() {
    let batch = sent(0, 9, [(append(A, "1"), integer(1)), (append(B, "2"), integer(2))]);
    assert!(!passes(&[batch, finally(["1", "22", ""])]));
}

#[test]
fn popped_value_is_lost_only_if_the_outcome_is_unknown() {
    let history = |popped| {
        [
            sent(0, 1, [(push("1"), integer(1)), (push("2"), integer(2))]),
            sent(2, 3, [(Pop(LIST), popped)]),
            sent(4, 5, [(Range(LIST), values(&["2"]))]),
        ]
    };
    assert!(passes(&history(text("1"))));
    assert!(passes(&history(Unknown)));
    assert!(!passes(&history(text("2"))));
    assert!(!passes(&history(TryAgain)));
}

#[test]
fn only_a_prefix_runs_behind_an_unknown_outcome() {
    let calls = [(set(A, "1"), Unknown), (set(B, "2"), TryAgain), (set(C, "3"), TryAgain)];
    let history = |found| [sent(0, 9, calls.clone()), finally(found)];

    for found in [["", "", ""], ["1", "", ""], ["1", "2", ""], ["1", "2", "3"]] {
        assert!(passes(&history(found)), "{found:?}");
    }
    for found in [["", "2", ""], ["1", "", "3"], ["", "2", "3"]] {
        assert!(!passes(&history(found)), "{found:?}");
    }
}

#[test]
fn write_with_an_unknown_outcome_may_run_after_the_close_but_not_before_it_was_sent() {
    let write = sent(10, 11, [(Get(B), Unknown), (set(A, "1"), TryAgain)]);
    assert!(passes(&[write.clone(), sent(20, 21, [(Get(A), NIL)]), finally(["1", "", ""])]));
    assert!(!passes(&[write, sent(0, 1, [(Get(A), text("1"))])]));
}

#[test]
fn nothing_runs_behind_try_again() {
    let calls = [(set(A, "1"), text("OK")), (set(B, "2"), TryAgain), (set(C, "3"), Unknown)];
    let history = |found| [sent(0, 9, calls.clone()), finally(found)];

    assert!(passes(&history(["1", "", ""])));
    for found in [["", "", ""], ["1", "2", ""], ["1", "", "3"]] {
        assert!(!passes(&history(found)), "{found:?}");
    }
}

#[test]
fn only_a_refusal_lets_a_pipeline_continue() {
    let history = |failure| [sent(0, 9, [(set(A, "1"), failure), (push("id"), integer(1))])];

    assert!(passes(&history(Refused)));
    for failure in [TryAgain, Unknown] {
        let result = check(&history(failure), 100);
        assert_eq!(result, Err(Failure::ContinuedBehindFailure { pipeline: 0 }));
    }
}

#[test]
fn value_that_moves_between_two_keys_and_back_is_never_absent() {
    let moved = |from, to| (Atomic(vec![GetDel(from), set(to, "v")]), values(&["v", "OK"]));
    let history = |read| {
        [
            sent(0, 1, [(set(A, "v"), text("OK"))]),
            sent(2, 9, [moved(A, B), moved(B, A)]),
            sent(2, 9, [read]),
        ]
    };

    assert!(passes(&history((Mget(vec![A, B]), values(&["", "v"])))));
    assert!(passes(&history((Exists(vec![A, B]), integer(1)))));
    assert!(!passes(&history((Mget(vec![A, B]), values(&["", ""])))));
    assert!(!passes(&history((Exists(vec![A, B]), integer(0)))));
}

#[test]
fn delete_of_several_keys_is_atomic() {
    let history = |second| {
        [
            sent(0, 1, [(set(A, "1"), text("OK")), (set(B, "2"), text("OK"))]),
            sent(2, 9, [(Del(vec![A, B]), integer(2))]),
            sent(2, 9, [(Get(A), NIL), (Get(B), second)]),
        ]
    };
    assert!(passes(&history(NIL)));
    assert!(!passes(&history(text("2"))));
}

#[test]
fn search_that_exceeds_its_budget_is_undecided() {
    let unknown = |value| sent(0, 9, [(append(A, value), Unknown)]);
    let history = [unknown("1"), unknown("2"), unknown("3"), finally(["x", "", ""])];

    assert_eq!(check(&history, 5), Err(Failure::Undecided));
    assert!(!passes(&history));
}
