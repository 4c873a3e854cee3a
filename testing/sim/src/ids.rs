//! The identities of simulated machines and processes.

/// The id of a machine, starting at 0. A machine's disk and the node that runs on it may change
/// over time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MachineId(pub u8);

impl MachineId {
    /// Returns the name of the node that runs on the machine, which is also its host name.
    pub fn node_name(self) -> String {
        format!("m{}", self.0)
    }
}

/// The id of a process, which is one run of a node on a machine until it stops or crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId {
    /// The machine that the process runs on.
    pub machine: MachineId,
    /// The sequence number of the process on its machine, starting at 1.
    pub incarnation: u32,
}
