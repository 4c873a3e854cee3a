//! Checks for and installs the host's prerequisites: Debian packages and Go.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail};

use crate::progress::Step;
use crate::shell::{find, is_root, run};

/// The oldest Go version that automatically downloads the toolchain that a module requires.
const GO_OLDEST: (u32, u32) = (1, 21);

/// A required tool or library, and the Debian package that provides it.
struct Requirement {
    present: fn() -> bool,
    package: &'static str,
    purpose: &'static str,
}

/// The requirements of every build.
const BUILD: &[Requirement] = &[
    Requirement {
        present: || find("c++").is_some() && find("strip").is_some() && find("make").is_some(),
        package: "build-essential",
        purpose: "compiling RocksDB and the libraries it links",
    },
    Requirement {
        present: || find("clang").is_some(),
        package: "clang",
        purpose: "reading RocksDB's header",
    },
    Requirement {
        present: has_libclang,
        package: "libclang-dev",
        purpose: "reading RocksDB's header",
    },
    Requirement {
        present: || find("protoc").is_some(),
        package: "protobuf-compiler",
        purpose: "compiling the raft library's protobuf messages",
    },
    Requirement {
        present: || find("zstd").is_some(),
        package: "zstd",
        purpose: "unpacking samples of stored data, and the node image",
    },
];

/// The additional requirements of a kind cluster.
const CLUSTER: &[Requirement] = &[
    Requirement {
        present: || {
            find("docker").is_some() && (is_docker_reachable() || find("dockerd").is_some())
        },
        package: "docker.io",
        purpose: "running the cluster's machines",
    },
    Requirement {
        present: || find("iptables").is_some(),
        package: "iptables",
        purpose: "Docker's networks",
    },
    Requirement {
        present: || find("ip").is_some(),
        package: "iproute2",
        purpose: "Docker's networks",
    },
    Requirement { present: has_cgroups, package: "cgroupfs-mount", purpose: "Docker's limits" },
    Requirement {
        present: || find("debootstrap").is_some(),
        package: "debootstrap",
        purpose: "building a node image when no registry is reachable",
    },
    Requirement {
        present: || find("redis-cli").is_some(),
        package: "redis-tools",
        purpose: "talking to Flin",
    },
    Requirement {
        present: || find("tcpdump").is_some(),
        package: "tcpdump",
        purpose: "checking that the traffic between nodes is encrypted",
    },
];

/// The additional requirements of the tests.
const TEST: &[Requirement] = &[
    Requirement {
        present: || find("strace").is_some(),
        package: "strace",
        purpose: "recording what RocksDB does to its files",
    },
    Requirement {
        present: || find("prometheus-redis-exporter").is_some(),
        package: "prometheus-redis-exporter",
        purpose: "testing the INFO fields that monitoring reads",
    },
];

/// The Redis server that tests and benchmarks compare Flin with.
const PEERS: &[Requirement] = &[Requirement {
    present: || redis_server().is_some(),
    package: "redis-tools",
    purpose: "comparing Flin with Redis",
}];

/// The requirements of client libraries in other languages. Each library is installed with its
/// language's package manager.
const CLIENTS: &[Requirement] = &[
    Requirement {
        present: || find("redis-cli").is_some(),
        package: "redis-tools",
        purpose: "creating a Redis Cluster to compare with",
    },
    Requirement {
        present: || run("python3").args(["-m", "pip", "--version"]).succeeds(),
        package: "python3-pip",
        purpose: "the client libraries redis-py and Valkey GLIDE",
    },
    Requirement {
        present: || find("javac").is_some(),
        package: "default-jdk-headless",
        purpose: "the client library Jedis",
    },
    Requirement {
        present: || find("mvn").is_some(),
        package: "maven",
        purpose: "the client library Jedis",
    },
];

/// The requirements of the console's sources and the JavaScript client libraries.
const NODE_JS: &[Requirement] = &[
    Requirement { present: || find("node").is_some(), package: "nodejs", purpose: "JavaScript" },
    Requirement { present: || find("npm").is_some(), package: "npm", purpose: "JavaScript" },
];

/// The additional requirements of the console's and the manual's tests.
const BROWSER: &[Requirement] = &[
    Requirement {
        present: || find("chromium").is_some(),
        package: "chromium",
        purpose: "testing the console and the manual",
    },
    Requirement {
        present: || find("openssl").is_some(),
        package: "openssl",
        purpose: "testing the console behind a proxy",
    },
];

/// The additional requirements of the framework tests.
const FRAMEWORKS: &[Requirement] = &[
    Requirement {
        present: || find("sidekiq").is_some(),
        package: "ruby-sidekiq",
        purpose: "the framework Sidekiq",
    },
    Requirement {
        present: || find("php").is_some(),
        package: "php-cli",
        purpose: "the framework Laravel",
    },
    Requirement {
        present: || run("php").args(["--ri", "redis"]).succeeds(),
        package: "php-redis",
        purpose: "the framework Laravel",
    },
    Requirement {
        present: || Path::new("/usr/share/php/Illuminate/autoload.php").is_file(),
        package: "php-laravel-framework",
        purpose: "the framework Laravel",
    },
    Requirement {
        present: || find("ip").is_some(),
        package: "iproute2",
        purpose: "isolating the frameworks' test suites",
    },
];

/// The kind of work that a command does, which determines its requirements. Every purpose includes
/// `Build`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Only compile and test Rust code.
    Build,
    /// Bundle the console.
    Generate,
    /// Test the console.
    Console,
    /// Test the manual.
    Docs,
    /// Run third-party servers for comparison.
    Compare,
    /// Run client libraries in other languages against Flin and Redis.
    Clients,
    /// Run frameworks on top of the client libraries.
    Frameworks,
    /// Create a kind cluster.
    Cluster,
    /// Run every test.
    Test,
}

/// Ensures that all requirements for `purpose` are present. When running as root, installs the
/// missing packages. Otherwise, tells the user what to install.
pub(crate) fn ensure(step: &Step, purpose: Purpose) -> Result<()> {
    if !matches!(
        purpose,
        Purpose::Build | Purpose::Generate | Purpose::Console | Purpose::Docs | Purpose::Compare
    ) {
        ensure_go()?;
    }

    let requirements: &[&[Requirement]] = match purpose {
        Purpose::Build => &[BUILD],
        Purpose::Generate => &[BUILD, NODE_JS],
        Purpose::Console => &[BUILD, NODE_JS, BROWSER],
        Purpose::Docs => &[BUILD, PEERS, NODE_JS, BROWSER],
        Purpose::Compare => &[BUILD, PEERS],
        Purpose::Clients => &[BUILD, PEERS, NODE_JS, CLIENTS],
        Purpose::Frameworks => &[BUILD, PEERS, NODE_JS, CLIENTS, FRAMEWORKS],
        Purpose::Cluster => &[BUILD, CLUSTER],
        Purpose::Test => &[BUILD, CLUSTER, PEERS, NODE_JS, CLIENTS, FRAMEWORKS, BROWSER, TEST],
    };

    let requirements = requirements.iter().copied().flatten();
    let missing: Vec<&Requirement> =
        requirements.filter(|requirement| !(requirement.present)()).collect();
    if missing.is_empty() {
        step.note("nothing is missing");
        return Ok(());
    }

    let packages: BTreeSet<&str> = missing.iter().map(|requirement| requirement.package).collect();
    let packages: Vec<&str> = packages.into_iter().collect();
    if !is_root() || find("apt-get").is_none() {
        let purposes: String = missing
            .iter()
            .map(|requirement| format!("\n  {:<16} {}", requirement.package, requirement.purpose))
            .collect();
        bail!(
            "these Debian packages are missing:{purposes}\ninstall them, for example with: sudo \
             apt-get install {}",
            packages.join(" ")
        );
    }

    install(step, &packages)?;
    if !has_cgroups() && find("cgroupfs-mount").is_some() {
        run("cgroupfs-mount").logged(step.log())?;
    }

    if let Some(requirement) = missing.iter().find(|requirement| !(requirement.present)()) {
        bail!(
            "{} was installed but does not provide what is needed ({})",
            requirement.package,
            requirement.purpose
        );
    }
    step.note(format!("installed {}", packages.join(" ")));
    Ok(())
}

fn install(step: &Step, packages: &[&str]) -> Result<()> {
    let get = || {
        run("apt-get")
            .env("DEBIAN_FRONTEND", "noninteractive")
            .args(["-o", "DPkg::Lock::Timeout=120"])
            .timeout(Duration::from_secs(1200))
    };
    let install = || get().args(["install", "-y", "--no-install-recommends"]).args(packages);
    // The package lists may be missing or stale, but only update them if the first attempt fails.
    if install().logged(step.log()).is_ok() {
        return Ok(());
    }
    get().arg("update").logged(step.log())?;
    install().logged(step.log())
}

fn ensure_go() -> Result<()> {
    let output = match find("go") {
        Some(go) => run(go).arg("version").output()?,
        None => bail!(
            "Go is missing: kind, helm, the cluster's programs and a client are built from their \
             Go modules.\nInstall Go {}.{} or newer and put its `bin` directory on PATH.",
            GO_OLDEST.0,
            GO_OLDEST.1
        ),
    };
    match go_version(&output) {
        Some(version) if version >= GO_OLDEST => Ok(()),
        _ => bail!("Go {}.{} or newer is required; found: {output}", GO_OLDEST.0, GO_OLDEST.1),
    }
}

/// Parses the output of `go version`, such as `go version go1.26.8 linux/amd64`.
fn go_version(said: &str) -> Option<(u32, u32)> {
    let mut numbers = said.split_whitespace().nth(2)?.strip_prefix("go")?.split('.');
    let major = numbers.next()?.parse().ok()?;
    let minor: String = numbers.next()?.chars().take_while(char::is_ascii_digit).collect();
    Some((major, minor.parse().ok()?))
}

/// Finds the Redis server binary, whose behavior depends on the name that it is invoked by. Debian
/// ships it in `redis-tools` as `redis-check-rdb`. The `redis-server` package only adds the usual
/// name, along with a service that would start automatically.
pub(crate) fn redis_server() -> Option<PathBuf> {
    find("redis-server").or_else(|| find("redis-check-rdb"))
}

/// Returns whether the Docker client can reach a daemon.
pub(crate) fn is_docker_reachable() -> bool {
    run("docker").arg("info").timeout(Duration::from_secs(10)).succeeds()
}

fn has_libclang() -> bool {
    if std::env::var_os("LIBCLANG_PATH").is_some() {
        return true;
    }
    let dirs = |parent: &str| std::fs::read_dir(parent).into_iter().flatten().flatten();
    let llvm =
        dirs("/usr/lib").filter(|entry| entry.file_name().to_string_lossy().starts_with("llvm-"));
    llvm.map(|entry| entry.path().join("lib"))
        .chain(
            [
                "/usr/lib/x86_64-linux-gnu",
                "/usr/lib/aarch64-linux-gnu",
                "/usr/lib64",
                "/usr/local/lib",
            ]
            .map(Into::into),
        )
        .any(|dir| has_file(&dir, "libclang.so") || has_file(&dir, "libclang-"))
}

fn has_file(dir: &Path, prefix: &str) -> bool {
    let mut entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.any(|entry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        name.starts_with(prefix) && name.contains(".so")
    })
}

fn has_cgroups() -> bool {
    let mounts = std::fs::read_to_string("/proc/mounts").unwrap_or_default();
    mounts.lines().any(|line| matches!(line.split_whitespace().nth(2), Some("cgroup" | "cgroup2")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_of_go_is_read() {
        assert_eq!(go_version("go version go1.26.8 linux/amd64"), Some((1, 26)));
        assert_eq!(go_version("go version go1.27rc1 linux/arm64"), Some((1, 27)));
        assert_eq!(go_version("something else"), None);
    }
}
