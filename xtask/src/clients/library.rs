//! Defines the client libraries, each of which has a program in `e2e/clients` that runs scenarios.

use anyhow::{Context, Result};

use crate::programs::{Language, Programs};
use crate::progress::Step;
use crate::shell::Run;
use crate::workspace::Workspace;

/// A client library.
#[derive(Debug)]
pub(crate) struct Library {
    pub(crate) name: &'static str,
    language: Language,
    program: &'static str,
}

/// All libraries that have a test program.
pub(crate) const LIBRARIES: [Library; 7] = [
    Library { name: "redis-py", language: Language::Python, program: "run_redis_py.py" },
    Library { name: "glide", language: Language::Python, program: "run_glide.py" },
    Library { name: "go-redis", language: Language::Go, program: "go-redis" },
    Library { name: "rueidis", language: Language::Go, program: "rueidis" },
    Library { name: "ioredis", language: Language::Node, program: "run.js" },
    Library { name: "jedis", language: Language::Java, program: "Run" },
    Library { name: "redis-rs", language: Language::Rust, program: "flin-clients" },
];

impl Library {
    /// Looks up a library by name. If there is no such library, the error lists the valid names.
    pub(crate) fn named(name: &str) -> Result<&'static Self> {
        let found = LIBRARIES.iter().find(|library| library.name == name);
        let names = || LIBRARIES.iter().map(|library| library.name).collect::<Vec<_>>().join(", ");
        found.with_context(|| format!("no library is called `{name}`; there is: {}", names()))
    }

    /// Installs the library and builds its test program. Returns false if they were already cached.
    pub(super) fn install(&self, workspace: &Workspace, step: &Step) -> Result<bool> {
        Programs::new(workspace, "clients", self.language)?.install(step)
    }

    /// Prepares a command that runs the test program. Its arguments are the address, mode, protocol
    /// and scenario.
    pub(super) fn program(&self, workspace: &Workspace) -> Result<Run> {
        Ok(Programs::new(workspace, "clients", self.language)?.command(self.program))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_library_is_rejected_with_the_available_names() {
        assert_eq!(Library::named("jedis").unwrap().language, Language::Java);
        let refused = Library::named("lettuce").unwrap_err().to_string();
        let names = "redis-py, glide, go-redis, rueidis, ioredis, jedis, redis-rs";
        assert!(refused.ends_with(&format!("there is: {names}")), "{refused}");
    }
}
