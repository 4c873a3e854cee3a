//! Reconcile passes with an API server and nodes in memory. The API server records every write, and
//! can make a write fail before or after it takes effect.

mod adoption;
mod advertising;
mod backups;
mod cache;
mod collections;
mod crash;
mod fake_api_server;
mod fake_collections;
mod fake_nodes;
mod forming;
mod health;
mod identity;
mod leader_service;
mod metrics;
mod no_writes;
mod objects;
mod older_nodes;
mod operations;
mod pod_monitor;
mod pods;
mod raft_groups;
mod refusal;
mod rolling;
mod rollout_plan;
mod scale_plan;
mod scaling;
mod settings;
mod test_cluster;
mod tls;
mod upgrade_plan;
mod upgrading;
mod users;
mod volumes;
