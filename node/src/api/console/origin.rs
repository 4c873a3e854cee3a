//! Prevents other websites from using the console through a visitor's browser.

use std::net::IpAddr;

use axum::http::HeaderMap;
use axum::http::uri::Authority;

use super::error::{ApiError, ApiResult};

/// Rejects a request that a browser sends on behalf of another site (cross-site request forgery).
pub(super) fn check_same_origin(headers: &HeaderMap) -> ApiResult<()> {
    let is_same = match (header(headers, "sec-fetch-site"), header(headers, "origin")) {
        (Some(site), _) => site == "same-origin",
        // Fall back to `Origin`, because browsers send `Sec-Fetch-Site` only to addresses that they
        // trust.
        (None, Some(origin)) => {
            origin.split_once("://").map(|parts| parts.1) == header(headers, "host")
        }
        (None, None) => true,
    };
    if !is_same {
        return Err(ApiError::forbidden("the request comes from another site"));
    }

    // A form cannot send this content type, and a script from another site can send it only with
    // the server's consent.
    match header(headers, "content-type").is_some_and(|value| value.starts_with("application/json"))
    {
        true => Ok(()),
        false => Err(ApiError::invalid("send the header `Content-Type: application/json`")),
    }
}

/// Rejects a host name that another site could point at this node (DNS rebinding). This matters
/// when no password is required.
pub(super) fn check_host(headers: &HeaderMap) -> ApiResult<()> {
    let authority = header(headers, "host").and_then(|host| host.parse::<Authority>().ok());
    let is_local = |host: &str| {
        !host.contains('.')
            || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || [".localhost", ".svc", ".svc.cluster.local"].iter().any(|end| host.ends_with(end))
    };
    match authority.is_some_and(|authority| is_local(authority.host())) {
        true => Ok(()),
        false => Err(ApiError::forbidden(
            "this cluster has no password, so open its console as localhost or by IP address",
        )),
    }
}

pub(super) fn header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderName;

    use super::*;

    fn headers(lines: &[&'static str]) -> HeaderMap {
        let pairs = lines.iter().map(|line| line.split_once(": ").unwrap());
        pairs.map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap())).collect()
    }

    #[test]
    fn only_the_console_and_non_browser_clients_may_call() {
        let json = "content-type: application/json";
        for (lines, is_allowed) in [
            (&[json][..], true),
            (&[json, "sec-fetch-site: same-origin", "origin: https://proxy", "host: node"], true),
            (&[json, "origin: http://node:6382", "host: node:6382"], true),
            (&[json, "sec-fetch-site: same-site"], false),
            (&[json, "origin: http://node:8080", "host: node:6382"], false),
            (&[json, "origin: null", "host: node:6382"], false),
            (&["content-type: text/plain"], false),
        ] {
            assert_eq!(check_same_origin(&headers(lines)).is_ok(), is_allowed, "{lines:?}");
        }
    }

    #[test]
    fn public_names_are_rejected() {
        for line in ["host: localhost:1", "host: 127.0.0.1", "host: [::1]:1", "host: demo.flin.svc"]
        {
            assert!(check_host(&headers(&[line])).is_ok(), "{line}");
        }
        for lines in [&["host: example.com"][..], &["host: 127.0.0.1.example.com:1"], &[]] {
            assert!(check_host(&headers(lines)).is_err(), "{lines:?}");
        }
    }
}
