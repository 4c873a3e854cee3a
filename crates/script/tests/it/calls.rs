//! Tests the requests that scripts send to the host, and the replies that they receive.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use flin_resp::Value;
use flin_script::{Aborted, Host, StopCheck, Stopped};

use crate::host::{FakeHost, assert_fails, run};

#[test]
fn numbers_become_arguments_without_loss() {
    let mut host = FakeHost::default();
    host.run("redis.call(0.1, 1e17, 2^53 - 1, 1/3, -1/0, -#ARGV)").unwrap();
    assert_eq!(
        host.requests,
        [["0.1", "100000000000000000", "9007199254740991", "0.3333333333333333", "-inf", "0"]]
    );
}

#[test]
fn a_command_takes_the_largest_unpack_and_returns_a_nested_reply() {
    let reply = (0..10).fold(Value::Integer(1), |reply, _| Value::Array(vec![reply]));
    let mut host = FakeHost { reply: Ok(reply.clone()), ..FakeHost::default() };
    let script = "local t = {} for i = 1, 7999 do t[i] = i end
        return redis.call('zadd', 'key', 'nx', 'ch', 1, unpack(t))";
    assert_eq!(host.run(script), Ok(reply));
    assert_eq!(host.requests[0].len(), 8_004);
}

#[test]
fn a_command_with_the_largest_unpack_can_fail() {
    let mut host = FakeHost { reply: Ok(Value::error("MY error")), ..FakeHost::default() };
    let script = "local t = {} for i = 1, 7999 do t[i] = i end
        return select(2, pcall(redis.call, 'srem', 'key', unpack(t)))";
    assert_eq!(host.run(script), Ok(Value::text("MY error")));
}

#[test]
fn replies_use_the_format_of_the_chosen_protocol() {
    let pairs = vec![(Value::text("a"), Value::Double(1.5))];
    for (reply, resp2, resp3) in [
        (Value::Map(pairs.clone()), r#"["a","1.5"]"#, r#"{"map":{"a":{"double":1.5}}}"#),
        (Value::Named(pairs.clone()), r#"[["a","1.5"]]"#, r#"{"map":{"a":{"double":1.5}}}"#),
        (Value::Pairs(pairs), r#"["a","1.5"]"#, r#"[["a",{"double":1.5}]]"#),
        (Value::Boolean(false), "0", "false"),
        (Value::NullArray, "false", "null"),
    ] {
        let mut host = FakeHost { reply: Ok(reply), ..FakeHost::default() };
        assert_eq!(
            host.run("redis.setresp(3) return cjson.encode(redis.call('x'))"),
            Ok(Value::text(resp3))
        );
        assert_eq!(host.run("return cjson.encode(redis.call('x'))"), Ok(Value::text(resp2)));
    }
}

#[test]
fn only_the_commands_of_the_host_can_be_checked() {
    assert_eq!(run("return redis.acl_check_cmd('get', 'a') and 1"), Ok(Value::Integer(1)));
    assert_fails("redis.acl_check_cmd('set', 'a', 'b')", "Invalid command passed");
}

#[test]
fn an_abort_cannot_be_caught() {
    let mut host = FakeHost { reply: Err(Aborted), ..FakeHost::default() };
    assert_eq!(host.run("pcall(redis.pcall, 'a') redis.call('b')"), Err(Stopped::ByHost));
    assert_eq!(host.requests, [["a"]]);
}

#[test]
fn a_library_runs_on_any_thread_with_the_host_of_each_call() {
    let source = b"#!lua name=l\nlocal call redis.register_function('f', function(keys) call = \
        call or redis.call call(keys[1]) end)";
    let library =
        std::thread::spawn(|| flin_script::compile_library(source).unwrap()).join().unwrap();
    for key in ["a", "b"] {
        let mut host = FakeHost::default();
        flin_script::run_function(&library, &library.functions[0], &[key.into()], &[], &mut host)
            .unwrap();
        assert_eq!(host.requests, [[key]]);
    }
}

#[test]
fn arguments_that_the_host_keeps_are_not_overwritten() {
    let mut host = FakeHost::default();
    host.run("for i = 0, 299 do redis.call(i, ('x'):rep(i)) end").unwrap();
    for (i, request) in host.requests.iter().enumerate() {
        assert_eq!(*request, [i.to_string(), "x".repeat(i)]);
    }
}

#[test]
fn a_panic_of_the_host_cannot_be_caught_and_reaches_the_caller() {
    struct PanickingHost;

    impl Host for PanickingHost {
        fn call(&mut self, _: &[Bytes]) -> Result<Value, Aborted> {
            panic!("in a command")
        }

        fn has_command(&self, _: &[u8]) -> bool {
            true
        }

        fn allows(&self, _: &[Bytes]) -> bool {
            true
        }

        fn stop_check(&self) -> StopCheck {
            let checks = Cell::new(0);
            Box::new(move || {
                assert!(checks.replace(checks.get() + 1) < 99, "in a check");
                false
            })
        }
    }

    for (source, text) in [
        (
            "pcall(string.gsub, 'a', 'a', coroutine.wrap(function() redis.call('a') end))",
            "a command",
        ),
        ("while true do pcall(function() while true do end end) end", "a check"),
    ] {
        let script = flin_script::compile_script(source.as_bytes()).unwrap();
        let run_it = || flin_script::run_script(&script, &[], &[], &mut PanickingHost);
        let payload = catch_unwind(AssertUnwindSafe(run_it)).unwrap_err();
        assert_eq!(*payload.downcast::<&str>().unwrap(), format!("in {text}"));
        assert_eq!(run("return redis.call('a')"), Ok(Value::OK));
    }
}

#[test]
fn keys_that_lua_rejects_are_errors() {
    assert_fails(r"cmsgpack.unpack('\129\192\1')", "table index is nil");
    assert_fails(r"cmsgpack.unpack('\129' .. cmsgpack.pack(0/0, 1))", "table index is NaN");
}

#[test]
fn an_error_passes_through_gsub_unchanged() {
    assert_fails("string.gsub('a', 'a', function() error({err = 'MY own'}) end)", "MY own");
}

/// A debug build of Lua aborts the process if a C function pushes a value into a full frame.
#[test]
fn protected_calls_and_scripts_return_thousands_of_results() {
    for count in (1..=45).chain([1_000, 7_000]) {
        let values = format!("local t = {{}} for i = 1, {count} do t[i] = i end");
        for call in ["pcall(unpack, t)", "xpcall(function() return unpack(t) end, error)"] {
            let script =
                format!("{values} local r = {{{call}}} return {{#r, tostring(r[1]), r[#r]}}");
            let expected = [Value::Integer(count + 1), Value::text("true"), Value::Integer(count)];
            assert_eq!(run(&script), Ok(Value::Array(expected.into())), "{script}");
        }

        // The sandbox calls each script with `xpcall`.
        assert_eq!(run(&format!("{values} return unpack(t)")), Ok(Value::Integer(1)));
    }
}
