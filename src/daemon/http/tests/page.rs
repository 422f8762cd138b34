//! The web page's files and headers. `tests/browser` tests its behaviour.

use super::api::{Answer, Api};
use super::snapshot;
use crate::daemon::http::Writes;
use crate::daemon::http::page::{ASSETS, INDEX};

/// The page, and every file of it.
fn targets() -> Vec<String> {
    let files = ASSETS.iter().map(|asset| format!("/page/{}", asset.file));
    ["/".to_owned()].into_iter().chain(files).collect()
}

/// The directives of the policy of `answer`, each with its sources.
fn policy(answer: &Answer) -> Vec<(&str, &str)> {
    let policy = answer.header("content-security-policy").expect("a policy");
    let directives = policy.split(';').map(str::trim);
    directives
        .map(|directive| directive.split_once(' ').expect("sources"))
        .collect()
}

#[tokio::test]
async fn files_have_a_media_type_and_a_strict_policy() {
    let api = Api::serve(snapshot()).await;
    for target in targets() {
        let answer = api.get(&target).await;
        assert_eq!(answer.status, 200, "{target}");
        let kind = match target.rsplit('.').next() {
            Some("js") => "text/javascript; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "text/html; charset=utf-8",
        };
        for (name, value) in [
            ("content-type", kind),
            ("cache-control", "no-cache"),
            ("x-content-type-options", "nosniff"),
            ("x-frame-options", "DENY"),
            ("referrer-policy", "no-referrer"),
            ("cross-origin-resource-policy", "same-origin"),
        ] {
            assert_eq!(answer.header(name), Some(value), "{target} {name}");
        }
        let policy = policy(&answer);
        for directive in [
            ("default-src", "'none'"),
            ("frame-ancestors", "'none'"),
            ("base-uri", "'none'"),
            ("form-action", "'none'"),
            ("require-trusted-types-for", "'script'"),
            ("trusted-types", "'none'"),
        ] {
            assert!(policy.contains(&directive), "{target}: {directive:?}");
        }
        let fetches = policy.iter().filter(|(name, _)| name.ends_with("-src"));
        for (name, sources) in fetches {
            assert!(["'none'", "'self'"].contains(sources), "{name} {sources}");
        }
    }
}

#[tokio::test]
async fn a_cached_file_returns_not_modified() {
    let api = Api::serve(snapshot()).await;
    let mut tags = Vec::new();
    for target in targets() {
        let first = api.get(&target).await;
        let tag = first.header("etag").expect("a tag").to_owned();
        let held = format!("If-None-Match: {tag}");
        let again = api.send("GET", &target, &[&held], "").await;
        assert_eq!((again.status, again.body.as_str()), (304, ""), "{target}");
        assert_eq!(again.header("etag"), Some(tag.as_str()));
        assert_eq!(again.header("cache-control"), Some("no-cache"));
        let other = api
            .send("GET", &target, &["If-None-Match: \"other\""], "")
            .await;
        assert_eq!((other.status, other.body), (200, first.body), "{target}");
        tags.push(tag);
    }
    tags.sort();
    tags.dedup();
    assert_eq!(tags.len(), targets().len(), "each its own");
}

#[tokio::test]
async fn it_is_read_only_and_has_no_other_files() {
    let api = Api::serve(snapshot()).await;
    for target in ["/", "/page/app.js"] {
        let answer = api.post(target, "{}").await;
        answer.problem(405);
        assert_eq!(answer.header("allow"), Some("GET,HEAD"));
        let head = api.send("HEAD", target, &[], "").await;
        assert_eq!((head.status, head.body.as_str()), (200, ""), "{target}");
    }
    for target in [
        "/page/",
        "/page/index.html",
        "/page/..%2Fopenapi.json",
        "/page/app.js/x",
        "/index.html",
    ] {
        let answer = api.get(target).await;
        answer.problem(404);
    }
    let detail = api.get("/page/x.js").await.problem(404);
    assert!(
        detail.contains("x.js") && detail.contains("app.js"),
        "{detail}"
    );
}

/// DNS rebinding protection also covers the page and its files.
#[tokio::test]
async fn a_foreign_host_name_gets_no_page() {
    let api = Api::serve_with(snapshot(), Writes::Off, |listener| listener).await;
    for target in targets() {
        let foreign = api.send("GET", &target, &["Host: evil.example"], "").await;
        foreign.problem(403);
        assert_eq!(api.get(&target).await.status, 200, "{target}: no writes");
    }
}

/// The parts of `text` between `start` and the next quote.
fn quoted<'a>(text: &'a str, start: &'a str) -> impl Iterator<Item = &'a str> {
    let parts = text.split(start).skip(1);
    parts.map(|rest| rest.split('"').next().unwrap_or_default())
}

#[test]
fn served_files_match_referenced_files() {
    let mut wanted: Vec<&str> = ["href=\"page/", "src=\"page/"]
        .iter()
        .flat_map(|start| quoted(INDEX.text, start))
        .collect();
    for asset in ASSETS {
        wanted.extend(quoted(asset.text, "from \"./"));
    }
    wanted.sort_unstable();
    wanted.dedup();
    let served: Vec<_> = ASSETS.iter().map(|asset| asset.file).collect();
    assert_eq!(wanted, served);
}

/// The policy would refuse these; the browser would say so in its console only.
#[test]
fn files_comply_with_the_content_security_policy() {
    for asset in ASSETS.iter().chain([INDEX]) {
        for banned in [
            "innerHTML",
            "outerHTML",
            "insertAdjacentHTML",
            "document.write",
            "eval(",
            "new Function",
            " style=\"",
            " onclick=\"",
            "javascript:",
            "@import",
            "url(",
        ] {
            assert!(!asset.text.contains(banned), "{}: {banned}", asset.file);
        }
        // XML namespaces and the default agent address are not external requests.
        let text = asset.text.replace("http://www.w3.org/", "");
        let text = text.replace("http://127.0.0.1:7481", "");
        assert!(!text.contains("://"), "{}", asset.file);
    }
}

/// Applies the source style rules to the page's files.
#[test]
fn files_have_a_header_comment_and_short_lines() {
    for asset in ASSETS.iter().chain([INDEX]) {
        let long = asset.text.lines().find(|line| line.chars().count() > 100);
        assert_eq!(long, None, "{}", asset.file);
        let said = match asset.file.rsplit('.').next() {
            Some("js") => asset.text.starts_with("// "),
            Some("css") => asset.text.starts_with("/* "),
            _ => true,
        };
        assert!(said, "{}", asset.file);
    }
}
