//! Tests that make each of Lua's allocations fail in turn. Set `SCRIPT_SEED=N` to reproduce the
//! inputs of a run.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use bytes::Bytes;
use flin_resp::Value as Reply;
use rand::prelude::*;

use super::Interpreter;
use crate::host::{Aborted, Host, StopCheck};
use crate::limits::Stopped;
use crate::program::{Digest, Library, Script};

/// The scripts to test. `ARGV` contains JSON, MessagePack and a corrupted copy of each.
const SCRIPTS: &[&str] = &[
    "return {KEYS, ARGV, redis.call('echo', KEYS[1], 1, 0.5, ARGV[1]), redis.pcall('fail')}",
    "local r = redis.call('all') redis.setresp(3) return {r, redis.call('all')}",
    "return {pcall(redis.call, 'fail'), redis.pcall({}), redis.acl_check_cmd('get', 1)}",
    "redis.call('fail')",
    "return {redis.error_reply('a b'), redis.status_reply('s'), redis.sha1hex(1.5)}",
    "return {cjson.encode(cjson.decode(ARGV[1])), pcall(cjson.decode, ARGV[3])}",
    "local c = cjson.new() c.encode_sparse_array(true) return c.encode{[99] = 1}",
    "return {cmsgpack.pack(cmsgpack.unpack(ARGV[2])), pcall(cmsgpack.unpack_one, ARGV[4])}",
    "return \
     {pcall(cmsgpack.unpack, '\\129\\192\\1'), #cmsgpack.unpack(('\\145'):rep(60) .. '\\1')}",
    "return {struct.unpack('Bc0s', struct.pack('Bc0s', 2, 'ab', 3)), bit.tohex('255')}",
    "math.randomseed(1) local t = {} for a in ('a b'):gmatch('%a') do t[a] = math.random(9) end
     return {map = t}",
    "local t = setmetatable({}, {__index = function(_, key) return key:rep(3) end})
     return {('ab'):gsub('.', t), ('cd'):gsub('(.)()', function(a, n) return a:gsub('.', n) end)}",
    "return {pcall(string.gsub, 'a', 'a', function() error({err = 'MY own'}) end)}",
    "local f = coroutine.wrap(function(a) error(coroutine.yield(redis.call('echo', a))) end)
     return {f('x'), pcall(f, 'y')}",
    "return {loadstring('return KEYS[1]')(), select(2, loadstring('+')), xpcall(error, type)}",
    "local t = setmetatable({{}, {}, a = 'b'}, {__mode = 'v'}) collectgarbage() return {map = t}",
    "cjson.decode_array_with_array_mt(true) return cjson.encode(cjson.decode('[[], {}]'))",
    "local t = {} for i = 1, 9 do table.insert(t, 1, 'k' .. i) end table.insert(t, -2, 'x')
     table.sort(t) return {table.remove(t, 1), unpack(t, 1, 99)}",
    "return {pcall(assert, false, 'stack overflow'), pcall(error, 'not enough memory')}",
    "redis.x = 1",
    "return +",
    "#!lua name=l\nredis.register_function('g', function() end)
     redis.register_function{function_name = 'f', description = 1, flags = {'no-writes'},
       callback = function(keys, arguments) return redis.call('echo', keys[1], arguments[1]) end}",
];

thread_local! {
    /// The bytes that this thread has allocated and not freed.
    static LIVE_BYTES: Cell<isize> = const { Cell::new(0) };
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

struct CountingAllocator;

// SAFETY: All allocations are delegated to the system allocator.
#[expect(unsafe_code, reason = "an allocator is unsafe")]
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        LIVE_BYTES.set(LIVE_BYTES.get() + layout.size().cast_signed());
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        LIVE_BYTES.set(LIVE_BYTES.get() - layout.size().cast_signed());
        unsafe { System.dealloc(block, layout) }
    }
}

/// A host whose replies own heap memory, so that a skipped destructor shows up as a leak.
struct EchoHost;

impl Host for EchoHost {
    fn call(&mut self, request: &[Bytes]) -> Result<Reply, Aborted> {
        let text = |text: &str| Reply::bulk(text.to_owned());
        let pairs = || vec![(text("name"), Reply::Double(1.5))];
        Ok(match &*request[0] {
            b"echo" => Reply::Array(request.iter().cloned().map(Reply::Bulk).collect()),
            b"all" => Reply::Array(vec![
                Reply::OK,
                Reply::Map(pairs()),
                Reply::Named(pairs()),
                Reply::Pairs(pairs()),
                Reply::Set(vec![text("member")]),
                Reply::Verbatim("text".into()),
                Reply::Null,
            ]),
            _ => Reply::error("ERR it failed".to_owned()),
        })
    }

    fn has_command(&self, _: &[u8]) -> bool {
        true
    }

    fn allows(&self, _: &[Bytes]) -> bool {
        true
    }

    fn stop_check(&self) -> StopCheck {
        Box::new(|| false)
    }
}

/// Compiles and runs a script, or the function `f` of a library.
fn run(interpreter: &mut Interpreter, source: &str, arguments: &[Bytes]) -> Result<Reply, Stopped> {
    let digest = Digest::of(source.as_bytes());
    let keys = [Bytes::from("key")];
    let source = Bytes::copy_from_slice(source.as_bytes());
    let arguments: Vec<_> = arguments.iter().map(|bytes| Bytes::copy_from_slice(bytes)).collect();

    if source.starts_with(b"#!") {
        let library = Library { source, digest, name: "l".into(), functions: Vec::new() };
        return interpreter.run_function(&library, "f", &keys, &arguments, &mut EchoHost);
    }
    let script = Script { source, digest, flags: None };
    interpreter.run_script(&script, &keys, &arguments, &mut EchoHost)
}

fn random_json(rng: &mut SmallRng, depth: usize) -> String {
    let len = rng.random_range(1..4);
    match if depth == 0 { rng.random_range(0..4) } else { rng.random_range(4..6) } {
        0 => rng.random::<i32>().to_string(),
        1 => rng.random::<f64>().to_string(),
        2 => format!(r#""text\n{}""#, rng.random::<u8>()),
        3 => "true".into(),
        4 => {
            let items: Vec<_> = (0..len).map(|_| random_json(rng, depth - 1)).collect();
            format!("[{}]", items.join(","))
        }
        _ => {
            let fields = (0..len).map(|n| format!(r#""f{n}":{}"#, random_json(rng, depth - 1)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
        }
    }
}

fn random_arguments(rng: &mut SmallRng) -> [Bytes; 4] {
    let json = Bytes::from(random_json(rng, 3));
    let pack = "return cmsgpack.pack(cjson.decode(ARGV[1]))";
    let packed = run(&mut Interpreter::new().unwrap(), pack, std::slice::from_ref(&json));
    let Ok(Reply::Bulk(packed)) = packed else { panic!("{json:?}: {packed:?}") };

    let [bad_json, bad_packed] = [&json, &packed].map(|bytes| {
        let mut bytes = bytes.to_vec();
        *bytes.choose_mut(rng).unwrap() = rng.random();
        Bytes::from(bytes)
    });
    [json, packed, bad_json, bad_packed]
}

/// Runs `source`, making the allocation after the first `allocations` fail. Returns whether the
/// script got as far as that allocation.
fn fail_once(source: &str, arguments: &[Bytes], allocations: usize, expected: &Reply) -> bool {
    let mut interpreter = Interpreter::new().unwrap();
    interpreter.state.limits().allocations_left.set(Some(allocations));
    let result = run(&mut interpreter, source, arguments);
    let has_failed = interpreter.state.limits().allocations_left.take().is_none();

    match result {
        Err(Stopped::OutOfMemory) if has_failed => {}
        Ok(Reply::Error(text)) if has_failed && text.ends_with("not enough memory") => {}
        Ok(reply) if !has_failed => assert_eq!(reply, *expected, "{source}"),
        other => panic!("{source}: allocation {allocations} gave {other:?}"),
    }
    let again = run(&mut interpreter, source, arguments);
    assert_eq!(again.as_ref(), Ok(expected), "{source}: after allocation {allocations}");
    has_failed
}

#[test]
fn a_failed_allocation_stops_the_script_and_leaves_nothing_behind() {
    let seed = std::env::var("SCRIPT_SEED").map_or_else(|_| rand::random(), |n| n.parse().unwrap());
    println!("the seed is {seed}");
    let arguments = random_arguments(&mut SmallRng::seed_from_u64(seed));

    for source in SCRIPTS {
        let expected = run(&mut Interpreter::new().unwrap(), source, &arguments).unwrap();
        let live_bytes = LIVE_BYTES.get();
        let mut allocations = 0;
        while fail_once(source, &arguments, allocations, &expected) {
            assert_eq!(LIVE_BYTES.get(), live_bytes, "{source}: allocation {allocations} leaks");
            allocations += 1;
        }
        assert!(allocations > 0, "{source}");
    }
}

#[test]
fn idle_interpreter_keeps_little_garbage() {
    let source = "local t = {} for i = 1, 80 do t[i] = ('x'):rep(100000) .. i end return #t";
    let mut interpreter = Interpreter::new().unwrap();

    for _ in 0..3 {
        assert_eq!(run(&mut interpreter, source, &[]), Ok(Reply::Integer(80)));
        interpreter = interpreter.into_idle().expect("it is below the limit for reuse");
        assert!(interpreter.state.limits().lua_bytes.get() < 1 << 20);
    }
}
