//! Builds Lua 5.1 with the string hash that Redis uses.
//!
//! Lua interns all strings, but hashes at most 32 bytes of each. Long strings that differ only in a
//! few bytes, such as jobs with different ids, then collide and take quadratic time. Redis hashes
//! every byte, which also determines the order in which `pairs` visits long keys.
//!
//! The `lua-src` crate can neither patch its sources nor tell where they are. This script therefore
//! has the compiler keep its preprocessed input, changes one line there, and compiles that file
//! again.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

const SAMPLED_HASH: &str = "size_t step = (l>>5)+1;";
const FULL_HASH: &str = "size_t step = 1;";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");

    let flags = env::var("CFLAGS").unwrap_or_default();
    // SAFETY: This process has no other threads.
    #[expect(unsafe_code, reason = "`lua-src` takes compiler flags only from the environment")]
    unsafe {
        env::set_var("CFLAGS", format!("{flags} -save-temps=obj"));
    }
    let original = lua_src::Build::new().try_build(lua_src::Lua51)?;

    let patched = PathBuf::from(env::var("OUT_DIR")?).join("lstring.c");
    let mut library = cc::Build::new();
    for entry in fs::read_dir(original.lib_dir())? {
        let path = entry?.path();
        let name = path.to_string_lossy();
        if name.ends_with("lstring.i") {
            let source = fs::read_to_string(&path)?;
            assert!(source.contains(SAMPLED_HASH), "Lua's string hash has changed");
            fs::write(&patched, source.replace(SAMPLED_HASH, FULL_HASH))?;
        } else if name.ends_with(".o") && !name.ends_with("lstring.o") {
            library.object(&path);
        }
    }

    Ok(library.warnings(false).file(patched).try_compile("lua")?)
}
