//! A database on a real file system that becomes full.

use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use flin::{Durability, Error, Options};
use tempfile::TempDir;

struct SmallDisk(TempDir);

impl SmallDisk {
    fn mount() -> SmallDisk {
        let dir = tempfile::tempdir().unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=256m", "tmpfs"])
            .arg(dir.path())
            .output();
        assert!(mounted.is_ok_and(|it| it.status.success()), "SKIPPED: only root may mount a disk");
        SmallDisk(dir)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg(self.0.path()).status();
    }
}

fn value(number: u32) -> Vec<u8> {
    number.to_be_bytes().repeat(1_000)
}

#[test]
#[ignore = "needs root"]
fn full_disk_refuses_growth_and_has_room_again_after_deletions() {
    let disk = SmallDisk::mount();
    let open = || Options::new().durability(Durability::Relaxed).open(disk.0.path()).unwrap();
    let db = open();
    let is_set = |number: &u32| match db.set(number.to_string(), value(*number)) {
        Err(Error::TryLater(_)) => false,
        result => result.map(|()| true).unwrap(),
    };
    let count = (0..).take_while(is_set).count() as u32;
    assert!(count > 20_000, "only {count} values fit");

    // Every file keeps some values, so the collector needs room to move them.
    for number in (0..count).filter(|number| number % 4 > 0) {
        assert!(db.delete(number.to_string()).unwrap());
    }
    let deadline = Instant::now() + Duration::from_secs(120);
    for number in count..count + count / 3 {
        while !is_set(&number) {
            assert!(Instant::now() < deadline, "waited for room for {number}, after {count}");
            thread::sleep(Duration::from_millis(10));
        }
    }

    drop(db);
    let db = open();
    for number in 0..count + count / 3 {
        let expected = (number % 4 == 0 || number >= count).then(|| value(number).into());
        assert!(db.get(number.to_string()).unwrap() == expected, "key {number}");
    }
}
