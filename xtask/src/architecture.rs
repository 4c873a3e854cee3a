//! The CPU architectures that images are built for, and the tools for targeting an architecture
//! other than the host's: Debian's cross compiler, its libraries, and QEMU.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::shell::{Run, find, run};

/// A CPU architecture.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Architecture {
    Amd64,
    Arm64,
}

/// A shared library that a binary links against.
#[derive(Debug)]
pub(crate) struct Library {
    /// The path at which the binary looks for the library.
    pub(crate) path: String,
    /// The library's location on this host.
    pub(crate) file: PathBuf,
}

impl Architecture {
    /// The host's architecture.
    pub(crate) const HOST: Self =
        if cfg!(target_arch = "aarch64") { Self::Arm64 } else { Self::Amd64 };

    /// Returns the name that container registries and Debian use.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// Returns the name that compilers use.
    fn cpu(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }

    /// Returns Debian's multiarch name, which appears in library paths and compiler names.
    pub(crate) fn multiarch(self) -> String {
        format!("{}-linux-gnu", self.cpu())
    }

    /// Returns the rustc target, or `None` for the host's architecture.
    pub(crate) fn cross_target(self) -> Option<String> {
        (self != Self::HOST).then(|| self.target())
    }

    /// Returns the rustc target.
    pub(crate) fn target(self) -> String {
        format!("{}-unknown-linux-gnu", self.cpu())
    }

    /// Returns the name of a GCC or binutils tool for this architecture, such as `strip`.
    pub(crate) fn tool(self, name: &str) -> String {
        if self == Self::HOST {
            return name.to_owned();
        }
        format!("{}-{name}", self.multiarch())
    }

    /// Checks that this host can compile for the architecture.
    pub(crate) fn check_tools(self) -> Result<()> {
        let Some(target) = self.cross_target() else { return Ok(()) };
        let name = self.name();
        let compiler = self.tool("g++");
        ensure!(
            find(&compiler).is_some() && find(&self.emulator()).is_some(),
            "{name} needs a cross compiler and QEMU: sudo apt-get install \
             crossbuild-essential-{name} qemu-user"
        );

        let std = run("rustc").args(["--print", "target-libdir", "--target", &target]).output()?;
        ensure!(
            Path::new(&std).is_dir(),
            "{name} needs Rust's standard library: rustup target add {target}"
        );
        Ok(())
    }

    /// Configures a `cargo build` to compile for this architecture.
    pub(crate) fn select(self, build: Run) -> Run {
        let Some(target) = self.cross_target() else { return build };
        let linker = format!("target.{target}.linker='{}'", self.tool("gcc"));
        build.args(["--target", &target, "--config", &linker])
    }

    /// Returns a binary's shared libraries, including the dynamic linker.
    pub(crate) fn libraries(self, program: &Path) -> Result<Vec<Library>> {
        let (root, listed) = if self == Self::HOST {
            // `ldd` fails on a static binary, which needs no libraries.
            (PathBuf::from("/"), run("ldd").arg(program).output().unwrap_or_default())
        } else {
            let root = Path::new("/usr").join(self.multiarch());
            let ldd = run(self.emulator()).arg("-L").arg(&root);
            (root, ldd.args(["-E", "LD_TRACE_LOADED_OBJECTS=1"]).arg(program).output()?)
        };
        let library = |path: String| Library { file: root.join(&path[1..]), path };
        Ok(parse_ldd(&listed).into_iter().map(library).collect())
    }

    fn emulator(self) -> String {
        format!("qemu-{}", self.cpu())
    }
}

/// Returns the files listed in `ldd` output, which has lines such as
/// `libm.so.6 => /lib/libm.so.6 (0x..)` and `/lib64/ld.so (0x..)`.
pub(crate) fn parse_ldd(ldd: &str) -> Vec<String> {
    let mut files: Vec<String> = ldd
        .lines()
        .filter_map(|line| {
            let line = line.trim();
            let file = line.split_once("=> ").map_or(line, |(_, file)| file);
            let (file, _) = file.split_once(" (0x")?;
            file.starts_with('/').then(|| file.to_owned())
        })
        .collect();
    files.sort();
    files.dedup();
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_are_parsed_from_ldd_output() {
        let output = "\tlinux-vdso.so.1 (0x00007ffd)\n\
            \tlibm.so.6 => /lib/x86_64-linux-gnu/libm.so.6 (0x00007f)\n\
            \t/lib64/ld-linux-x86-64.so.2 (0x00007f)\n\
            /usr/lib/xtables/libxt_a.so:\n\
            \tlibm.so.6 => /lib/x86_64-linux-gnu/libm.so.6 (0x00007f)\n";
        assert_eq!(
            parse_ldd(output),
            ["/lib/x86_64-linux-gnu/libm.so.6", "/lib64/ld-linux-x86-64.so.2"]
        );
    }
}
