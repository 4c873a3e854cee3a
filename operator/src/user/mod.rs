//! The controller of FlinUsers. It keeps a user of a cluster, and a Secret with everything that an
//! application needs to log in. A password is valid in the cluster before it appears in the Secret.

mod controller;
mod manager;
mod orphans;
mod passwords;
mod reconcile;
mod remote;
mod secret;

pub use controller::run;
pub use orphans::{OrphanError, delete_orphans, keep_deleting_orphans};
pub use reconcile::{Context, reconcile};
pub use remote::Users;
