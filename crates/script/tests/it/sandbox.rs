//! Tests that a script can neither access the host system nor affect the next script.

use flin_resp::Value;

use crate::host::{assert_fails, run};

#[test]
fn scripts_cannot_access_the_host_system() {
    for name in "io debug package require dofile loadfile print getfenv setfenv newproxy".split(' ')
    {
        assert_fails(&format!("return {name}"), "nonexistent global variable");
        assert_fails(&format!("loadstring('return {name}')()"), "nonexistent global variable");
    }
}

#[test]
fn shared_tables_are_read_only() {
    for table in [
        "_G",
        "redis",
        "string",
        "cjson",
        "getmetatable('')",
        "getmetatable('').__index",
        "getmetatable(_G)",
        "select(2, pairs(math))",
        "rawget(_G, 'table')",
        "cjson.decode_array_with_array_mt(true) and getmetatable(cjson.decode('[]'))",
    ] {
        for change in ["t.x = 1", "rawset(t, 'x', 1)", "setmetatable(t, {})", "table.insert(t, 1)"]
        {
            assert_fails(&format!("local t = {table} {change}"), "readonly table");
        }
    }
}

#[test]
fn settings_are_reset_when_the_script_ends() {
    assert_eq!(
        run("KEYS[1] = 'k' cjson.encode_number_precision(1) return cjson.encode(0.123)"),
        Ok(Value::text("0.1"))
    );
    assert_eq!(run("return cjson.encode{0.123, #KEYS}"), Ok(Value::text("[0.123,0]")));
}

#[test]
fn arrays_are_only_marked_until_the_script_ends() {
    let round_trip = "return cjson.encode(cjson.decode('[]'))";
    let marking = format!("cjson.decode_array_with_array_mt(true) {round_trip}");
    assert_eq!(run(&marking), Ok(Value::text("[]")));
    assert_eq!(run(round_trip), Ok(Value::text("{}")));
}

#[test]
fn bytecode_is_rejected() {
    let Ok(Value::Bulk(bytecode)) = run("return string.dump(function() end)") else {
        panic!("a dump is a string")
    };
    assert!(flin_script::compile_script(&bytecode).is_err());
    assert_fails("assert(loadstring(string.dump(function() end)))", "binary chunk");
    assert_fails("assert(load(string.dump(function() end):gmatch('.+')))", "binary chunk");
}
