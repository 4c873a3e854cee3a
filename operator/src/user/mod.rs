//! The FlinUser controller. It maintains a user in a cluster, along with a Secret that contains
//! everything an application needs to log in. A password is always valid in the cluster before it
//! appears in the Secret.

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
