-- Builds the environment of scripts from Lua's globals and the functions in `native`.
--
-- Scripts share an interpreter, so they get every shared table as an empty proxy that refuses writes.
-- `settings` has what a script changes in `cjson` and `math`, until the next one begins.
-- `contents` maps each proxy to its shared table.

local native, environment, settings, contents = ...
local caught, check = native.caught, native.check
local is_lua_function, sort_scalars = native.is_lua_function, native.sort_scalars
local error, next, pairs, pcall, select, type = error, next, pairs, pcall, select, type
local sort, resume = table.sort, coroutine.resume

local globals = {
  _G = environment, _VERSION = _VERSION, assert = assert, error = error, gcinfo = gcinfo,
  getmetatable = getmetatable, ipairs = ipairs, loadstring = native.loadstring, next = next,
  rawequal = rawequal, select = select, tonumber = tonumber, tostring = tostring, type = type,
  unpack = native.unpack,
}

-- Read-only tables

local READ_ONLY = "Attempt to modify a readonly table"
local hidden = {} -- what `getmetatable` returns for a shared value

local function refuse_write() error(READ_ONLY, 2) end

local function read_only(content, proxy)
  proxy = proxy or {}
  contents[proxy] = content
  local metatable = { __index = content, __newindex = refuse_write, __metatable = hidden }
  return setmetatable(proxy, metatable), metatable
end

local function strict(content)
  return setmetatable(content, { __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end })
end

function globals.rawset(t, ...)
  if contents[t] then error(READ_ONLY, 0) end
  return rawset(t, ...)
end

function globals.setmetatable(t, ...)
  if contents[t] then error(READ_ONLY, 0) end
  return setmetatable(t, ...)
end

function globals.rawget(t, ...) return rawget(contents[t] or t, ...) end

function globals.pairs(t)
  local content = contents[t]
  if not content then return pairs(t) end
  return function(_, key) return next(content, key) end, t, nil
end

function globals.collectgarbage(option)
  if option == nil or option == "collect" or option == "count" or option == "step" then
    return collectgarbage(option)
  end
  return 0 -- The other options would outlast the script.
end

-- Functions that catch errors: `caught` raises again if the script has to stop.

local function handled(handler, succeeded, ...)
  if succeeded then return true, ... end
  return false, (handler(caught((...))))
end

local function unchanged(problem) return problem end

local function as_text(problem)
  local text = type(problem) == "table" and rawget(problem, "err")
  return type(text) == "string" and text or problem
end

function globals.pcall(...) return handled(as_text, pcall(...)) end

-- The handler runs after the stack is unwound: while an error of the hook is handled, Lua calls no hook.
function globals.xpcall(body, handler)
  return handled(function(problem)
    return (select(2, handled(unchanged, pcall(handler, problem))))
  end, pcall(body))
end

function coroutine.resume(...)
  check() -- Each coroutine counts its own instructions, and may end before its first hook.
  return handled(unchanged, resume(...))
end

local function results(succeeded, ...)
  if succeeded then return ... end
  error((...), 0)
end

function coroutine.wrap(body)
  local thread = coroutine.create(body)
  return function(...) return results(coroutine.resume(thread, ...)) end
end

-- Functions whose C code can loop for a long time. The hook only runs if they call Lua code.

local function less(a, b) return a < b end

function table.sort(t, before)
  if not before then
    if sort_scalars(t) then return end
    return sort(t, less)
  end
  if is_lua_function(before) then return sort(t, before) end
  return sort(t, function(a, b) return before(a, b) end)
end

for _, name in ipairs { "foreach", "foreachi" } do
  local foreach = table[name]
  table[name] = function(t, visit)
    return foreach(t, function(key, value) return visit(key, value) end)
  end
end

function globals.load(read, name)
  local pieces = {}
  for piece in read do
    if piece == "" then break end
    pieces[#pieces + 1] = piece
  end
  return native.loadstring(table.concat(pieces), name or "=(load)")
end

-- The environment

for _, library in ipairs { "math", "string", "table" } do
  for name, replacement in pairs(native[library]) do _G[library][name] = replacement end
end
string.gfind = string.gmatch

for _, name in ipairs { "bit", "cjson", "cmsgpack", "coroutine", "math", "redis", "string", "struct", "table" } do
  globals[name] = read_only(_G[name] or native[name])
end
globals.os = read_only { clock = native.clock }
globals.server = globals.redis -- Its name in Valkey.
read_only({}, hidden)
getmetatable("").__metatable = read_only { __index = globals.string }
local _, lookup = read_only(strict(globals), environment)

local loading_api = { register_function = native.register_function, log = native.redis.log }
for name, value in pairs(native.redis) do
  if name:find("^LOG_") or name:find("^REDIS_") then loading_api[name] = value end
end
local loading_redis = read_only(strict(loading_api))
local loading_globals = strict { redis = loading_redis, server = loading_redis }

-- The runners, which return whether `body` succeeded, its result or error, and the position of the error.

local position

local function locate(problem)
  position = native.position()
  local kind = type(problem)
  if kind == "function" or kind == "thread" then problem = tostring(problem) end
  -- An error in this handler would call it again. The caller finds out if the script has to stop.
  return (select(2, pcall(caught, problem)))
end

local function run(body, visible, keys, arguments)
  for key in next, settings do settings[key] = nil end
  lookup.__index, globals.KEYS, globals.ARGV, position = visible, keys, arguments, nil
  local succeeded, result = xpcall(body, locate)
  return succeeded, result, position
end

local function run_script(body, keys, arguments) return run(body, globals, keys, arguments) end

local function run_function(body, keys, arguments)
  return run(function() return body(keys, arguments) end, globals)
end

local function load_library(body) return run(body, loading_globals) end

local array_metatable = read_only { __is_cjson_array = true }

return run_script, run_function, load_library, array_metatable
