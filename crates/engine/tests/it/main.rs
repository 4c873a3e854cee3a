//! The crate's integration tests, compiled into a single binary.

mod data_dir;
mod engine_contract;
mod log_crash;
mod log_damage;
mod log_page_cache;
mod log_reclaim;
mod log_use;
mod model;
mod processes;
mod row_cache;
