//! Compiles and runs scripts. Each thread keeps an interpreter with what it has compiled, so
//! callers bound memory by bounding threads.

use std::cell::Cell;

use bytes::Bytes;
use flin_resp::Value;

use crate::host::Host;
use crate::interpreter::Interpreter;
use crate::limits::Stopped;
use crate::program::{Digest, Function, Library, Script};
use crate::shebang;

thread_local! {
    /// The interpreter that this thread has used last, unless it is in use.
    static IDLE: Cell<Option<Interpreter>> = const { Cell::new(None) };
}

/// Compiles a script without running it.
///
/// # Errors
/// The error reply for an invalid shebang or invalid Lua.
pub fn compile_script(source: &[u8]) -> Result<Script, Value> {
    let flags = shebang::script_flags(source).map_err(Value::error)?;
    let script =
        Script { source: Bytes::copy_from_slice(source), digest: Digest::of(source), flags };
    with_interpreter(|interpreter| interpreter.compile(&script)).map_err(Value::error)?;
    Ok(script)
}

/// Compiles a library and lets it register its functions, for at most half a second.
///
/// # Errors
/// The error reply for an invalid shebang, invalid Lua, or a failed registration.
pub fn compile_library(source: &[u8]) -> Result<Library, Value> {
    let name = shebang::library_name(source).map_err(Value::error)?;
    let digest = Digest::of(source);
    let functions =
        with_interpreter(|interpreter| interpreter.load(digest, source)).map_err(Value::error)?;
    Ok(Library { source: Bytes::copy_from_slice(source), digest, name, functions })
}

/// Runs `script`, and returns its reply, which may be an error.
///
/// # Errors
/// If it did not run to its end.
pub fn run_script(
    script: &Script,
    keys: &[Bytes],
    arguments: &[Bytes],
    host: &mut dyn Host,
) -> Result<Value, Stopped> {
    with_interpreter(|interpreter| interpreter.run_script(script, keys, arguments, host))
}

/// Runs a `function` of `library`, and returns its reply, which may be an error.
///
/// # Errors
/// If it did not run to its end.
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
    let mut interpreter =
        IDLE.take().unwrap_or_else(|| Interpreter::new().expect("the sandbox is valid Lua"));
    let result = work(&mut interpreter);
    IDLE.set(Some(interpreter).filter(Interpreter::is_reusable));
    result
}
