//! A session store for a web server. Each session expires 30 minutes after its last use, and
//! sessions survive restarts.

use std::time::Duration;

use anyhow::{Context, Result};
use flin::{Flin, Ttl};

const IDLE: Duration = Duration::from_secs(30 * 60);

/// The sessions of a server's users.
struct Sessions(Flin);

impl Sessions {
    fn log_in(&self, token: &str, user: &str) -> Result<()> {
        Ok(self.0.set_with_ttl(key(token), user, IDLE)?)
    }

    /// Returns the session's user and extends the session.
    fn user(&self, token: &str) -> Result<Option<String>> {
        if !self.0.expire(key(token), IDLE)? {
            return Ok(None);
        }
        let user = self.0.get(key(token))?;
        user.map(|user| String::from_utf8(user.into()).context("a user's name")).transpose()
    }

    fn log_out(&self, token: &str) -> Result<bool> {
        Ok(self.0.delete(key(token))?)
    }
}

fn key(token: &str) -> String {
    format!("session/{token}")
}

/// Logs in two users, logs one of them out, and restarts the server.
pub fn main() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let sessions = Sessions(Flin::open(directory.path())?);
    sessions.log_in("4711", "ada")?;
    sessions.log_in("4712", "grace")?;
    anyhow::ensure!(sessions.log_out("4712")?, "grace was logged in");
    drop(sessions);

    // Simulate a server restart.
    let sessions = Sessions(Flin::open(directory.path())?);
    for token in ["4711", "4712"] {
        println!("session {token}: {:?}", sessions.user(token)?);
    }

    anyhow::ensure!(sessions.user("4711")?.as_deref() == Some("ada"), "ada is still logged in");
    anyhow::ensure!(sessions.user("4712")?.is_none(), "grace is logged out");
    let Some(Ttl::Left(left)) = sessions.0.ttl(key("4711"))? else {
        anyhow::bail!("the session has no expiry");
    };
    println!("ada will be logged out in {} minutes", left.as_secs().div_ceil(60));
    Ok(())
}
