//! Runs the examples, which check their own results.

#[path = "../../examples/cache.rs"]
mod cache;
#[path = "../../examples/event_store.rs"]
mod event_store;
#[path = "../../examples/session_store.rs"]
mod session_store;

#[test]
fn sessions_survive_a_restart() {
    session_store::main().unwrap();
}

#[test]
fn cache_is_warm_after_a_restart() {
    cache::main().unwrap();
}

#[test]
fn concurrent_withdrawals_do_not_overdraw_an_account() {
    event_store::main().unwrap();
}
