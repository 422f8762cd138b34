//! `GET /` and `GET /page/{file}`: the live page, which a browser draws from the other routes.
//!
//! The page is trusted with nothing: it only reads, over the same routes as everybody. What members
//! say of themselves must not become code in it, so its policy allows no other source than this
//! server, no markup or code made of text, and no frame around it.

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::extract::etag::is_not_modified;
use super::extract::path::path_text;
use super::problem::Problem;
use crate::daemon::http::openapi::{Operation, headers, string};
use crate::member::keyed_hash;

/// Keeps the hash of a file apart from other uses of the keyed hash.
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
    pub(super) kind: &'static str,
    /// What is in it.
    pub(super) text: &'static str,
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

/// What it consists of.
pub(super) const ASSETS: &[Asset] = assets! {
    "api.js": SCRIPT,
    "app.js": SCRIPT,
    "dom.js": SCRIPT,
    "events.js": SCRIPT,
    "filter.js": SCRIPT,
    "format.js": SCRIPT,
    "icon.svg": SVG,
    "live.js": SCRIPT,
    "members.js": SCRIPT,
    "names.js": SCRIPT,
    "node.js": SCRIPT,
    "panel.js": SCRIPT,
    "picture.js": SCRIPT,
    "ring.js": SCRIPT,
    "style.css": CSS,
    "theme.js": SCRIPT,
    "views.css": CSS,
};

/// The page.
pub(super) async fn index(headers: HeaderMap) -> Response {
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

/// A file that the page consists of.
pub(super) async fn file(
    path: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let name = path_text(path)?;
    let asset = ASSETS.iter().find(|asset| asset.file == name);
    let asset = asset.ok_or_else(|| unknown(&name))?;
    Ok(answer(asset, &headers))
}

pub(crate) fn file_doc() -> Operation {
    Operation::new("pageFile", "Get an asset of the web page")
        .path("file", string(), "The file name.")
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

fn unknown(name: &str) -> Problem {
    let files: Vec<_> = ASSETS.iter().map(|asset| asset.file).collect();
    let files = files.join(", ");
    let detail = format!("unknown file {name:?}; the page consists of {files}");
    Problem::new(StatusCode::NOT_FOUND, detail)
}

/// The file, or that the browser holds it. A browser asks each time, so that the files of two
/// versions are never mixed.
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

/// Another one for every other content.
fn entity_tag(asset: &Asset) -> String {
    format!(
        "\"{:016x}\"",
        keyed_hash(FILE_HASH_DOMAIN, asset.text.as_bytes())
    )
}
