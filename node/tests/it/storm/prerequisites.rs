//! Whether this machine lets a test make networks and disks.

use std::io::Write as _;

use super::network::PREFIX;
use super::shell::try_shell;

/// One of everything that a storm is made of, for a moment.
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

/// Makes a small network and a small disk and removes them; says what is in the way.
pub fn check() -> Result<(), String> {
    if !rustix::process::geteuid().is_root() {
        return Err("only root may make networks and disks".to_owned());
    }
    try_shell(CHECK_SCRIPT, &[PREFIX]).map(drop)
}

/// Says that nothing was tested, and why, past what the harness keeps of tests that pass.
pub fn report_skipped(obstacle: &str) {
    let _ = writeln!(
        std::io::stderr(),
        "NOT TESTED: real processes under faults (storm) need networks and disks of their own: {obstacle}"
    );
}
