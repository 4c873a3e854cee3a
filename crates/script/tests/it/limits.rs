//! Tests scripts that would use too much time, memory or stack space.

use flin_resp::Value;
use flin_script::Stopped;

use crate::host::{FakeHost, assert_fails, run};

#[test]
fn endless_scripts_are_stopped() {
    for script in [
        "spin()",
        "while true do pcall(spin) end",
        "while true do xpcall(spin, spin) end",
        "while true do xpcall(error, spin) end",
        "while true do coroutine.resume(coroutine.create(spin)) end",
        "local function f(n) if n > 0 then coroutine.wrap(f)(n - 1) coroutine.wrap(f)(n - 1) end \
         end f(60)",
        "while true do load(spin) end",
        "string.find(('a'):rep(99), ('a*'):rep(50) .. 'b')",
        "string.gsub('a', 'a', spin)",
        "table.sort({1, 2}, spin)",
        "local t = {} t[1] = t t[2] = t return t",
        "local t = {} for i = 1, 99 do t[i] = t end cmsgpack.pack(t)",
        "local t = {} for i = 1, 99 do t = {t, t} end cjson.encode(t)",
    ] {
        let mut host = FakeHost { stops_at_check: 100, ..FakeHost::default() };
        let source = format!("local function spin() while true do end end {script}");
        assert_eq!(host.run(&source), Err(Stopped::ByHost), "{script}");
        assert_eq!(run("return 1"), Ok(Value::Integer(1)));
    }
}

/// Lua's hook does not run during these calls, so they must run the stop check themselves.
#[test]
fn table_functions_that_loop_for_a_long_time_can_be_stopped() {
    // The powers of two stay in the hash part, where they give the table a length of 2^29.
    let powers: Vec<_> = (0..30).map(|power| format!("[2^{power}] = 1")).collect();
    let sparse = format!("local t = {{{}}} assert(#t == 2^29)", powers.join(", "));
    let dense = "local t = {('abc'):rep(2000):byte(1, -1)}";
    let strings = "local s, t = ('x'):rep(2^16), {} for i = 1, 30 do t[i] = s end";

    for (table, call) in [
        (&*sparse, "table.insert(t, 1, 1)"),
        (&*sparse, "table.remove(t, 1)"),
        (dense, "table.sort(t, rawequal)"),
        (dense, "for i = 1, 10 do table.sort(t) end"),
        (strings, "table.sort(t)"),
    ] {
        let mut host = FakeHost { stops_at_check: 20, ..FakeHost::default() };
        assert_eq!(host.run(table), Ok(Value::Null));
        assert_eq!(host.run(&format!("{table} {call}")), Err(Stopped::ByHost), "{call}");
    }
}

/// These scripts make too few calls for Lua's hook to run, so the functions must run the stop check
/// themselves.
#[test]
fn functions_that_read_a_long_string_can_be_stopped() {
    for call in [
        "redis.sha1hex(s)",
        "struct.size(s)",
        "struct.pack(s)",
        "pcall(cjson.decode, s)",
        "redis.error_reply(s)",
        "redis.status_reply(s)",
        "string.gsub('', 'a', s)",
    ] {
        let mut host = FakeHost { stops_at_check: 5, ..FakeHost::default() };
        let source = format!("local s = (' '):rep(1e5) for i = 1, 10 do {call} end");
        assert_eq!(host.run(&source), Err(Stopped::ByHost), "{call}");
    }
}

#[test]
fn scripts_that_need_too_much_memory_are_stopped() {
    for script in [
        "while true do s = s .. s end",
        "pcall(function() while true do s = s .. s end end)",
        "coroutine.resume(coroutine.create(function() while true do s = s .. s end end))",
        "pcall(string.rep, s, 2^62)",
        "for i = 1, 160 do many[i] = s .. i end",
        "return many",
        "pcall(cmsgpack.pack, many)",
        "redis.pcall(unpack(many))",
        "local all = {} while true do local it = coroutine.create(function() coroutine.yield() \
         end) all[#all + 1] = it coroutine.resume(it, unpack(many)) end",
        "s:gsub('.', {x = s})",
        "local function f() local n = 0 s:gsub('.', function() n = n + 1 return n < 50 and s or \
         f() end) end f()",
    ] {
        let source = format!(
            "local s, many = ('x'):rep(2^20), {{}} for i = 1, 999 do many[i] = s end {script}"
        );
        assert_eq!(run(&source), Err(Stopped::OutOfMemory), "{script}");
        assert_eq!(run("return #('x'):rep(2^24)"), Ok(Value::Integer(1 << 24)));
    }
}

#[test]
fn garbage_of_large_values_is_collected_in_time() {
    for garbage in ["('x'):rep(2^20 + i)", "redis.sha1hex(#(s .. i))"] {
        let script = format!(
            "local s, live = ('x'):rep(2^20), {{}} for i = 1, 50000 do live[i] = {{}} end
             for i = 1, 300 do local _ = {garbage} end return 1"
        );
        assert_eq!(run(&script), Ok(Value::Integer(1)), "{garbage}");
    }
}

#[test]
fn garbage_of_a_loop_that_only_joins_text_is_collected_in_time() {
    let script = "local live, line, report = {}, ('x'):rep(1000), ''
         for i = 1, 80000 do live[i] = 'field:' .. i end
         for i = 1, 1000 do report = report .. line .. '\\n' end return #report";
    assert_eq!(run(script), Ok(Value::Integer(1_001_000)));
}

#[test]
fn stack_overflow_cannot_be_caught() {
    for script in [
        "local function f() while true do pcall(f) end end f()",
        "local function f() return 1 + f() end pcall(f)",
        "local function f() return 1 + f() end pcall(error, 'stack overflow') pcall(f)",
        "local function f() return 1 + f() end pcall(error, {}) assert(true) pcall(f)",
        "local function f() return 1 + f() end xpcall(error, f)",
        "local function f() return 1 + f() end pcall(coroutine.wrap(f))",
        "local function f() string.gsub('a', 'a', f) end pcall(f)",
        "local function f() return 1 + f() end xpcall(f, function() end)",
        "local function f() return 1 + f() end coroutine.resume(coroutine.create(f))",
        "local t = setmetatable({}, {__index = function(t, key) return t[key] end}) \
         pcall(function() return t.x end)",
    ] {
        assert_fails(script, "stack overflow");
    }
}

/// Guards against a finalizer that raises an error while `cjson.decode` is allocating and the stack
/// is full.
#[test]
fn finalizer_on_a_full_stack_leaves_no_lock_behind() {
    for (depth, tables) in (194..200).flat_map(|depth| (0..20).map(move |tables| (depth, tables))) {
        let script = format!(
            "local json = '[' .. ('[],'):rep({tables}) .. '1]'
             local function f(n) if n > 0 then pcall(f, n - 1) else for i = 1, 1000 do pcall(cjson.decode, json) end end end
             f({depth})"
        );
        assert!(run(&script).is_ok());
        assert_eq!(run("return cjson.decode('7')"), Ok(Value::Integer(7)));
    }
}

#[test]
fn deep_recursion_and_extreme_arguments_are_errors() {
    for (script, words) in [
        ("local function f() string.gsub('a', 'a', f) end f()", "stack overflow"),
        ("string.find(('a'):rep(1e5), ('a?'):rep(1e5))", "pattern too complex"),
        ("cjson.decode_max_depth(1e9) cjson.decode(('{\"a\":'):rep(1e5))", "too many nested"),
        ("cjson.encode_max_depth(1e9) local t = {} t.t = t cjson.encode(t)", "excessive nesting"),
        (
            "local function f(n) if n == 0 then local t = {} t.t = t cjson.encode(t) end \
             ('a'):gsub('a', function() f(n - 1) end) end f(32)",
            "excessive nesting",
        ),
        ("cmsgpack.unpack(('\\145'):rep(1e5))", "too many nested"),
        ("cmsgpack.unpack(('\\144'):rep(1e5))", "too many results"),
        ("struct.unpack(('c'):rep(1e5), ('a'):rep(1e5))", "too many results"),
        ("unpack({}, -2^31, 2^31 - 1)", "too many results"),
        ("table.insert({}, -2^31, 1)", "out of bounds"),
    ] {
        assert_fails(script, words);
    }
}

#[test]
fn cjson_does_not_follow_a_cycle_of_metatables_forever() {
    let script = "local m = {} m.__index = m setmetatable(m, m) return cjson.encode(m)";
    assert_fails(script, "excessive nesting");
}

#[test]
fn an_endless_library_is_rejected() {
    let error = flin_script::compile_library(b"#!lua name=l\nwhile true do end").unwrap_err();
    assert_eq!(error, Value::error("ERR Error registering functions: ERR FUNCTION LOAD timeout"));
}

#[test]
fn script_is_stopped_when_its_host_refuses_memory_and_cannot_catch_that() {
    let mut host = FakeHost { memory_bytes_max: Some(8 << 20), ..FakeHost::default() };
    for source in [
        "pcall(string.rep, 'x', 2e7) return 1",
        "local s = 'x' pcall(function() for i = 1, 24 do s = s .. s end end) return 1",
        "local t = {} for i = 1, 2e6 do t[i] = i end return 1",
    ] {
        assert_eq!(host.run(source), Err(Stopped::ByHost), "{source}");
        assert_eq!(host.run("return #string.rep('x', 1e6)"), Ok(Value::Integer(1_000_000)));
    }
}

#[test]
fn conversion_of_a_long_reply_can_be_stopped() {
    let reply = Ok(Value::Array(vec![Value::Integer(1); 100_000]));
    let mut host = FakeHost { reply, stops_at_check: 10, ..FakeHost::default() };
    assert_eq!(host.run("return #redis.call('GET', 'k')"), Err(Stopped::ByHost));
}
