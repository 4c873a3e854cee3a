//! A connection's session state, and the commands that change it.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use flin_commands::Flag;
use flin_commands::errors::{self, WRONGPASS};
use flin_data::database::Database;
use flin_resp::{Limits, Protocol, Value};

use super::RespOptions;
use super::clients::{ConnectionInfo, Labels};
use super::commands::server::modules;
use super::monitor::Monitor;
use super::stale_reads::StaleReads;
use super::subscriber::Subscriber;
use super::tracking::registration::Registration;
use super::transaction::Transaction;
use crate::api::auth::{Client, DEFAULT_USER, Login, LoginError};
use crate::api::pubsub::inbox::{Inbox, PermissionCheck, Subject};

/// The Redis version that Flin's commands and replies are compatible with. It is reported to
/// clients that use it to detect features.
pub(super) const REDIS_VERSION: &str = "7.4.0";

/// The maximum length of a connection name or library name.
const LABEL_BYTES_MAX: usize = 256;

/// The state of one connection.
pub(super) struct Session {
    pub(super) protocol: Protocol,
    pub(super) database: Database,
    pub(super) info: Arc<ConnectionInfo>,
    pub(super) stale_reads: StaleReads,
    pub(super) transaction: Transaction,
    /// The connection's subscriptions, if it has any.
    pub(super) subscriber: Option<Subscriber>,
    /// The connection's monitor, if it has sent MONITOR.
    pub(super) monitor: Option<Monitor>,
    /// The tracking registration, if CLIENT TRACKING is on.
    pub(super) tracking: Option<Registration>,
    pub(super) reply_mode: ReplyMode,
    /// The choice made with CLIENT UNORDERED, if any.
    pub(super) unordered: Option<bool>,
    /// The login, or `None` until the client has authenticated.
    pub(super) login: Option<Login>,
    /// The blocking request in progress, or empty if there is none.
    pub(super) blocking_request: Vec<Bytes>,
}

/// The mode set by CLIENT REPLY.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReplyMode {
    On,
    Off,
    SkipThisAndNext,
    SkipThis,
}

impl ReplyMode {
    /// Advances to the next request, and returns whether the current request's reply is suppressed.
    pub(super) fn advance(&mut self) -> bool {
        match self {
            ReplyMode::On => return false,
            ReplyMode::Off => {}
            ReplyMode::SkipThisAndNext => *self = ReplyMode::SkipThis,
            ReplyMode::SkipThis => *self = ReplyMode::On,
        }
        true
    }
}

impl Session {
    pub(super) fn new(info: Arc<ConnectionInfo>, options: &RespOptions) -> Self {
        let mut session = Session {
            protocol: Protocol::Resp2,
            database: Database::DEFAULT,
            info,
            stale_reads: StaleReads::default(),
            transaction: Transaction::default(),
            subscriber: None,
            monitor: None,
            tracking: None,
            reply_mode: ReplyMode::On,
            unordered: None,
            login: None,
            blocking_request: Vec::new(),
        };
        session.set_login(session.anonymous(options));
        session
    }

    /// Updates the parts of the session state that CLIENT LIST shows.
    pub(super) fn update_labels(&self) {
        let mut labels = self.info.labels();
        labels.database = self.database.number();
        labels.queued = self.transaction.queued();
        labels.unordered = self.unordered;
    }

    /// Updates the counts that CLIENT LIST shows, and drops a subscriber without subscriptions.
    pub(super) fn update_subscriptions(&mut self) {
        let counts = self.subscriber.as_ref().map_or([0; 3], Subscriber::counts);
        let inbox = self.subscriber.as_ref().map(|subscriber| Arc::downgrade(&subscriber.inbox));
        let mut labels = self.info.labels();
        labels.subscriptions = counts;
        labels.inboxes[0] = inbox;
        drop(labels);

        if counts == [0; 3] {
            self.subscriber = None;
        }
    }

    /// Returns the inboxes for this connection's pub/sub messages and monitor lines.
    pub(super) fn inboxes(&self) -> [Option<&Inbox>; 2] {
        [
            self.subscriber.as_ref().map(|subscriber| &*subscriber.inbox),
            self.monitor.as_ref().map(|monitor| &*monitor.inbox),
        ]
    }

    /// Returns whether the connection receives unsolicited messages, which require a permission
    /// check before they are sent.
    pub(super) fn is_listening(&self) -> bool {
        self.subscriber.is_some() || self.monitor.is_some() || self.tracking.is_some()
    }

    /// Returns the size limits for the next request.
    pub(super) fn limits(&self, options: &RespOptions) -> Limits {
        let limits = options.limits;
        if self.login.is_some() { limits } else { limits.min(Limits::UNAUTHENTICATED) }
    }

    /// Returns whether a command with these flags may run in the current authentication state.
    pub(super) fn admits(&self, flags: &[Flag]) -> bool {
        self.login.is_some() || flags.contains(&Flag::NoAuth)
    }

    /// Executes `AUTH [username] password`.
    pub(super) fn auth(&mut self, arguments: &[Bytes], options: &RespOptions) -> Value {
        let (user, password) = match arguments {
            [_] if self.anonymous(options).is_some() => {
                return errors::static_error(
                    "ERR AUTH <password> called without any password configured for the default \
                     user. Are you sure your configuration is correct?",
                );
            }
            [password] => (DEFAULT_USER.as_bytes(), password),
            [user, password] => (&user[..], password),
            _ => return errors::SYNTAX,
        };

        match Login::new(&options.auth, user, password, self.client()) {
            Ok(login) => {
                login.record_login();
                self.set_login(Some(login));
                Value::OK
            }
            Err(LoginError::Refused) => {
                options.stats.wrong_passwords.inc();
                WRONGPASS
            }
            Err(error @ LoginError::Stale) => Value::error(format!("TRYAGAIN {error}")),
        }
    }

    fn anonymous(&self, options: &RespOptions) -> Option<Login> {
        Login::anonymous(&options.auth, self.client())
    }

    fn client(&self) -> Client {
        Client { protocol: "resp", address: self.info.peer }
    }

    fn set_login(&mut self, login: Option<Login>) {
        if login.as_ref().is_some_and(|login| !self.may_listen(login)) {
            self.info.close.cancel();
        }
        if self.monitor.is_some() && !login.as_ref().is_some_and(Monitor::is_allowed) {
            self.monitor = None;
            self.info.labels().is_monitor = false;
        }
        self.info.labels().login.clone_from(&login);
        self.login = login;
        self.install_inbox_filters();
    }

    /// Returns whether `login` permits the connection's tracked prefixes and subscriptions.
    pub(super) fn may_listen(&self, login: &Login) -> bool {
        let mut requests = self.subscriber.iter().flat_map(Subscriber::requests);
        self.tracking.as_ref().is_none_or(|tracking| tracking.options.are_allowed(login))
            && requests.all(|request| login.allows(&request))
    }

    /// Makes the inboxes filter out messages that the user may not see. Each message is checked
    /// against the user's permissions at that time.
    pub(super) fn install_inbox_filters(&self) {
        let check = |mut login: Login| -> PermissionCheck {
            Box::new(move |subject| {
                login.renew().is_ok()
                    && match subject {
                        Subject::Key(key) => login.user().sees_key(key),
                        Subject::AnyChannel => login.user().sees_all_channels(),
                    }
            })
        };
        for inbox in self.inboxes().into_iter().flatten() {
            inbox.set_permissions(self.login.clone().map(check));
        }
    }

    /// Executes `HELLO [protover [AUTH username password] [SETNAME name]]`.
    pub(super) fn hello(
        &mut self,
        arguments: &[Bytes],
        options: &RespOptions,
        is_master: bool,
    ) -> Value {
        let protocol = match arguments.first().map(|version| &version[..]) {
            None => self.protocol,
            Some(b"2") => Protocol::Resp2,
            Some(b"3") => Protocol::Resp3,
            Some(other) if other.iter().all(u8::is_ascii_digit) => {
                return errors::static_error("NOPROTO unsupported protocol version");
            }
            Some(_) => {
                return errors::static_error(
                    "ERR Protocol version is not an integer or out of range",
                );
            }
        };

        let mut credentials = None;
        let mut name = None;
        let mut rest = arguments.get(1..).unwrap_or_default();
        loop {
            rest = match rest {
                [] => break,
                [auth, _, _, others @ ..] if auth.eq_ignore_ascii_case(b"auth") => {
                    credentials = Some(&rest[1..3]);
                    others
                }
                [setname, label, rest @ ..] if setname.eq_ignore_ascii_case(b"setname") => {
                    name = Some(label);
                    rest
                }
                [option, ..] => {
                    let shown = String::from_utf8_lossy(option).into_owned();
                    return Value::error(format!("ERR Syntax error in HELLO option '{shown}'"));
                }
            };
        }
        let name = match name.map(validate_label).transpose() {
            Ok(name) => name,
            Err(error) => return error,
        };

        if let Some(credentials) = credentials
            && let reply = self.auth(credentials, options)
            && reply.is_error()
        {
            return reply;
        }
        if self.login.is_none() {
            return errors::static_error(
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the \
                 HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client \
                 and select the RESP protocol version at the same time",
            );
        }

        if let Some(name) = name {
            self.info.labels().name = name;
        }
        self.set_protocol(protocol);
        hello_reply(self.info.id, protocol, options, is_master)
    }

    /// Executes `RESET`.
    pub(super) fn reset(&mut self, options: &RespOptions) -> Value {
        self.set_protocol(Protocol::Resp2);
        self.stale_reads.is_allowed = false;
        self.transaction.end();
        self.subscriber = None;
        self.monitor = None;
        self.tracking = None;
        self.reply_mode = ReplyMode::On;
        self.unordered = None;
        self.database = Database::DEFAULT;
        *self.info.labels() = Labels::default();
        self.set_login(self.anonymous(options));
        Value::Simple("RESET".into())
    }

    fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
        if let Some(subscriber) = &self.subscriber {
            subscriber.inbox.set_protocol(protocol);
        }
        self.info.protocol.store(if protocol == Protocol::Resp3 { 3 } else { 2 }, Relaxed);
    }
}

/// Returns whether a connection's pipelines are unordered. The connection's own `choice` takes
/// precedence over its user's flag.
pub(super) fn is_unordered(choice: Option<bool>, login: Option<&Login>) -> bool {
    choice.unwrap_or_else(|| login.is_some_and(|login| login.user().is_unordered()))
}

fn hello_reply(id: u64, protocol: Protocol, options: &RespOptions, is_master: bool) -> Value {
    let version = if protocol == Protocol::Resp3 { 3 } else { 2 };
    Value::map([
        ("server", Value::text(options.server_name)),
        ("version", Value::text(REDIS_VERSION)),
        ("proto", Value::Integer(version)),
        ("id", Value::Integer(i64::try_from(id).unwrap_or(i64::MAX))),
        ("mode", Value::text(options.redis_mode())),
        ("role", Value::text(if is_master { "master" } else { "replica" })),
        ("modules", modules()),
    ])
}

/// Validates that a name can be shown in a CLIENT LIST line.
///
/// # Errors
/// Returns the error reply for an invalid name.
pub(super) fn validate_label(name: &Bytes) -> Result<String, Value> {
    let printable = name.iter().all(u8::is_ascii_graphic);
    match std::str::from_utf8(name) {
        Ok(name) if printable && name.len() <= LABEL_BYTES_MAX => Ok(name.to_owned()),
        _ => Err(errors::static_error(
            "ERR Client names cannot contain spaces, newlines or special characters.",
        )),
    }
}
