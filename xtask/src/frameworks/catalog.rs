//! Lists the frameworks, each with its test program in `e2e/frameworks`.

use anyhow::{Context, Result};

use crate::programs::Language::{self, Go, Java, Node, Php, Python, Ruby};
use crate::programs::Programs;
use crate::workspace::Workspace;

/// A framework that stores its data in Redis.
#[derive(Debug)]
pub(crate) struct Framework {
    pub(super) name: &'static str,
    language: Language,
    pub(super) program: &'static str,
}

const FRAMEWORKS: [Framework; 19] = [
    Framework { name: "asynq", language: Go, program: "asynq" },
    Framework { name: "bull", language: Node, program: "bull.js" },
    Framework { name: "bullmq", language: Node, program: "bullmq.js" },
    Framework { name: "celery", language: Python, program: "celery_app.py" },
    Framework { name: "connect-redis", language: Node, program: "connect-redis.js" },
    Framework { name: "django-redis", language: Python, program: "django_app.py" },
    Framework { name: "dramatiq", language: Python, program: "dramatiq_app.py" },
    Framework { name: "go-redis-json", language: Go, program: "go-redis-json" },
    Framework { name: "huey", language: Python, program: "huey_app.py" },
    Framework { name: "jedis-json", language: Java, program: "JedisJsonApp" },
    Framework { name: "laravel", language: Php, program: "laravel.php" },
    Framework { name: "node-redis-json", language: Node, program: "node-redis-json.js" },
    Framework { name: "redisson", language: Java, program: "RedissonApp" },
    Framework { name: "redlock", language: Node, program: "redlock.js" },
    Framework { name: "rq", language: Python, program: "rq_app.py" },
    Framework { name: "sidekiq", language: Ruby, program: "sidekiq_app.rb" },
    Framework { name: "socket.io", language: Node, program: "socket-io.js" },
    Framework { name: "spring-data", language: Java, program: "SpringDataApp" },
    Framework { name: "spring-session", language: Java, program: "SpringSessionApp" },
];

impl Framework {
    /// Returns the named frameworks, or all frameworks if `names` is empty.
    pub(crate) fn select(names: &[String]) -> Result<Vec<&'static Self>> {
        if names.is_empty() {
            return Ok(FRAMEWORKS.iter().collect());
        }
        let known = FRAMEWORKS.map(|framework| framework.name).join(", ");
        let named = |name: &String| {
            let found = FRAMEWORKS.iter().find(|framework| framework.name == name);
            found.with_context(|| format!("no framework is called `{name}`; there are: {known}"))
        };
        names.iter().map(named).collect()
    }

    /// Returns whether the program uses the JSON commands, which Redis 7 does not have.
    pub(crate) fn needs_json(&self) -> bool {
        self.name.ends_with("-json")
    }

    /// Returns the test programs for the framework's language.
    pub(super) fn programs<'a>(&self, workspace: &'a Workspace) -> Result<Programs<'a>> {
        Programs::new(workspace, "frameworks", self.language)
    }
}
