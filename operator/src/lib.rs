//! The Flin operator, which reconciles FlinClusters, FlinQueues and FlinTopics.
//!
//! A reconcile pass over a FlinCluster consists of these steps, each in its own module:
//!
//! ```text
//! validate  FlinCluster -> ValidatedCluster                                          (pure)
//! observe   read the objects, pods and volume claims, and ask the nodes              (input)
//! plan      decide what to do: wait, record the bootstrap, or apply a desired state,
//!           with commands to the nodes and the next pod to restart                   (pure)
//! desired   build the Kubernetes objects                                             (pure)
//! apply     write the objects that differ, by server-side apply                      (output)
//! status    build the status with its conditions and members, and the events         (pure)
//! ```
//!
//! [`reconcile`] calls the steps in order. [`collection`] contains the simpler controllers for
//! FlinQueues and FlinTopics.
//!
//! Three rules apply throughout:
//!
//! - The cluster's id is written to the status with a compare-and-set before any object is created,
//!   so that a cluster is never formed twice.
//! - A change that takes many passes is planned from scratch in each pass, based on the observed
//!   state. Anything that cannot be observed, such as who started a drain, is written to the status
//!   before the change starts.
//! - A pass that finds the cluster in the desired state writes nothing. A pass that does write
//!   always reads its objects from the API server, never from the [`cache`].

mod annotations;
pub mod apply;
pub mod backup;
pub mod cache;
pub mod capacity;
pub mod collection;
mod concurrency;
pub mod controller;
pub mod desired;
mod error_chain;
pub mod failpoint;
pub mod http;
mod leadership;
pub mod metrics;
pub mod nodes;
pub mod not_ready;
mod object_parts;
pub mod observe;
pub mod plan;
pub mod platform;
pub mod pod_config;
pub mod pod_template;
pub mod reconcile;
pub mod rejection;
mod requests;
mod run;
pub mod secrets;
pub mod settings;
pub mod status;
pub mod tls;
mod units;
pub mod user;
pub mod validate;
pub mod version;

pub use run::run;
