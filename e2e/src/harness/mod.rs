//! The building blocks for scenarios: a client for the kind cluster, test namespaces, polling with
//! a timeout, FlinClusters, Jobs that run this binary, small disks, an S3 server, ways to kill
//! pods, operator failpoints, and a watcher that checks the status.

mod capture;
mod condition;
mod demo_client;
mod diagnostics;
mod exec;
mod failpoints;
mod flincluster;
mod host_program;
mod idle_check;
mod job;
mod kill;
mod kubernetes;
mod lifecycle;
mod machine;
mod metrics;
mod namespace;
mod operator;
mod port_forward;
mod release;
mod released_version;
mod resource;
mod restore_tool;
mod s3;
mod small_disk;
mod user;
mod watch;

pub(crate) use capture::Capture;
pub(crate) use condition::{Poll, await_condition, await_condition_every};
pub(crate) use demo_client::{connect_demo, demo_credentials};
pub(crate) use diagnostics::events_since;
pub(crate) use failpoints::{Failpoints, with_failpoints};
pub(crate) use flincluster::{
    FlinCluster, condition, flinclusters, small_spec, small_spec_with, summary,
};
pub(crate) use idle_check::IdleCheck;
pub(crate) use job::{Job, JobOptions, Output, RECONNECT_INTERVAL};
pub(crate) use kubernetes::Kubernetes;
pub(crate) use lifecycle::{await_all_removed, with_namespace};
pub(crate) use machine::Machine;
pub(crate) use namespace::TestNamespace;
pub(crate) use operator::OPERATOR_TIMEOUT;
pub(crate) use release::{CHART, Release};
pub(crate) use released_version::ReleasedVersion;
pub(crate) use resource::Resource;
pub(crate) use restore_tool::{clone_volumes, copy_objects, remove_cloned_volumes};
pub(crate) use s3::S3Server;
pub(crate) use small_disk::SmallDisks;
pub(crate) use user::FlinUser;
pub(crate) use watch::{Observation, Observer, PhaseChange, StatusWatcher, WatchOptions};

/// The namespace and name of the FlinCluster that `cargo xtask up` creates.
pub(crate) const DEMO_NAMESPACE: &str = "flin";
pub(crate) const DEMO: &str = "demo";
/// The operator's namespace and name.
pub(crate) const OPERATOR_NAMESPACE: &str = "flin-system";
pub(crate) const OPERATOR: &str = "flin-operator";
/// The demo cluster's address from outside Kubernetes.
pub(crate) const DEMO_RESP: &str = "127.0.0.1:6380";
