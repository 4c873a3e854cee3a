//! Tests of the data directory's locking, ownership and errors.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use flin_engine::data_dir::{DataDir, DataDirError, EmbeddedDir, Identity, Mark};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{ClusterId, NodeId};

const CLUSTER: ClusterId = ClusterId(0xABCD);

/// The environment variable that tells a child process which directory to open.
const CHILD_DIR: &str = "FLIN_TEST_CHILD_DIR";

#[test]
fn identity_of_a_new_directory_is_kept() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("flin-data");
    let mut data = DataDir::open(&path).expect("open a new directory");
    assert_eq!(data.identity(), None);
    data.write_identity(CLUSTER, NodeId(7), FeatureLevel::FIRST).expect("write the identity");
    data.write_identity(CLUSTER, NodeId(7), FeatureLevel::FIRST)
        .expect("writing it again succeeds");
    fs::write(data.log_dir().join("some.log"), b"data").expect("write");
    drop(data);
    let expected =
        Identity { cluster_id: CLUSTER, node_id: NodeId(7), format: FeatureLevel::FIRST };
    assert_eq!(DataDir::open(&path).expect("open").identity(), Some(expected));
}

#[test]
fn second_process_is_rejected_until_the_first_one_exits() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = DataDir::open(dir.path()).expect("open");
    let child = || {
        let exe = std::env::current_exe().expect("this test binary");
        let mut command = Command::new(exe);
        command.args(["--exact", "data_dir::child_process_opens_its_directory"]);
        let output = command.env(CHILD_DIR, dir.path()).output().expect("run this binary again");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };

    let refused = child();
    assert!(refused.contains("in use by another process"), "{refused}");
    drop(data);
    let opened = child();
    assert!(opened.contains("1 passed"), "{opened}");
}

#[test]
fn child_process_opens_its_directory() {
    let Some(dir) = std::env::var_os(CHILD_DIR) else { return };
    if let Err(error) = DataDir::open(Path::new(&dir)) {
        panic!("{error}");
    }
}

#[test]
fn foreign_directory_is_rejected_and_not_changed() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("thesis.txt"), b"years of work").expect("write");
    let error = DataDir::open(dir.path()).expect_err("not ours");
    assert!(matches!(&error, DataDirError::Foreign { found, .. } if found == "thesis.txt"));
    assert_eq!(fs::read_dir(dir.path()).expect("list").count(), 1, "nothing was added");
}

#[test]
fn file_system_directories_do_not_make_a_volume_foreign() {
    let dir = tempfile::tempdir().expect("a directory");
    for name in [".snapshot", ".zfs"] {
        fs::create_dir(dir.path().join(name)).expect("create");
    }
    assert_eq!(DataDir::open(dir.path()).expect("it is empty").identity(), None);
}

#[test]
fn only_drafts_of_identity_and_nonce_may_precede_the_identity() {
    for (draft, is_allowed) in [("identity.new", true), ("joining.new", true), ("lock.new", false)]
    {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join(draft), b"torn").expect("write");
        assert_eq!(DataDir::open(dir.path()).is_ok(), is_allowed, "{draft}");
    }
}

#[test]
fn data_without_an_identity_is_foreign() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::create_dir(dir.path().join("log")).expect("create");
    fs::write(dir.path().join("log").join("0000000000000001.log"), b"data").expect("write");
    let error = DataDir::open(dir.path()).expect_err("it has no identity");
    assert!(matches!(&error, DataDirError::Foreign { found, .. } if found == "log"), "{error}");
}

#[test]
fn new_volume_with_lost_and_found_counts_as_empty() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::create_dir(dir.path().join("lost+found")).expect("create");
    DataDir::open(dir.path()).expect("open");
    DataDir::open(dir.path()).expect("open what an earlier start left without an identity");
}

#[test]
fn newer_format_is_rejected_regardless_of_the_remaining_content() {
    let dir = tempfile::tempdir().expect("a directory");
    let newer = FeatureLevel(FeatureLevel::NEWEST.0 + 1);
    let text = format!("flin data directory\nformat = {newer}\nsomething = else\n");
    fs::write(dir.path().join("identity"), text).expect("write");
    let error = DataDir::open(dir.path()).expect_err("the format is not known");
    assert!(matches!(error, DataDirError::Newer { found, .. } if found == newer), "{error}");
    assert!(error.to_string().contains("start the newer version"), "{error}");
}

#[test]
fn format_increases_with_the_feature_level_and_never_decreases() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut data = DataDir::open(dir.path()).expect("open");
    data.write_identity(CLUSTER, NodeId(7), FeatureLevel::FIRST).expect("write the identity");
    data.raise_format(FeatureLevel(2)).expect("raise");
    data.raise_format(FeatureLevel(1)).expect("no error");
    drop(data);
    let mut data = DataDir::open(dir.path()).expect("open again");
    let expected = Identity { cluster_id: CLUSTER, node_id: NodeId(7), format: FeatureLevel(2) };
    assert_eq!(data.identity(), Some(expected));
    data.write_identity(CLUSTER, NodeId(7), FeatureLevel::FIRST).expect("it is the same node");
}

#[test]
fn corrupted_identity_error_explains_the_problem() {
    let good = format!("flin data directory\nformat = 1\ncluster = {CLUSTER}\nnode = 7\n");
    for (bad, what) in [
        (String::new(), "does not begin with"),
        (good.replace("format", "fromat"), "no format"),
        (good.replace("cluster", "clutser"), "no cluster"),
        (good.replace("node = 7", "node = 0"), "no node"),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("identity"), bad).expect("write");
        let error = DataDir::open(dir.path()).expect_err("damaged").to_string();
        assert!(error.contains(what), "{error}");
    }
}

#[test]
fn identity_with_any_flipped_bit_is_rejected_or_still_correct() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut data = DataDir::open(dir.path()).expect("open");
    data.write_identity(CLUSTER, NodeId(7), FeatureLevel::FIRST).expect("write the identity");
    let right = data.identity();
    let file = dir.path().join("identity");
    drop(data);

    let text = fs::read(&file).expect("read");
    for at in 0..text.len() {
        let mut flipped = text.clone();
        flipped[at] ^= 1 << (at % 3);
        fs::write(&file, flipped).expect("write");
        match DataDir::open(dir.path()) {
            Ok(data) => assert_eq!(data.identity(), right, "byte {at}"),
            Err(error) => assert!(matches!(error, DataDirError::BadIdentity { .. }), "{error}"),
        }
    }
}

#[test]
fn marks_stay_until_the_directory_is_emptied() {
    let dir = tempfile::tempdir().expect("a directory");
    let open = || DataDir::open(dir.path()).expect("open");
    let marks =
        || [Mark::Damaged, Mark::Differs].map(|mark| open().mark_cause(mark).expect("read"));
    open().write_identity(CLUSTER, NodeId(7), FeatureLevel::FIRST).expect("write the identity");
    open().mark(Mark::Damaged, "a wrong checksum").expect("mark");
    assert_eq!(marks(), [Some("a wrong checksum".to_owned()), None]);

    open().mark(Mark::Differs, "").expect("mark");
    assert_eq!(marks()[1].as_deref(), Some("an unknown cause"));
    DataDir::lock_damaged(dir.path()).expect("lock").retire("5f1c").expect("retire");
    assert_eq!(marks(), [None, None]);
    assert_eq!(open().nonce().expect("read").as_deref(), Some("5f1c"));
}

#[test]
fn mark_that_cannot_be_read_is_an_error() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = DataDir::open(dir.path()).expect("open");
    fs::create_dir(dir.path().join("log-lost")).expect("something that is not a file");
    assert!(data.mark_cause(Mark::LogLost).is_err());
}

#[test]
fn retired_data_replaces_previously_set_aside_data() {
    let dir = tempfile::tempdir().expect("a directory");
    let open = || DataDir::open(dir.path()).expect("open");
    let kept = dir.path().join("set-aside/log/1.log");

    for content in ["first", "second"] {
        open().write_identity(CLUSTER, NodeId(7), FeatureLevel::FIRST).expect("an identity");
        fs::write(open().log_dir().join("1.log"), content).expect("write");
        open().retire("5f1c").expect("retire");

        assert_eq!(open().identity(), None);
        assert!(!open().log_dir().join("1.log").exists());
        assert_eq!(fs::read_to_string(&kept).expect("it is kept"), content);
    }

    open().delete_set_aside().expect("delete");
    assert!(!open().has_set_aside());
}

#[test]
fn copy_mark_needs_no_identity_and_survives_a_repair() {
    let dir = tempfile::tempdir().expect("a directory");
    let open = || DataDir::open(dir.path()).expect("open");
    open().mark_as_copy(&["n1:6383", "n2:6383"]).expect("mark");
    open().retire("5f1c").expect("retire");
    assert_eq!(open().original_addresses().expect("read"), ["n1:6383", "n2:6383"]);
}

#[test]
fn identity_is_never_changed() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut data = DataDir::open(dir.path()).expect("open");
    data.write_identity(CLUSTER, NodeId(7), FeatureLevel::FIRST).expect("write the identity");
    for (cluster, node) in [(CLUSTER, NodeId(8)), (ClusterId(1), NodeId(7))] {
        let error = data
            .write_identity(cluster, node, FeatureLevel::FIRST)
            .expect_err("it has an identity");
        assert!(matches!(error, DataDirError::OtherIdentity { .. }), "{error}");
    }
}

#[test]
fn error_names_a_path_that_is_not_a_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("file");
    fs::write(&path, b"").expect("write");
    let error = DataDir::open(&path).expect_err("a file");
    assert!(error.to_string().contains("file"), "{error}");
}

#[test]
fn nonce_survives_a_restart_until_it_is_cleared() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = DataDir::open(dir.path()).expect("open");
    assert_eq!(data.nonce().expect("read"), None);
    data.save_nonce("5f1c").expect("save");
    drop(data);
    let mut data = DataDir::open(dir.path()).expect("open a directory with a nonce");
    assert_eq!(data.nonce().expect("read").as_deref(), Some("5f1c"));
    data.write_identity(CLUSTER, NodeId(7), FeatureLevel::FIRST).expect("write the identity");
    data.clear_nonce().expect("clear");
    data.clear_nonce().expect("clearing it again succeeds");
    assert_eq!(data.nonce().expect("read"), None);
}

#[test]
fn retired_directory_is_emptied_by_the_next_process_and_only_once() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::create_dir(dir.path().join("lost+found")).expect("create");
    let mut data = DataDir::open(dir.path()).expect("open");
    data.write_identity(CLUSTER, NodeId(7), FeatureLevel::FIRST).expect("write the identity");
    let files =
        "log/1.log state/CURRENT founding cluster.json cluster.new recovery.json secrets.json";
    for file in files.split(' ').chain(["secrets.json.new", "identity.new", "log-lost"]) {
        fs::write(dir.path().join(file), b"data").expect("write");
    }
    data.retire("").expect("retire");
    assert!(dir.path().join("log/1.log").exists(), "a running process keeps its data");
    drop(data);

    let mut data = DataDir::open(dir.path()).expect("open the retired directory");
    assert!(data.was_emptied());
    assert_eq!(data.identity(), None);
    let names = || {
        let entries = fs::read_dir(dir.path()).expect("list");
        let mut names: Vec<_> = entries.map(|entry| entry.expect("an entry").file_name()).collect();
        names.sort();
        names
    };
    assert_eq!(names(), ["lock", "log", "lost+found", "state"]);
    assert_eq!(fs::read_dir(data.log_dir()).expect("list").count(), 0);

    data.write_identity(CLUSTER, NodeId(8), FeatureLevel::FIRST).expect("a new node");
    drop(data);
    let data = DataDir::open(dir.path()).expect("open");
    assert!(!data.was_emptied());
    assert_eq!(data.identity().map(|identity| identity.node_id), Some(NodeId(8)));
}

#[test]
fn interrupted_emptying_is_completed() {
    // The directory must still count as retired after each removal, even once its identity file is
    // gone.
    for left in [&["identity", "log/1.log"][..], &["log/1.log"], &["cluster.json"], &[]] {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir(dir.path().join("log")).expect("create");
        for file in left.iter().chain(&["retired"]) {
            fs::write(dir.path().join(file), b"damaged").expect("write");
        }
        let data = DataDir::open(dir.path()).expect("open");
        assert!(data.was_emptied() && data.identity().is_none(), "{left:?}");
        assert!(!dir.path().join("retired").exists(), "{left:?}");
    }
}

#[test]
fn opening_hides_new_and_existing_directories_from_other_users() {
    let mode = |path: &Path| fs::metadata(path).expect("it exists").permissions().mode() & 0o777;
    let opens: [fn(&Path); 2] = [
        |path| drop(DataDir::open(path).expect("open")),
        |path| drop(EmbeddedDir::open(path).expect("open")),
    ];

    for open in opens {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("data");
        let directories = [path.clone(), path.join("log"), path.join("state")];
        open(&path);
        assert_eq!(directories.each_ref().map(|path| mode(path)), [0o700; 3]);

        for directory in &directories {
            fs::set_permissions(directory, Permissions::from_mode(0o775)).expect("chmod");
        }
        open(&path);
        assert_eq!(directories.each_ref().map(|path| mode(path)), [0o700; 3]);
    }
}
