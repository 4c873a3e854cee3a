-- One script on each line. Each gets the keys `a` and `b` and the arguments `1` and `two`.

-- Replies
return {KEYS, ARGV, 3.9, -3.9, true, false, "x\0\255", type, {ok = "fine"}, {err = "MY error"}, nil, 1}
return {{double = 1.5}, {double = 2}, {map = {a = {set = {b = true}}}}, {verbatim_string = {format = "txt", string = "v"}}, {ok = 1}}
redis.setresp(3) return {true, false}
return {redis.error_reply("a"), redis.error_reply("-MY b c\r\n"), redis.error_reply(1), redis.status_reply("s"), redis.status_reply()}
return {redis.sha1hex(""), redis.sha1hex(12), redis.replicate_commands(), redis.LOG_WARNING, redis.REPL_ALL, redis.acl_check_cmd("get", "a")}

-- Commands
return {redis.call("set", KEYS[1], 1e15), redis.call("incr", "a"), redis.call("get", "a"), redis.call("get", "b"), redis.call("type", "a").ok}
redis.call("hset", "h", "f", 0.5) redis.call("sadd", "s", "m") return cjson.encode{redis.call("hgetall", "h"), redis.call("smembers", "s"), redis.call("get", "b")}
redis.setresp(3) return cjson.encode{redis.call("hgetall", "h"), redis.call("get", "b"), redis.call("smembers", "s")}
redis.call("del", "x") redis.call("xadd", "x", "1-1", "f", "v") return redis.call("xread", "streams", "x", 0)
return {redis.call("ping"), redis.call("echo", "e"), #redis.call("time")}
redis.call("select", 3) redis.call("set", "b", "in 3") return redis.call("mget", "a", "b")
return {redis.call("get", "b"), redis.pcall("select", 99), redis.pcall("xgroup", "nope"), redis.pcall("xgroup", "create"), redis.pcall("watch", "a")}
redis.call("set", "kept", 1) return redis.call("incr", "h")
return {redis.call("getdel", "kept"), redis.pcall("incr", "h"), pcall(redis.call, "incr", "h")}
redis.call()
redis.call("nope")
redis.call("get")
redis.call("get", {})
redis.call("multi")
redis.call("eval", "return 1", 0)
redis.setresp(4)
redis.log(1)
redis.set_repl(9)
redis.sha1hex()

-- Errors and the sandbox
return +
return os
x = 1
redis.call = 1
rawset(_G, "x", 1)
setmetatable(_G, {})
error("text")
error("text", 0)
error({err = "MY table"})
error()
local t = nil return t.x
local function f() return 1 + f() end f()
table.insert(nil, 1)
for _ in pairs(nil) do end
return {unpack({}, 1, 1e4)}
return {select(2, pcall(error, {err = "e"})), select(2, pcall(error, {7})), xpcall(function() redis.call("nope") end, function(e) return e.err end)}
return {loadstring("return KEYS[1]")(), select(2, loadstring("+")), type(rawget(_G, "redis"))}
local f = coroutine.wrap(function(a) return coroutine.yield(redis.call("echo", a)) end) return {f("x"), f("y")}
local t = {3, 1, 2} table.sort(t) table.insert(t, 1, 0) local u = {unpack(t, 2)} table.sort(u, function(a, b) return a > b end) return {t, u}
local t = {"a", "b"} table.insert(t, 1700000000, "x") table.insert(t, -3, "y") return {t[1700000000], t[-3], t[2], t[3]}
local t = {} for i = 1, 7999 do t[i] = i end return redis.call("srem", "none", unpack(t))
return {select(2, pcall(error, "not enough memory")), select(2, pcall(assert, false, "stack overflow"))}
math.randomseed(7) return {math.random(1000), math.random(-5, 5), tostring(math.random())}

-- Strings
return {{("a.b"):find(".", 1, true)}, {("abc"):find("b", -2)}, {("abc"):find("", 9)}, {("k:12"):match("^(%a+):(%d+)$")}, ("ab"):rep(2), ("a"):rep(-1)}
return {{("a b"):gsub("%w", {a = 1, b = false})}, {("a b"):gsub("%w", string.upper, 1)}, {("ab"):gsub("(a)()", "%2%1%0%%")}}
string.find("a", "[a")
string.gsub("a", "a", "%2")
string.gsub("a", "a", {a = {}})
string.gsub("a", "a", function() redis.call("nope") end)
string.match(nil, "a")

-- cjson
local json = cjson.new() json.decode_array_with_array_mt(true) return json.encode(json.decode("[[], {}]"))
return cjson.encode{1, cjson.null, "a/\"\\\127\1\n\255", {}, 0.1, 1 / 3, 1e14, 1e-5, 0.0001, 2 ^ 53, -12, {[1.5] = true}, {[3] = 1}}
return cjson.encode(cjson.decode(' [null, {"a": [true, false]}, "\\u00e9\\ud83d\\ude00\\n\\u0000", -1.5e2, 0x10, +1, 01, []] '))
local c = cjson.new() c.encode_sparse_array(true) c.encode_number_precision(3) c.encode_invalid_numbers("null") return c.encode{{[99] = math.pi}, 1 / 0, 1234}
local r = {} for i, v in ipairs{{[20] = 1}, {[true] = 1}, type, 1 / 0} do r[i] = {pcall(cjson.encode, v)} end return r
local r = {} for i, v in ipairs{"", "{a", "[1 2", "[1,]", '{"a" 2', '{"a":2]', '1 "a"', '"a', '"\\x"', '"\\ud800"', "-", "nul"} do r[i] = {pcall(cjson.decode, v)} end return r
local c, t = cjson.new(), {} t.t = t c.encode_max_depth(500) c.encode(t)
local c = cjson.new() c.decode_max_depth(500) c.decode(("["):rep(2000))
cjson.decode(false)

-- cmsgpack
local r = {} for e = 0, 62 do local p = cmsgpack.pack(2 ^ e, 2 ^ e - 1, -2 ^ e, -2 ^ e - 1) r[e + 1] = {p, cmsgpack.unpack(p)} end return r
local p = cmsgpack.pack(0.5, 0.1, true, {}, {a = {1}}, {[2] = 1}, ("x"):rep(32), ("x"):rep(256), {("x"):rep(16):byte(1, -1)}) return {p, cjson.encode{cmsgpack.unpack(p)}}
local t = {} t[1] = t return cmsgpack.pack(t, type, 1 / 0)
return {{cmsgpack.unpack_one("\1\2")}, {cmsgpack.unpack_one("\1\2", 1)}, {cmsgpack.unpack_limit("\1\2\3", 2)}}
cmsgpack.pack()
cmsgpack.unpack("\221\255\255\255\255")
cmsgpack.unpack("\193")

-- struct
local p = struct.pack("dLc0", 12, 3, "abc") return {p, struct.unpack("dLc0", p)}
local f = ">bBhi3 <Hlx!4bfsc2" local p = struct.pack(f, -1, 255, -2, -3, 4, -5, 6, 7, "s", "abc") return {p, struct.size("!bdh"), struct.unpack(f, p)}
struct.pack("z")
struct.unpack("i", "a")
struct.unpack("s", "a")
struct.size("i99")

-- bit
return {bit.tobit(2 ^ 32 + 2.5), bit.bnot(0), bit.band(7, "6", 3), bit.bor(1, 2), bit.bxor(5, 1), bit.bswap(1), bit.tohex(-1), bit.tohex(255, -3)}
return {bit.lshift(1, 63), bit.rshift(-1, 1), bit.arshift(-8, 1), bit.rol(-2, 1), bit.ror(1, 1)}
bit.band("a")
return {bit.tobit(123456789 * 2654435761), bit.bxor(2 ^ 53 + 2, -1e18), bit.tohex(1e300)}
