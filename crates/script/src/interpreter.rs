//! A Lua state, together with the scripts and libraries that have been compiled in it.

use std::collections::HashMap;
use std::fmt::Display;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_resp::Value as Reply;

use crate::errors::{Error, Result};
use crate::host::Host;
use crate::limits::{Meter, Stopped};
use crate::lua::{Lua, State, Value};
use crate::program::{Digest, Function, Library, Script};
use crate::stdlib::calls::{self, Request};
use crate::stdlib::{self, SandboxSlot, catch, registration};
use crate::{convert, shebang};

#[cfg(test)]
mod tests;

/// The memory size above which an interpreter is not reused. This bounds its compiled code.
const REUSED_BYTES_MAX: usize = 16 << 20;
/// The garbage that an idle interpreter may keep, beyond as much as it has in use. Each thread has
/// an interpreter, whose memory no request accounts for.
const IDLE_GARBAGE_BYTES: usize = 512 << 10;
const LOAD_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) struct Interpreter {
    state: State,
    /// The index of each script's function in [`SandboxSlot::Compiled`].
    scripts: HashMap<Digest, usize>,
    /// The index of each library's callback table in `SandboxSlot::Compiled`. The callbacks are
    /// keyed by their lowercase names.
    libraries: HashMap<Digest, usize>,
    request: Request,
    /// The memory that was in use after the last full garbage collection.
    live_bytes: usize,
}

impl Interpreter {
    pub(crate) fn new() -> Result<Self> {
        Ok(Interpreter {
            state: State::new(stdlib::push_parts)?,
            scripts: HashMap::new(),
            libraries: HashMap::new(),
            request: Request::default(),
            live_bytes: 0,
        })
    }

    /// Prepares the interpreter to wait for the next script, unless it cannot be reused.
    pub(crate) fn into_idle(mut self) -> Option<Self> {
        let limits = self.state.limits();
        let bytes = limits.lua_bytes.get();
        if bytes > REUSED_BYTES_MAX || limits.has_overflowed.get() {
            return None;
        }

        if bytes > 2 * self.live_bytes + IDLE_GARBAGE_BYTES {
            self.state.collect_garbage();
            self.live_bytes = self.state.limits().lua_bytes.get();
        }
        Some(self)
    }

    /// Compiles `script` unless it is already compiled, and returns its index. On failure, returns
    /// the text of an error reply.
    pub(crate) fn compile(&mut self, script: &Script) -> Result<usize, String> {
        if let Some(index) = self.scripts.get(&script.digest) {
            return Ok(*index);
        }

        let index = self.next_free_index();
        let compiled = self.state.enter(|lua| {
            lua.push(SandboxSlot::Compiled.of(lua))?;
            compile(lua, "@user_script", &script.source)?;
            lua.set_item(index)
        });
        compiled.map_err(|error| format!("ERR Error compiling script (new function): {error}"))?;

        self.scripts.insert(script.digest, index);
        Ok(index)
    }

    /// Runs a library's code and returns the functions that it registers. On failure, returns the
    /// text of an error reply.
    pub(crate) fn load(&mut self, digest: Digest, source: &[u8]) -> Result<Vec<Function>, String> {
        let index = self.libraries.get(&digest).copied().unwrap_or(self.next_free_index());
        let functions = self.state.enter(|lua| {
            lua.push(SandboxSlot::Load.of(lua))
                .and_then(|()| compile(lua, "@user_function", source))
                .map_err(|error| format!("ERR Error compiling function: {error}"))?;

            let deadline = Instant::now() + LOAD_TIMEOUT;
            let is_late = Box::new(move || Instant::now() > deadline);
            let register =
                || registration::collect(lua, SandboxSlot::Compiled.table(lua), index, load);
            let failed = |text: &str| format!("ERR Error registering functions: {text}");
            match lua.limits().watch(is_late, None, register) {
                Ok(Ok(functions)) if functions.is_empty() => {
                    Err("ERR No functions registered".into())
                }
                Ok(Ok(functions)) => Ok(functions),
                Ok(Err(error)) => Err(failed(&error.to_string())),
                Err(Stopped::ByHost) => Err(failed("ERR FUNCTION LOAD timeout")),
                Err(Stopped::OutOfMemory) => Err(failed("ERR not enough memory")),
            }
        })?;

        self.libraries.insert(digest, index);
        Ok(functions)
    }

    pub(crate) fn run_script(
        &mut self,
        script: &Script,
        keys: &[Bytes],
        arguments: &[Bytes],
        host: &mut dyn Host,
    ) -> Result<Reply, Stopped> {
        let index = match self.compile(script) {
            Ok(index) => index,
            Err(text) => return Ok(Reply::error(text)),
        };
        self.run(host, |lua| {
            lua.push(SandboxSlot::RunScript.of(lua))?;
            lua.push(SandboxSlot::Compiled.table(lua).get(index)?.value())?;
            run(lua, &script.digest, keys, arguments)
        })
    }

    pub(crate) fn run_function(
        &mut self,
        library: &Library,
        name: &str,
        keys: &[Bytes],
        arguments: &[Bytes],
        host: &mut dyn Host,
    ) -> Result<Reply, Stopped> {
        if !self.libraries.contains_key(&library.digest)
            && let Err(text) = self.load(library.digest, &library.source)
        {
            return Ok(Reply::error(text));
        }

        let index = self.libraries[&library.digest];
        self.run(host, |lua| {
            lua.push(SandboxSlot::RunFunction.of(lua))?;
            if let Value::Table(callbacks) = SandboxSlot::Compiled.table(lua).get(index)?.value() {
                lua.push(callbacks.get(name.to_ascii_lowercase().as_str())?.value())?;
            }
            run(lua, &name, keys, arguments)
        })
    }

    /// Calls `body` with the limits enforced and with commands routed to `host`.
    fn run(
        &mut self,
        host: &mut dyn Host,
        body: impl FnOnce(&Lua) -> Result<Reply>,
    ) -> Result<Reply, Stopped> {
        let should_stop = host.stop_check();
        let may_use = host.memory_check();
        let reply = self.state.enter(|lua| {
            let connected = || calls::with_host(host, &mut self.request, || body(lua));
            lua.limits().watch(should_stop, may_use, connected)
        })?;
        Ok(reply.unwrap_or_else(|error| Reply::error(format!("ERR {error}"))))
    }

    fn next_free_index(&self) -> usize {
        self.scripts.len() + self.libraries.len() + 1
    }
}

/// Compiles a user's `source` and pushes the resulting function.
fn compile(lua: &Lua, name: &str, source: &[u8]) -> Result<()> {
    lua.compile(name, shebang::code(source), Some(SandboxSlot::Environment.table(lua)))
}

/// Runs a library's code. The caller must have pushed the runner, followed by the code.
fn load(lua: &Lua) -> Result<()> {
    lua.call(1, 2)?;
    let outcome = lua.hold();
    let [succeeded, error] = outcome.values();
    if succeeded.is_truthy() {
        Ok(())
    } else {
        Err(Error::Reply(catch::uncaught_error_text(lua, error)?))
    }
}

/// Calls the script or function `name` and returns its reply. The caller must have pushed the
/// runner, followed by the function.
fn run(lua: &Lua, name: &dyn Display, keys: &[Bytes], arguments: &[Bytes]) -> Result<Reply> {
    for strings in [keys, arguments] {
        convert::push_array(lua, strings.len(), strings, |string| lua.push(&**string))?;
    }
    lua.call(3, 3)?;

    let outcome = lua.hold();
    let [succeeded, result, position] = outcome.values();
    if succeeded.is_truthy() {
        return convert::to_reply(lua, result, calls::protocol()?);
    }

    let mut text = catch::uncaught_error_text(lua, result)?;
    if let Value::String(position) = position {
        text += &format!(" script: {name}, on @{}.", String::from_utf8_lossy(position));
    }
    Meter::new(lua.limits()).allocate(text.len())?;
    Ok(Reply::error(text))
}
