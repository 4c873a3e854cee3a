//! The console's static files, which are embedded in the binary. `cargo xtask generate` builds
//! them.

use std::io::Write as _;
use std::sync::OnceLock;

use axum::Router;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use flate2::Compression;
use flate2::write::GzEncoder;
use xxhash_rust::xxh3::xxh3_64;

use super::origin::header as header_text;

/// A policy that lets only the node's own files run, and prevents text from being interpreted as
/// markup.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    connect-src 'self'; img-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors \
    'none'; require-trusted-types-for 'script'; trusted-types 'none'";

struct Asset {
    path: &'static str,
    content_type: &'static str,
    content: &'static [u8],
    gzipped: OnceLock<Vec<u8>>,
}

macro_rules! asset {
    ($path:literal, $content_type:literal, $file:literal) => {
        Asset {
            path: $path,
            content_type: $content_type,
            content: include_bytes!(concat!("../../../../console/", $file)),
            gzipped: OnceLock::new(),
        }
    };
}

static ASSETS: [Asset; 4] = [
    asset!("/", "text/html; charset=utf-8", "index.html"),
    asset!("/icon.svg", "image/svg+xml", "icon.svg"),
    asset!("/main.js", "text/javascript; charset=utf-8", "dist/main.js"),
    asset!("/main.css", "text/css; charset=utf-8", "dist/main.css"),
];

/// Returns a route for each file. The files contain no data, so they require no login.
pub(super) fn routes() -> Router {
    ASSETS.iter().fold(Router::new(), |routes, asset| {
        routes.route(asset.path, get(move |headers| std::future::ready(asset.respond(&headers))))
    })
}

pub(super) async fn add_security_headers(response: Response) -> impl IntoResponse {
    let headers = [
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
    ];
    (headers, response)
}

impl Asset {
    /// Serves the file. Browsers must revalidate their cached copy every time, because the node may
    /// have been upgraded.
    fn respond(&'static self, request: &HeaderMap) -> Response {
        let tag = format!("W/\"{:x}\"", xxh3_64(self.content));
        let headers = [
            (header::CONTENT_TYPE, self.content_type),
            (header::CACHE_CONTROL, "no-cache"),
            (header::VARY, "accept-encoding"),
            (header::ETAG, tag.as_str()),
        ];

        if header_text(request, "if-none-match") == Some(&tag) {
            (StatusCode::NOT_MODIFIED, headers).into_response()
        } else if header_text(request, "accept-encoding")
            .is_some_and(|value| value.contains("gzip"))
        {
            let gzipped = self.gzipped.get_or_init(|| gzip(self.content));
            (headers, [(header::CONTENT_ENCODING, "gzip")], &gzipped[..]).into_response()
        } else {
            (headers, self.content).into_response()
        }
    }
}

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(content).and_then(|()| encoder.finish()).expect("a Vec accepts any write")
}
