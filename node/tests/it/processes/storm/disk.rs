//! Small disks: a file system in a file for each node, which can be full, and can stand still.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::network::is_of_the_dead;
use super::shell::{shell, try_shell};

/// What the directories of all disks begin with; the process that made them follows.
const PREFIX: &str = "flin-storm-disk-";
/// The size of a disk.
const SIZE: &str = "96M";

/// A disk. It goes with its file.
pub struct Disk {
    directory: TempDir,
}

impl Disk {
    /// Makes an empty disk.
    pub fn make() -> Self {
        let directory = tempfile::Builder::new()
            .prefix(&format!("{PREFIX}{}-", std::process::id()))
            .tempdir()
            .expect("a temporary directory");
        // The system lets go of the loop device with the last use of the file system.
        shell(
            r#"cd "$1"
               truncate --size "$2" image
               mkfs.ext4 -q -m 0 image
               mkdir root
               mount -o loop image root"#,
            &[&directory.path().to_string_lossy(), SIZE],
        );
        Disk { directory }
    }

    /// Removes the disks that killed runs left behind. Whoever uses one has to be gone.
    pub fn remove_leftovers() {
        let entries = fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten();
        for entry in entries {
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.strip_prefix(PREFIX).is_some_and(is_of_the_dead) {
                let root = entry.path().join("root").to_string_lossy().into_owned();
                // It may have stood still when its run was killed.
                let _ = try_shell(r#"mountpoint -q "$1" && fsfreeze --unfreeze "$1""#, &[&root]);
                unmount(&root);
                let _ = fs::remove_dir_all(entry.path());
            }
        }
    }

    /// Where a node keeps its data on it.
    pub fn data(&self) -> PathBuf {
        self.root().join("data")
    }

    /// Takes all the space that is left.
    pub fn fill(&self) {
        // It takes what there is before it fails.
        shell(
            r#"if fallocate --length 1G "$1/ballast" 2>/dev/null; then exit 1; fi"#,
            &[&self.root().to_string_lossy()],
        );
    }

    /// Gives the space back.
    pub fn make_room(&self) {
        fs::remove_file(self.root().join("ballast")).expect("the ballast");
    }

    /// Where it is mounted.
    pub fn root(&self) -> PathBuf {
        self.directory.path().join("root")
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        unmount(&self.root().to_string_lossy());
    }
}

/// Lets no write through to the disk at `root` for a moment, and then all that waited. The script
/// ends by itself what it began, whatever becomes of the test and of the mount; where nothing is
/// mounted it touches nothing.
pub fn stall(root: &Path) {
    shell(
        r#"trap "" INT TERM HUP
           exec 3<"$1"
           [ "$(stat --dereference --format %d /proc/self/fd/3)" != "$(stat --format %d "$1/..")" ]
           fsfreeze --freeze /proc/self/fd/3
           sleep 0.25
           fsfreeze --unfreeze /proc/self/fd/3
           sleep 0.1"#,
        &[&root.to_string_lossy()],
    );
}

fn unmount(root: &str) {
    if let Err(words) = try_shell(r#"if mountpoint -q "$1"; then umount --lazy "$1"; fi"#, &[root])
    {
        eprintln!("{root} stays mounted: {words}");
    }
}
