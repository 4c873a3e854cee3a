//! Small disks for the nodes. Each is a file system in an image file, which a test can fill up or
//! stall.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::network::belongs_to_exited_process;
use super::shell::{shell, try_shell};

/// The prefix of every disk's directory name. It is followed by the ID of the process that created
/// the disk.
const PREFIX: &str = "flin-chaos-disk-";
/// The size of a disk.
const SIZE: &str = "96M";

/// A disk, which is unmounted and deleted along with its image file when it is dropped.
pub struct Disk {
    directory: TempDir,
}

impl Disk {
    /// Creates an empty disk.
    pub fn make() -> Self {
        let directory = tempfile::Builder::new()
            .prefix(&format!("{PREFIX}{}-", std::process::id()))
            .tempdir()
            .expect("a temporary directory");
        // The kernel releases the loop device once the file system is no longer in use.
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

    /// Removes the disks that killed test runs left behind. Any processes that used them must
    /// already have exited.
    pub fn remove_leftovers() {
        let entries = fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten();
        for entry in entries {
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.strip_prefix(PREFIX).is_some_and(belongs_to_exited_process) {
                let root = entry.path().join("root").to_string_lossy().into_owned();
                // The disk may have been frozen when its test run was killed.
                let _ = try_shell(r#"mountpoint -q "$1" && fsfreeze --unfreeze "$1""#, &[&root]);
                unmount(&root);
                let _ = fs::remove_dir_all(entry.path());
            }
        }
    }

    /// Returns the path of a node's data directory on this disk.
    pub fn data(&self) -> PathBuf {
        self.root().join("data")
    }

    /// Uses up all the remaining space.
    pub fn fill(&self) {
        // `fallocate` claims all available space before it fails.
        shell(
            r#"if fallocate --length 1G "$1/ballast" 2>/dev/null; then exit 1; fi"#,
            &[&self.root().to_string_lossy()],
        );
    }

    /// Frees the space that was used to fill the disk.
    pub fn make_room(&self) {
        fs::remove_file(self.root().join("ballast")).expect("the ballast");
    }

    /// Returns the disk's mount point.
    pub fn root(&self) -> PathBuf {
        self.directory.path().join("root")
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        unmount(&self.root().to_string_lossy());
    }
}

/// Briefly blocks all writes to the disk at `root`, then lets the waiting writes through. The
/// script always unfreezes the disk itself, regardless of what happens to the test or the mount. It
/// does nothing if no disk is mounted at `root`.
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
    if let Err(error) = try_shell(r#"if mountpoint -q "$1"; then umount --lazy "$1"; fi"#, &[root])
    {
        eprintln!("{root} stays mounted: {error}");
    }
}
