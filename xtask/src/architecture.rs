//! The processor architectures that images are made for, and the tools for one that is not this
//! machine's: Debian's cross compiler, its libraries, and QEMU.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::shell::{Run, find, run};

/// A processor architecture.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Architecture {
    Amd64,
    Arm64,
}

/// A shared library that a program links.
#[derive(Debug)]
pub(crate) struct Library {
    /// Where the program looks for it.
    pub(crate) path: String,
    /// Where it is on this machine.
    pub(crate) file: PathBuf,
}

impl Architecture {
    /// That of this machine.
    pub(crate) const HOST: Self =
        if cfg!(target_arch = "aarch64") { Self::Arm64 } else { Self::Amd64 };

    /// Its name in registries and in Debian.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// Its name in compilers.
    fn processor(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }

    /// Debian's name for it in the paths of libraries and the names of compilers.
    pub(crate) fn multiarch(self) -> String {
        format!("{}-linux-gnu", self.processor())
    }

    /// The target of rustc, unless it is this machine's.
    pub(crate) fn cross_target(self) -> Option<String> {
        (self != Self::HOST).then(|| format!("{}-unknown-linux-gnu", self.processor()))
    }

    /// The name of a program of GCC or binutils, such as `strip`.
    pub(crate) fn tool(self, name: &str) -> String {
        if self == Self::HOST {
            return name.to_owned();
        }
        format!("{}-{name}", self.multiarch())
    }

    /// Checks that this machine can compile for it.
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

    /// Makes a `cargo build` compile for it.
    pub(crate) fn select(self, build: Run) -> Run {
        let Some(target) = self.cross_target() else { return build };
        let linker = format!("target.{target}.linker='{}'", self.tool("gcc"));
        build.args(["--target", &target, "--config", &linker])
    }

    /// The shared libraries of a program, with the dynamic linker.
    pub(crate) fn libraries(self, program: &Path) -> Result<Vec<Library>> {
        let (root, listed) = if self == Self::HOST {
            // A static program makes ldd fail, and needs nothing.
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
        format!("qemu-{}", self.processor())
    }
}

/// The files that `ldd` names, in its words: `libm.so.6 => /lib/libm.so.6 (0x..)`,
/// `/lib64/ld.so (0x..)`.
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
    fn libraries_are_read_from_what_ldd_says() {
        let said = "\tlinux-vdso.so.1 (0x00007ffd)\n\
            \tlibm.so.6 => /lib/x86_64-linux-gnu/libm.so.6 (0x00007f)\n\
            \t/lib64/ld-linux-x86-64.so.2 (0x00007f)\n\
            /usr/lib/xtables/libxt_a.so:\n\
            \tlibm.so.6 => /lib/x86_64-linux-gnu/libm.so.6 (0x00007f)\n";
        assert_eq!(
            parse_ldd(said),
            ["/lib/x86_64-linux-gnu/libm.so.6", "/lib64/ld-linux-x86-64.so.2"]
        );
    }
}
