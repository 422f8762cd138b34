//! `GET /` and `GET /page/{file}`: the web page's static files.
//!
//! The page has no privileges: it reads the public API. Its Content-Security-Policy forbids other
//! origins, framing, and turning strings into markup or code, so member data cannot be executed.

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::error::ApiError;
use super::extract::etag::is_not_modified;
use super::extract::path::path_text;
use crate::daemon::http::openapi::{Operation, headers, string};
use crate::member::keyed_hash;

/// Domain separator for the keyed hash.
const FILE_HASH_DOMAIN: u64 = 0x7061_6765;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors \
                      'none'; require-trusted-types-for 'script'; trusted-types 'none'";

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

/// A file of the page.
pub(super) struct Asset {
    /// Its name below `/page/`; empty for the page itself.
    pub(super) file: &'static str,
    /// Its media type.
    pub(crate) kind: &'static str,
    pub(crate) text: &'static str,
}

/// Lists files of the folder `page`, with their media types.
macro_rules! assets {
    ($($file:literal: $kind:ident,)*) => {
        &[$(Asset {
            file: $file,
            kind: $kind,
            text: include_str!(concat!("page/", $file)),
        }),*]
    };
}

/// The page itself.
pub(super) const INDEX: &Asset = &Asset {
    file: "",
    kind: HTML,
    text: include_str!("page/index.html"),
};

/// Its scripts, style sheets and icon.
pub(super) const ASSETS: &[Asset] = assets! {
    "api.js": SCRIPT,
    "app.js": SCRIPT,
    "catalog.js": SCRIPT,
    "connection.js": SCRIPT,
    "dom.js": SCRIPT,
    "events.js": SCRIPT,
    "filter.js": SCRIPT,
    "format.js": SCRIPT,
    "frame.js": SCRIPT,
    "history.js": SCRIPT,
    "icon.svg": SVG,
    "instance.js": SCRIPT,
    "list.js": SCRIPT,
    "lists.css": CSS,
    "live.js": SCRIPT,
    "locks.js": SCRIPT,
    "log.js": SCRIPT,
    "members.css": CSS,
    "members.js": SCRIPT,
    "names.js": SCRIPT,
    "navigation.js": SCRIPT,
    "node.js": SCRIPT,
    "overview.css": CSS,
    "overview.js": SCRIPT,
    "panel.css": CSS,
    "panel.js": SCRIPT,
    "picture.js": SCRIPT,
    "problems.js": SCRIPT,
    "ring.js": SCRIPT,
    "roster.js": SCRIPT,
    "route.js": SCRIPT,
    "services.js": SCRIPT,
    "sources.js": SCRIPT,
    "style.css": CSS,
    "theme.js": SCRIPT,
    "zones.js": SCRIPT,
};

/// The page.
pub(crate) async fn index(headers: HeaderMap) -> Response {
    answer(INDEX, &headers)
}

pub(crate) fn index_doc() -> Operation {
    Operation::new("page", "Get the web page")
        .description("The page is read-only and loads nothing from other origins.")
        .without_input()
        .request_header(
            "If-None-Match",
            string(),
            "The ETag of an earlier response.",
        )
        .response(304, "The content is unchanged.")
        .response(200, "The page.")
        .content(200, HTML, string())
        .header(&[200, 304], headers::FILE_ETAG)
}

/// Serves an asset.
pub(super) async fn file(
    path: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let name = path_text(path)?;
    let asset = ASSETS.iter().find(|asset| asset.file == name);
    let asset = asset.ok_or_else(|| unknown(&name))?;
    Ok(answer(asset, &headers))
}

pub(crate) fn file_doc() -> Operation {
    Operation::new("pageFile", "Get an asset of the web page")
        .path("file", string(), "The file name.")
        .ignoring_unknown_parameters()
        .request_header(
            "If-None-Match",
            string(),
            "The ETag of an earlier response.",
        )
        .response(304, "The content is unchanged.")
        .response(200, "The file.")
        .content(200, SCRIPT, string())
        .content(200, CSS, string())
        .content(200, SVG, string())
        .header(&[200, 304], headers::FILE_ETAG)
        .error(404, "There is no such file.")
}

fn unknown(name: &str) -> ApiError {
    let files: Vec<_> = ASSETS.iter().map(|asset| asset.file).collect();
    let files = files.join(", ");
    let detail = format!("unknown file {name:?}; the page consists of {files}");
    ApiError::new(StatusCode::NOT_FOUND, detail)
}

/// Responds with the file or 304. Browsers must revalidate, so they never mix two versions.
fn answer(asset: &Asset, headers: &HeaderMap) -> Response {
    let tag = entity_tag(asset);
    let fixed = |value: &'static str| HeaderValue::from_static(value);
    let head: [(HeaderName, HeaderValue); 7] = [
        (
            header::ETAG,
            HeaderValue::try_from(&tag).unwrap_or(fixed("\"\"")),
        ),
        (header::CACHE_CONTROL, fixed("no-cache")),
        (header::CONTENT_SECURITY_POLICY, fixed(POLICY)),
        (header::X_CONTENT_TYPE_OPTIONS, fixed("nosniff")),
        (header::X_FRAME_OPTIONS, fixed("DENY")),
        (header::REFERRER_POLICY, fixed("no-referrer")),
        (
            HeaderName::from_static("cross-origin-resource-policy"),
            fixed("same-origin"),
        ),
    ];
    if is_not_modified(headers, &tag) {
        return (StatusCode::NOT_MODIFIED, head).into_response();
    }
    let kind = [(header::CONTENT_TYPE, fixed(asset.kind))];
    (kind, head, asset.text).into_response()
}

/// A hash of the content.
fn entity_tag(asset: &Asset) -> String {
    format!(
        "\"{:016x}\"",
        keyed_hash(FILE_HASH_DOMAIN, asset.text.as_bytes())
    )
}
