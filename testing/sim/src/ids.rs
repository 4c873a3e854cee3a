//! The identities of simulated machines and processes.

/// A machine, numbered from 0. Its disk and the node that runs on it may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MachineId(pub u8);

impl MachineId {
    /// The name of the node that runs on the machine, which is also its host name.
    pub fn node_name(self) -> String {
        format!("m{}", self.0)
    }
}

/// A process: one run of a node on a machine, until it stops or crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId {
    /// The machine that it runs on.
    pub machine: MachineId,
    /// The number of the process on this machine, from 1.
    pub incarnation: u32,
}
