//! Reuses interpreters, with what they have compiled.

use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use flin_resp::Value;

use crate::host::Host;
use crate::interpreter::Interpreter;
use crate::limits::Stopped;
use crate::program::{Digest, Function, Library, Script};
use crate::shebang;

const IDLE_MAX: usize = 4;

/// Compiles and runs scripts. Every call has an interpreter to itself, so callers bound memory by bounding concurrency.
#[derive(Default)]
pub struct Pool {
    idle: Mutex<Vec<Interpreter>>,
}

impl Pool {
    /// Compiles a script without running it.
    ///
    /// # Errors
    /// The error reply for an invalid shebang or invalid Lua.
    pub fn compile_script(&self, source: &[u8]) -> Result<Script, Value> {
        let flags = shebang::script_flags(source).map_err(Value::error)?;
        let script =
            Script { source: Bytes::copy_from_slice(source), digest: Digest::of(source), flags };
        self.with(|interpreter| interpreter.check(&script)).map_err(Value::error)?;
        Ok(script)
    }

    /// Compiles a library and lets it register its functions, for at most half a second.
    ///
    /// # Errors
    /// The error reply for an invalid shebang, invalid Lua, or a failed registration.
    pub fn compile_library(&self, source: &[u8]) -> Result<Library, Value> {
        let name = shebang::library_name(source).map_err(Value::error)?;
        let digest = Digest::of(source);
        let functions =
            self.with(|interpreter| interpreter.load(digest, source)).map_err(Value::error)?;
        Ok(Library { source: Bytes::copy_from_slice(source), digest, name, functions })
    }

    /// Runs `script`, and returns its reply, which may be an error.
    ///
    /// # Errors
    /// If it did not run to its end.
    pub fn run_script(
        &self,
        script: &Script,
        keys: &[Bytes],
        arguments: &[Bytes],
        host: &mut dyn Host,
    ) -> Result<Value, Stopped> {
        self.with(|interpreter| interpreter.run_script(script, keys, arguments, host))
    }

    /// Runs a `function` of `library`, and returns its reply, which may be an error.
    ///
    /// # Errors
    /// If it did not run to its end.
    pub fn run_function(
        &self,
        library: &Library,
        function: &Function,
        keys: &[Bytes],
        arguments: &[Bytes],
        host: &mut dyn Host,
    ) -> Result<Value, Stopped> {
        self.with(|interpreter| {
            interpreter.run_function(library, &function.name, keys, arguments, host)
        })
    }

    fn with<T>(&self, work: impl FnOnce(&mut Interpreter) -> T) -> T {
        let idle = self.idle().pop();
        let mut interpreter =
            idle.unwrap_or_else(|| Interpreter::new().expect("the sandbox is valid Lua"));
        let result = work(&mut interpreter);
        let mut idle = self.idle();
        if idle.len() < IDLE_MAX && interpreter.is_reusable() {
            idle.push(interpreter);
        }
        result
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Interpreter>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
