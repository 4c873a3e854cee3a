//! Defines the client libraries, and names their test programs in `e2e/clients`.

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
    /// The program that runs the scenario.
    pub(super) scenario: Option<&'static str>,
    /// The program that runs the steps of the cluster test.
    pub(super) cluster: Option<&'static str>,
}

/// All libraries that have a test program.
pub(crate) const LIBRARIES: [Library; 10] = [
    Library {
        name: "redis-py",
        language: Language::Python,
        scenario: Some("run_redis_py.py"),
        cluster: Some("cluster_redis_py.py"),
    },
    Library {
        name: "glide",
        language: Language::Python,
        scenario: Some("run_glide.py"),
        cluster: None,
    },
    Library {
        name: "go-redis",
        language: Language::Go,
        scenario: Some("go-redis"),
        cluster: Some("go-redis-cluster"),
    },
    Library { name: "rueidis", language: Language::Go, scenario: Some("rueidis"), cluster: None },
    Library {
        name: "ioredis",
        language: Language::Node,
        scenario: Some("run.js"),
        cluster: Some("cluster/ioredis.js"),
    },
    Library {
        name: "node-redis",
        language: Language::Node,
        scenario: None,
        cluster: Some("cluster/node-redis.js"),
    },
    Library {
        name: "jedis",
        language: Language::Java,
        scenario: Some("Run"),
        cluster: Some("cluster.WithJedis"),
    },
    Library {
        name: "lettuce",
        language: Language::Java,
        scenario: None,
        cluster: Some("cluster.WithLettuce"),
    },
    Library {
        name: "redisson",
        language: Language::Java,
        scenario: None,
        cluster: Some("cluster.WithRedisson"),
    },
    Library {
        name: "redis-rs",
        language: Language::Rust,
        scenario: Some("flin-clients"),
        cluster: None,
    },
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

    /// Prepares a command that runs one of the library's test programs.
    pub(super) fn command(&self, workspace: &Workspace, program: &str) -> Result<Run> {
        Ok(Programs::new(workspace, "clients", self.language)?.command(program))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_library_is_rejected_with_the_available_names() {
        assert_eq!(Library::named("jedis").unwrap().language, Language::Java);
        let refused = Library::named("hiredis").unwrap_err().to_string();
        let names = "redis-py, glide, go-redis, rueidis, ioredis, node-redis, jedis, lettuce, \
                     redisson, redis-rs";
        assert!(refused.ends_with(&format!("there is: {names}")), "{refused}");
    }
}
