//! Compiles and runs scripts. Each thread caches one interpreter along with its compiled code, so
//! callers can bound memory usage by limiting the number of threads.

use std::cell::Cell;

use bytes::Bytes;
use flin_resp::Value;

use crate::host::Host;
use crate::interpreter::Interpreter;
use crate::limits::Stopped;
use crate::program::{Digest, Function, Library, Script};
use crate::shebang;

thread_local! {
    /// The interpreter that this thread used last, or `None` while it is in use.
    static CACHED_INTERPRETER: Cell<Option<Interpreter>> = const { Cell::new(None) };
}

/// Compiles a script without running it.
///
/// # Errors
/// Returns an error reply if the shebang or the Lua code is invalid.
pub fn compile_script(source: &[u8]) -> Result<Script, Value> {
    let flags = shebang::script_flags(source).map_err(Value::error)?;
    let script =
        Script { source: Bytes::copy_from_slice(source), digest: Digest::of(source), flags };
    with_interpreter(|interpreter| interpreter.compile(&script)).map_err(Value::error)?;
    Ok(script)
}

/// Compiles a library and runs it so that it can register its functions. The library may run for at
/// most half a second.
///
/// # Errors
/// Returns an error reply if the shebang or the Lua code is invalid, or if registration fails.
pub fn compile_library(source: &[u8]) -> Result<Library, Value> {
    let name = shebang::library_name(source).map_err(Value::error)?;
    let digest = Digest::of(source);
    let functions =
        with_interpreter(|interpreter| interpreter.load(digest, source)).map_err(Value::error)?;
    Ok(Library { source: Bytes::copy_from_slice(source), digest, name, functions })
}

/// Runs `script` and returns its reply, which may be an error reply.
///
/// # Errors
/// Fails if the script was stopped before it finished.
pub fn run_script(
    script: &Script,
    keys: &[Bytes],
    arguments: &[Bytes],
    host: &mut dyn Host,
) -> Result<Value, Stopped> {
    with_interpreter(|interpreter| interpreter.run_script(script, keys, arguments, host))
}

/// Runs a `function` from `library` and returns its reply, which may be an error reply.
///
/// # Errors
/// Fails if the function was stopped before it finished.
pub fn run_function(
    library: &Library,
    function: &Function,
    keys: &[Bytes],
    arguments: &[Bytes],
    host: &mut dyn Host,
) -> Result<Value, Stopped> {
    with_interpreter(|interpreter| {
        interpreter.run_function(library, &function.name, keys, arguments, host)
    })
}

fn with_interpreter<T>(work: impl FnOnce(&mut Interpreter) -> T) -> T {
    let mut interpreter = CACHED_INTERPRETER
        .take()
        .unwrap_or_else(|| Interpreter::new().expect("the sandbox is valid Lua"));
    let result = work(&mut interpreter);
    CACHED_INTERPRETER.set(interpreter.into_idle());
    result
}
