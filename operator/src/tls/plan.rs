//! Decides the next TLS step. Apart from generating random keys, this is a pure function.

use std::time::Duration;

use flin_crds::{Tls, TlsMode, reason};
use flin_tls::{Authority, Error, Pem};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::certificate::{lifetime_left, validity, validity_period};
use super::state::{StoredAuthority, TlsState};
use crate::nodes::LoadedTls;
use crate::not_ready::NotReady;

const DAY_SECONDS: u64 = 86_400;
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(90 * DAY_SECONDS);
const CA_LIFETIME: Duration = Duration::from_secs(3_650 * DAY_SECONDS);
/// A certificate or CA is renewed when less than this fraction of its lifetime remains.
const RENEWAL_THRESHOLD: f64 = 1.0 / 3.0;
/// When less than this fraction of its lifetime remains, the certificate is replaced even if some
/// nodes or clients may not trust the new CA yet, because an expired certificate would lock all of
/// them out. The lifetime ends early if the certificate's CA expires first.
const URGENT_RENEWAL_THRESHOLD: f64 = 0.1;
const TIME_FORMAT: &str = "%Y-%m-%d %H:%M UTC";

/// The input for planning the next TLS step.
#[derive(Clone, Copy)]
pub struct Input<'a> {
    /// The settings from `spec.tls`.
    pub spec: &'a Tls,
    /// The mode to move to, from [`target_mode`](super::target_mode).
    pub target: TlsMode,
    /// The cluster's name.
    pub cluster: &'a str,
    /// The names for a certificate that the operator issues.
    pub names: &'a [String],
    /// The certificate from `spec.tls.secretName`, if it is usable.
    pub given: Option<&'a Pem>,
    /// Whether the cluster has nodes. A new cluster without nodes can skip the intermediate steps.
    pub has_nodes: bool,
    /// The current time.
    pub now: Timestamp,
}

/// Takes all steps that are currently possible. Returns what the next step is waiting for, unless
/// it is waiting for the nodes.
///
/// # Errors
/// Fails if a certificate cannot be issued.
pub fn advance(state: &mut TlsState, input: &Input<'_>) -> Result<Option<NotReady>, Error> {
    let files = state.files();
    let waiting_for_clients = match input.desired_ca(state)? {
        Some(ca) => input.advance_certificate(state, ca)?,
        None => None,
    };

    // Applications must not be sent to the operator's certificate if the spec names another one.
    let awaits_certificate = state.is_internal
        && input.spec.mode.is_for_applications()
        && input.spec.secret_name.is_some()
        && input.given.is_none_or(|given| given.certificate != state.certificate);
    if !awaits_certificate {
        input.advance_mode(state);
    }

    state.is_loading |= state.files() != files;
    state.is_internal = awaits_certificate || input.is_internal(state);
    state.is_available = match state.mode {
        TlsMode::Off => false,
        TlsMode::Optional => state.is_available || !state.is_loading || !input.has_nodes,
        TlsMode::Internal | TlsMode::Required => true,
    };
    Ok(expired_issuer(state, input.now).or(waiting_for_clients))
}

/// Reports a CA that has expired. The nodes still accept each other, but most clients reject them.
fn expired_issuer(state: &TlsState, now: Timestamp) -> Option<NotReady> {
    let expiry = state.issuer_expiry().filter(|end| *end < now && state.mode != TlsMode::Off)?;
    let message = format!(
        "the CA of the nodes' certificate expired at {}: renew it in the Secret that \
         spec.tls.secretName names",
        expiry.strftime(TIME_FORMAT)
    );
    Some(NotReady { reason: reason::CERTIFICATE_UNUSABLE, message })
}

/// Returns the time at which the nodes' certificate is replaced without any further waiting, or
/// `None` if they have no certificate.
fn replacement_deadline(state: &TlsState) -> Option<Timestamp> {
    let valid = validity(&state.certificate)?;
    let end = state.issuer_expiry().map_or(valid.end, |expiry| valid.end.min(expiry.into()));
    let lifetime = end.duration_since(valid.start).unwrap_or_default();
    (end - lifetime.mul_f64(URGENT_RENEWAL_THRESHOLD)).try_into().ok()
}

impl Input<'_> {
    /// Returns the CA that the nodes should use, generating a new one if needed. Returns `None` if
    /// their certificate should stay as it is.
    fn desired_ca(&self, state: &mut TlsState) -> Result<Option<String>, Error> {
        if self.target == TlsMode::Off && state.mode == TlsMode::Off {
            return Ok(None);
        }
        if self.spec.secret_name.is_some() {
            return Ok(self.given.map(|given| given.ca.clone()));
        }

        let generation = self.spec.ca_generation;
        let is_current = |authority: &StoredAuthority| {
            authority.generation >= generation
                && lifetime_left(&authority.certificate, self.now) >= RENEWAL_THRESHOLD
        };
        if !state.authority.as_ref().is_some_and(is_current) {
            // Clients look up a CA by name, so each CA needs a unique name.
            let name = format!("{} CA {generation}-{}", self.cluster, self.now.as_second());
            let new = Authority::generate(&name, validity_period(self.now, CA_LIFETIME))?;
            let certificate = new.certificate_pem().to_owned();
            let key = new.key_pem();
            state.authority = Some(StoredAuthority { certificate, key, generation });
        }
        Ok(state.authority.as_ref().map(|authority| authority.certificate.clone()))
    }

    fn advance_certificate(
        &self,
        state: &mut TlsState,
        ca: String,
    ) -> Result<Option<NotReady>, Error> {
        if state.issuer != ca {
            return self.replace_ca(state, ca);
        }

        // No CA change is pending, so drop any old CA once all nodes have loaded the current files.
        if !state.is_loading {
            state.trust_bundle = ca;
        }

        let is_due = state.names != self.names
            || lifetime_left(&state.certificate, self.now) < RENEWAL_THRESHOLD;
        if self.given.is_some() || is_due {
            self.replace_certificate(state)?;
        }
        Ok(None)
    }

    fn replace_ca(&self, state: &mut TlsState, ca: String) -> Result<Option<NotReady>, Error> {
        if !state.trust_bundle.contains(&ca) {
            state.trust_bundle.push_str(&ca);
            state.trusted_since = self.now;
            state.is_loading = true;
        }

        // Applications that are only now told to use TLS need no time to replace the old CA.
        let is_first_ca = state.is_internal && self.spec.mode.is_for_applications();
        let grace_seconds = if is_first_ca { 0 } else { self.spec.ca_grace_seconds };
        let grace = SignedDuration::from_secs(grace_seconds.into());
        let deadline = replacement_deadline(state).unwrap_or(self.now);
        let use_at = deadline.min(state.trusted_since + grace);
        let is_trusted = !state.is_loading && use_at <= self.now;
        let is_urgent = deadline <= self.now;
        // If the CA was renewed with the same key, the old CA certificate also verifies the
        // certificates that the new one issues, so there is no need to wait.
        let is_renewed = self
            .given
            .is_some_and(|given| Pem { ca: state.issuer.clone(), ..given.clone() }.check().is_ok());
        if is_trusted || is_urgent || is_renewed || state.mode == TlsMode::Off {
            state.issuer = ca;
            self.replace_certificate(state)?;
            return Ok(None);
        }

        let message = format!(
            "a new CA has been published and will be used from {}: clients must reload ca.crt by \
             then",
            use_at.strftime(TIME_FORMAT)
        );
        Ok(Some(NotReady { reason: reason::NEW_CA_PUBLISHED, message }))
    }

    fn replace_certificate(&self, state: &mut TlsState) -> Result<(), Error> {
        if let Some(given) = self.given {
            state.certificate.clone_from(&given.certificate);
            state.key.clone_from(&given.key);
            state.names = Vec::new();
            state.authority = None;
        } else if let Some(StoredAuthority { certificate, key, .. }) = &state.authority {
            let valid = validity_period(self.now, CERTIFICATE_LIFETIME);
            let issued = Authority::from_pem(certificate, key)?.issue(self.names, valid)?;
            state.certificate = issued.certificate;
            state.key = issued.key;
            state.names = self.names.to_vec();
        }
        Ok(())
    }

    fn advance_mode(&self, state: &mut TlsState) {
        state.mode = match (state.mode, self.target) {
            (current, target) if current == target || !state.has_certificate() => current,
            (_, target) if !self.has_nodes => target,
            // These two modes differ only for clients.
            (TlsMode::Internal, TlsMode::Required) => TlsMode::Required,
            (TlsMode::Required, TlsMode::Internal) => TlsMode::Internal,
            (TlsMode::Optional, _) if state.is_loading => TlsMode::Optional,
            (TlsMode::Optional, target) => target,
            // Nodes in the Optional mode can connect to nodes in any mode, so this step never has
            // to wait.
            _ => TlsMode::Optional,
        };
    }

    /// Returns the next value of [`TlsState::is_internal`]. `state` has the new mode, and still
    /// says whether TLS was available before.
    fn is_internal(&self, state: &TlsState) -> bool {
        if state.mode == TlsMode::Off || self.spec.mode.is_for_applications() {
            return false;
        }
        if state.is_internal || !state.is_available {
            return true;
        }

        // Applications that use TLS go back to plaintext only once every node accepts it.
        self.spec.mode == TlsMode::Internal && state.mode != TlsMode::Required && !state.is_loading
    }
}

/// Returns why the next step must wait for a node that reports `loaded`, or `None` if it does not
/// have to.
pub fn lagging_node(state: &TlsState, loaded: Option<&LoadedTls>) -> Option<&'static str> {
    let is_off = state.mode == TlsMode::Off;
    let Some(loaded) = loaded else {
        return (!is_off).then_some("does not report which TLS files it has loaded");
    };
    let has_certificate = is_off || loaded.fingerprint == state.pem().fingerprint();
    if loaded.mode != state.node_mode() || !has_certificate {
        return Some("has not loaded the current files; if this lasts for minutes, see its log");
    }
    (!is_off && loaded.plain_peer_connections > 0)
        .then_some("still has unencrypted connections from other nodes")
}
