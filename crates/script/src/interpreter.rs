//! One Lua state, and the scripts and libraries that are compiled in it.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_resp::Value as Reply;
use mlua::{Function, Lua, LuaOptions, Nil, RegistryKey, StdLib, Table, Value};

use crate::host::Host;
use crate::limits::{self, Stopped};
use crate::program::{self, Digest, Library, Script};
use crate::stdlib::{Sandbox, calls, registration};
use crate::{convert, errors, shebang};

/// An interpreter that has grown beyond this is not reused. That bounds both its garbage and what it has compiled.
const REUSED_BYTES_MAX: usize = 16 << 20;
const LOAD_TIME_MAX: Duration = Duration::from_millis(500);

pub(crate) struct Interpreter {
    sandbox: Sandbox,
    /// The function of each script.
    scripts: HashMap<Digest, RegistryKey>,
    /// For each library a table of its callbacks, by their names in lower case.
    libraries: HashMap<Digest, RegistryKey>,
    lua: Lua,
}

impl Interpreter {
    pub(crate) fn new() -> mlua::Result<Self> {
        let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::new())?;
        let sandbox = Sandbox::new(&lua)?;
        limits::install(&lua)?;
        Ok(Interpreter { sandbox, scripts: HashMap::new(), libraries: HashMap::new(), lua })
    }

    pub(crate) fn is_reusable(&self) -> bool {
        self.lua.used_memory() <= REUSED_BYTES_MAX && !limits::has_overflowed(&self.lua)
    }

    /// Compiles `script` unless that has been done. The error is the text of a reply.
    pub(crate) fn check(&mut self, script: &Script) -> Result<(), String> {
        if !self.scripts.contains_key(&script.digest) {
            let function =
                self.sandbox.compile(&self.lua, "@user_script", shebang::code(&script.source));
            let key = function
                .and_then(|function| self.lua.create_registry_value(function))
                .map_err(|error| {
                    format!(
                        "ERR Error compiling script (new function): {}",
                        errors::describe(&error)
                    )
                })?;
            self.scripts.insert(script.digest, key);
        }
        Ok(())
    }

    /// Runs the code of a library, and returns the functions that it registers. The error is the text of a reply.
    pub(crate) fn load(
        &mut self,
        digest: Digest,
        source: &[u8],
    ) -> Result<Vec<program::Function>, String> {
        let lua = &self.lua;
        let code = self.sandbox.compile(lua, "@user_function", shebang::code(source)).map_err(
            |error| format!("ERR Error compiling function: {}", errors::describe(&error)),
        )?;
        let deadline = Instant::now() + LOAD_TIME_MAX;
        let register = || registration::collect(lua, || self.sandbox.load(lua, code));
        let failed = |text: &str| format!("ERR Error registering functions: {text}");
        match limits::watch(lua, Box::new(move || Instant::now() > deadline), register) {
            Ok(Ok((functions, _))) if functions.is_empty() => {
                Err("ERR No functions registered".into())
            }
            Ok(Ok((functions, callbacks))) => {
                self.libraries.insert(digest, callbacks);
                Ok(functions)
            }
            Ok(Err(error)) => Err(failed(&errors::describe(&error))),
            Err(Stopped::ByHost) => Err(failed("ERR FUNCTION LOAD timeout")),
            Err(Stopped::OutOfMemory) => Err(failed("ERR not enough memory")),
        }
    }

    pub(crate) fn run_script(
        &mut self,
        script: &Script,
        keys: &[Bytes],
        arguments: &[Bytes],
        host: &mut dyn Host,
    ) -> Result<Reply, Stopped> {
        if let Err(text) = self.check(script) {
            return Ok(Reply::error(text));
        }
        self.run(host, || {
            let function = self.lua.registry_value(&self.scripts[&script.digest])?;
            self.sandbox.reset(&self.lua, self.strings(keys)?, self.strings(arguments)?)?;
            self.sandbox.run(&self.lua, script.digest.as_str(), function, ())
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
        self.run(host, || {
            let callbacks: Table = self.lua.registry_value(&self.libraries[&library.digest])?;
            let function: Function = callbacks.raw_get(name.to_ascii_lowercase())?;
            self.sandbox.reset(&self.lua, Nil, Nil)?;
            self.sandbox.run(
                &self.lua,
                name,
                function,
                (self.strings(keys)?, self.strings(arguments)?),
            )
        })
    }

    fn run(
        &self,
        host: &mut dyn Host,
        body: impl FnOnce() -> mlua::Result<Value>,
    ) -> Result<Reply, Stopped> {
        let lua = &self.lua;
        let reply = limits::watch(lua, host.stop_check(), || {
            calls::with_host(host, || convert::to_reply(lua, &body()?, calls::protocol()?))
        })?;
        Ok(reply.unwrap_or_else(|error| Reply::error(format!("ERR {}", errors::describe(&error)))))
    }

    fn strings(&self, strings: &[Bytes]) -> mlua::Result<Value> {
        let build = || self.lua.create_sequence_from(strings.iter().map(mlua::LuaString::wrap));
        let bytes = strings.iter().map(|string| 1 + string.len()).sum();
        limits::build_strings(&self.lua, bytes, build).map(Value::Table)
    }
}
