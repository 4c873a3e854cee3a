//! Checks whether this host allows a test to create networks and disks.

use super::network::PREFIX;
use super::shell::try_shell;

/// A script that briefly tries out every facility that a chaos test needs.
const CHECK_SCRIPT: &str = r#"
name="$1$$-trial"
directory="$(mktemp --directory)"
trap 'ip netns delete "$name" || true; umount "$directory" || true; rm -rf "$directory" "$directory.image"' EXIT
ip netns add "$name"
ip -netns "$name" link add bridge type bridge
ip -netns "$name" link add one type veth peer name other
ip netns exec "$name" iptables --wait --append INPUT --jump DROP
truncate --size 8M "$directory.image"
mkfs.ext4 -q "$directory.image"
mount -o loop "$directory.image" "$directory"
fsfreeze --freeze "$directory"
fsfreeze --unfreeze "$directory""#;

/// Skips the test unless a small network and a small disk can be created and removed.
pub fn require() {
    assert!(rustix::process::geteuid().is_root(), "only root may make networks and disks");
    if let Err(obstacle) = try_shell(CHECK_SCRIPT, &[PREFIX]) {
        let obstacle = obstacle.replace('\n', " ");
        panic!("this machine cannot make networks and disks: {obstacle}");
    }
}
