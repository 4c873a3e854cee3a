//! The state that the simulated operator shares with the simulator, much as the real operator
//! shares state with Kubernetes through the API server.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use flin_membership::recovery::Order;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::NodeId;

use crate::ids::MachineId;

/// A disk as the operator sees it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskStatus {
    /// The machine that contains the disk.
    pub machine_id: MachineId,
    /// The disk's id, which is unique within a run.
    pub disk_id: u64,
    /// The node whose data is on the disk, or `None` if the disk is empty.
    pub node: Option<NodeId>,
}

/// A request to start a new node on an empty disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StartRequest {
    /// The machine.
    pub machine_id: MachineId,
    /// The disk that was empty when the operator made the request.
    pub disk_id: u64,
    /// The new node.
    pub node: NodeId,
    /// The feature level of the cluster that the node joins.
    pub format: FeatureLevel,
}

/// The desired members, the observed disks, and the requests to start nodes. Clones share the same
/// state.
#[derive(Clone, Default)]
pub struct ControlPlane(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    desired_members: BTreeSet<MachineId>,
    regroups: bool,
    may_finalize: bool,
    disks: Vec<DiskStatus>,
    joins: Vec<MachineId>,
    /// The disks with a join or repair in progress.
    calling: BTreeSet<u64>,
    starts: Vec<StartRequest>,
    wipes: Vec<DiskStatus>,
    orders: Vec<(MachineId, Order)>,
    violations: Vec<String>,
    marks: Vec<(MachineId, FeatureLevel)>,
    log: Vec<String>,
    /// The most recent log line, which is used to suppress repeats.
    last_line: Option<String>,
}

impl ControlPlane {
    /// Returns the machines whose nodes should be members of the cluster.
    pub fn desired_members(&self) -> BTreeSet<MachineId> {
        self.0.borrow().desired_members.clone()
    }

    /// Sets the machines whose nodes should be members of the cluster.
    pub fn set_desired_members(&self, machines: BTreeSet<MachineId>) {
        self.0.borrow_mut().desired_members = machines;
    }

    /// Returns whether the operator keeps changing the number of Raft groups.
    pub(crate) fn regroups(&self) -> bool {
        self.0.borrow().regroups
    }

    /// Sets whether the operator keeps changing the number of Raft groups.
    pub(crate) fn set_regroups(&self, regroups: bool) {
        self.0.borrow_mut().regroups = regroups;
    }

    /// Returns whether the operator may finalize an upgrade.
    pub(crate) fn may_finalize(&self) -> bool {
        self.0.borrow().may_finalize
    }

    /// Lets the operator finalize an upgrade from now on.
    pub(crate) fn allow_finalization(&self) {
        self.0.borrow_mut().may_finalize = true;
    }

    /// Returns the disks of all machines.
    pub(crate) fn disks(&self) -> Vec<DiskStatus> {
        self.0.borrow().disks.clone()
    }

    /// Publishes the disks of all machines.
    pub(crate) fn set_disks(&self, disks: Vec<DiskStatus>) {
        self.0.borrow_mut().disks = disks;
    }

    /// Asks the simulator to join a machine with an empty disk to the cluster.
    pub(crate) fn request_join(&self, machine_id: MachineId) {
        self.0.borrow_mut().joins.push(machine_id);
    }

    /// Takes the pending join requests.
    pub(crate) fn take_joins(&self) -> Vec<MachineId> {
        std::mem::take(&mut self.0.borrow_mut().joins)
    }

    /// Records that a join or repair has started for a disk. Returns false if one is already in
    /// progress.
    pub(crate) fn begin_call(&self, disk_id: u64) -> bool {
        self.0.borrow_mut().calling.insert(disk_id)
    }

    /// Returns whether a join or repair is in progress for a disk.
    pub(crate) fn is_joining_or_repairing(&self, disk_id: u64) -> bool {
        self.0.borrow().calling.contains(&disk_id)
    }

    /// Records that a disk's join has ended.
    pub(crate) fn end_join(&self, disk_id: u64) {
        self.0.borrow_mut().calling.remove(&disk_id);
    }

    /// Asks the simulator to wipe a disk as part of its repair.
    pub(crate) fn request_wipe(&self, disk: DiskStatus) {
        self.0.borrow_mut().wipes.push(disk);
    }

    /// Takes the pending wipe requests.
    pub(crate) fn take_wipes(&self) -> Vec<DiskStatus> {
        std::mem::take(&mut self.0.borrow_mut().wipes)
    }

    /// Asks the simulator to store a recovery order on a machine, and to restart its node.
    pub(crate) fn store_order(&self, machine_id: MachineId, order: Order) {
        self.0.borrow_mut().orders.push((machine_id, order));
    }

    /// Takes the pending recovery orders.
    pub(crate) fn take_orders(&self) -> Vec<(MachineId, Order)> {
        std::mem::take(&mut self.0.borrow_mut().orders)
    }

    /// Reports a violation that a task has found.
    pub(crate) fn report_violation(&self, violation: String) {
        self.0.borrow_mut().violations.push(violation);
    }

    /// Takes the violations that tasks have reported.
    pub(crate) fn take_violations(&self) -> Vec<String> {
        std::mem::take(&mut self.0.borrow_mut().violations)
    }

    /// Asks the simulator to start a node.
    pub(crate) fn request_start(&self, start: StartRequest) {
        self.0.borrow_mut().starts.push(start);
    }

    /// Takes the pending requests to start nodes.
    pub(crate) fn take_starts(&self) -> Vec<StartRequest> {
        std::mem::take(&mut self.0.borrow_mut().starts)
    }

    /// Asks the simulator to mark a machine's disk with a feature level.
    pub(crate) fn mark_disk(&self, machine_id: MachineId, level: FeatureLevel) {
        self.0.borrow_mut().marks.push((machine_id, level));
    }

    /// Takes the pending requests to mark disks.
    pub(crate) fn take_marks(&self) -> Vec<(MachineId, FeatureLevel)> {
        std::mem::take(&mut self.0.borrow_mut().marks)
    }

    /// Adds a line to the trace, unless it repeats the previous line.
    pub(crate) fn log(&self, line: String) {
        let mut state = self.0.borrow_mut();
        if state.last_line.as_ref() != Some(&line) {
            state.last_line = Some(line.clone());
            state.log.push(line);
        }
    }

    /// Takes the new trace lines.
    pub(crate) fn take_log(&self) -> Vec<String> {
        std::mem::take(&mut self.0.borrow_mut().log)
    }
}
