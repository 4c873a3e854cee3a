//! Tests edge cases of the Lua libraries. The expected values come from Redis 8.8 on x86-64.

use flin_resp::Value;

use crate::host::{assert_fails, run};

/// Defines `decode`, which marks the arrays that it returns.
const MARKING_DECODER: &str =
    "local json = cjson.new() json.decode_array_with_array_mt(true) local decode = json.decode";
/// Defines `show`, which lists the entries of a table.
const SHOW: &str = "local function show(t) local all = {} for k, v in pairs(t) do
    all[#all + 1] = k .. '=' .. v end table.sort(all) return table.concat(all, ' ') end";

fn assert_returns(source: &str, text: &str) {
    assert_eq!(run(source), Ok(Value::bulk(text.to_owned())), "{source}");
}

#[test]
fn marked_arrays_are_encoded_as_arrays() {
    for (script, json) in [
        (r#"local t = decode('[[], {}, {"a": []}]')"#, r#"[[],{},{"a":[]}]"#),
        ("local t = decode('[1]') table.remove(t)", "[]"),
        ("local t = decode('[1, 2]') t.x = 1 t[100] = 1", "[1,2]"),
        ("local t = decode('[1, 2]') t[4] = 1", "[1,2,null,1]"),
        ("local t = {getmetatable(decode('[]')).__is_cjson_array}", "[true]"),
        ("local t = setmetatable({}, getmetatable(decode('[]')))", "[]"),
        ("local t = setmetatable({}, {__is_cjson_array = true})", "[]"),
        ("local t = setmetatable({}, {__is_cjson_array = false})", "{}"),
        ("local t = setmetatable(decode('[]'), nil)", "{}"),
        ("local t = cjson.decode('[]')", "{}"),
    ] {
        assert_returns(&format!("{MARKING_DECODER} {script} return cjson.encode(t)"), json);
    }
}

#[test]
fn bit_converts_huge_numbers_as_redis_does() {
    for (number, bits) in [
        ("2.5", 2),
        ("-3.5", -4),
        ("2^51 - 1", -1),
        ("2^51 + 3", 2),
        ("2^53 + 2", 1),
        ("-2^51 - 1", -2),
        ("-2^53 - 2", 4),
        ("-1e18", 1_733_216_256),
        ("1e300", -2_013_235_812),
        ("1/0", 0),
        ("0/0", 0),
    ] {
        assert_eq!(run(&format!("return bit.tobit({number})")), Ok(Value::Integer(bits)));
    }
}

#[test]
fn every_bit_function_accepts_huge_numbers() {
    for (call, result) in [
        ("bnot(x)", "-771730147"),
        ("bswap(x)", "-492110035"),
        ("band(x, -1)", "771730146"),
        ("bor(0, x)", "771730146"),
        ("bxor(1, x)", "771730147"),
        ("lshift(x, x)", "-1208046712"),
        ("rshift(x, x)", "192932536"),
        ("arshift(x, x)", "192932536"),
        ("rol(x, x)", "-1208046712"),
        ("ror(x, x)", "-1954551112"),
        ("tohex(x)", "2dffaae2"),
    ] {
        assert_returns(
            &format!("local x = 123456789 * 2654435761 return '' .. bit.{call}"),
            result,
        );
    }
}

#[test]
fn unpack_fills_the_stack_as_far_as_in_redis() {
    for (arguments, count) in [("t", 7_999), ("t, 1", 7_998), ("t, 1, #t", 7_997)] {
        let script = |count: i64| {
            format!(
                "local t = {{}} for i = 1, {count} do t[i] = i end return #{{unpack({arguments})}}"
            )
        };
        assert_eq!(run(&script(count)), Ok(Value::Integer(count)));
        assert_fails(&script(count + 1), "user_script:1: too many results to unpack");
    }
}

#[test]
fn unpack_accepts_any_32_bit_index() {
    for index in ["1700000000", "2^31 - 1", "-2^31"] {
        assert_returns(&format!("local i = {index} return unpack({{[i] = 'a'}}, i, i)"), "a");
    }
}

#[test]
fn insert_accepts_positions_outside_the_array() {
    for (position, entries) in [
        ("1700000000", "1700000000=x 1=a 2=b"),
        ("2^31 - 1", "1=a 2147483647=x 2=b"),
        ("2^32 + 1", "1=x 2=a 3=b"),
        ("1e300", "0=x 2=a 3=b"),
        ("-3", "-3=x 2=a 3=b"),
        ("1.9", "1=x 2=a 3=b"),
        ("'2'", "1=a 2=x 3=b"),
    ] {
        let script = format!(
            "{SHOW} local t = {{'a', 'b'}} table.insert(t, {position}, 'x') return show(t)"
        );
        assert_returns(&script, entries);
    }
}

#[test]
fn insert_and_remove_move_all_later_items() {
    let script = "local t = {} for i = 1, 3000 do table.insert(t, i) end
        table.insert(t, 2, 'x')
        for i = 2, 3000 do assert(t[i + 1] == i) end
        local removed = table.remove(t, 2)
        for i = 1, 3000 do assert(t[i] == i) end
        local outside = select('#', table.remove(t, 0)) + select('#', table.remove(t, 3001))
        return table.concat({removed, outside, table.remove(t), #t}, ' ')";
    assert_returns(script, "x 0 3000 2999");
}

#[test]
fn sort_orders_numbers_and_strings_as_the_comparison_operator_does() {
    for item in
        ["math.random(-50, 50) / 4", r"string.char(math.random(0, 255), 0, i % 3):sub(i % 5)"]
    {
        for len in [0, 1, 2, 17, 10_000] {
            let script = format!(
                "math.randomseed(1) local t, u = {{}}, {{}}
                 for i = 1, {len} do t[i] = {item} u[i] = t[i] end
                 table.sort(t) table.sort(u, function(a, b) return a < b end)
                 for i = 1, {len} do assert(t[i] == u[i]) end return #t"
            );
            assert_eq!(run(&script), Ok(Value::Integer(len)), "{item}");
        }
    }
}

#[test]
fn sort_handles_metamethods_and_very_long_strings() {
    let objects = "local m = {__lt = function(a, b) return a[1] < b[1] end} local t = {}
        for i = 1, 3 do t[i] = setmetatable({-i}, m) end table.sort(t) return cjson.encode(t)";
    assert_returns(objects, "[[-3],[-2],[-1]]");

    let strings = "local t = {('b'):rep(1e7), 'c', ('a'):rep(1e7)} table.sort(t)
        return t[1]:sub(1, 1) .. t[2]:sub(1, 1) .. t[3]";
    assert_returns(strings, "abc");
}

#[test]
fn table_functions_reject_bad_arguments() {
    for (script, words) in [
        ("table.insert({})", "user_script:1: wrong number of arguments to 'insert'"),
        ("table.insert({}, nil, 1)", "bad argument #2 to 'insert' (number expected, got nil)"),
        ("table.remove()", "bad argument #1 to 'remove' (table expected, got no value)"),
        ("unpack({}, {})", "bad argument #2 to 'unpack' (number expected, got table)"),
        ("table.sort(nil)", "bad argument #1 to 'sort' (table expected, got nil)"),
        ("table.sort({1, 'a'})", "attempt to compare string with number"),
        ("table.sort({'a', 1})", "attempt to compare number with string"),
    ] {
        assert_fails(script, words);
    }
}

#[test]
fn own_errors_can_be_caught_whatever_their_text() {
    for text in ["not enough memory", "my stack overflow", "error in error handling"] {
        for catch in [
            "pcall(error, text)",
            "pcall(assert, false, text)",
            "xpcall(fail, function(problem) return problem end)",
            "coroutine.resume(coroutine.create(fail))",
            "pcall(coroutine.wrap(fail))",
            "pcall(string.gsub, 'a', 'a', fail)",
            "pcall(function() error(select(2, pcall(fail)), 0) end)",
        ] {
            let script = format!(
                "local text = '{text}' local function fail() error(text, 0) end
                 return select(2, {catch})"
            );
            assert_returns(&script, text);
        }
        assert_fails(&format!("error('{text}', 0)"), &format!("ERR {text}"));
    }
}

#[test]
fn pairs_visits_long_keys_in_the_same_order_as_in_redis() {
    // The keys differ only in a byte that Lua's own hash skips. The order is from Redis 8.8.
    let source = "
        local numbers, order = {}, {}
        for i = 1, 9 do numbers[string.rep('k', 40) .. i .. string.rep('k', 59)] = i end
        for _, i in pairs(numbers) do order[#order + 1] = i end
        return table.concat(order)";
    assert_eq!(run(source), Ok(Value::bulk("398546271")));
}
