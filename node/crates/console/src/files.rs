//! The page: three files, built from `page/src` by `build-page`.
//!
//! The file names never change, so browsers revalidate each file with its ETag and get a 304 if it is unchanged. After
//! an upgrade the edge immediately serves a consistent set, and edges of all releases know the same names.

use crate::reply;
use aws_lc_rs::digest::{SHA256, digest};
use banyan_http::Response;
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use http::{HeaderMap, HeaderValue, StatusCode, header};

struct File {
    name: &'static str,
    content_type: &'static str,
    octets: &'static [u8],
}

const FILES: &[File] = &[
    File {
        name: "",
        content_type: "text/html; charset=utf-8",
        octets: include_bytes!("../page/dist/index.html"),
    },
    File {
        name: "console.js",
        content_type: "text/javascript; charset=utf-8",
        octets: include_bytes!("../page/dist/console.js"),
    },
    File {
        name: "console.css",
        content_type: "text/css; charset=utf-8",
        octets: include_bytes!("../page/dist/console.css"),
    },
];

/// Allows only the page's own scripts, and connections to its own origin.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// Returns the file with this name, if it exists.
pub(crate) fn file(name: &str, headers: &HeaderMap) -> Option<Response> {
    let File { content_type, octets, .. } = FILES.iter().find(|file| file.name == name)?;
    let tag = format!("\"{}\"", BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, octets)));
    let is_known = headers.get(header::IF_NONE_MATCH).is_some_and(|known| known == tag.as_str());
    let mut response = if is_known {
        reply::with(StatusCode::NOT_MODIFIED, content_type, "")
    } else {
        reply::with(StatusCode::OK, content_type, *octets)
    };
    reply::guard(&mut response, POLICY);
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    if let Ok(tag) = HeaderValue::from_str(&tag) {
        headers.insert(header::ETAG, tag);
    }
    Some(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        fs,
        path::{Path, PathBuf},
    };

    /// Returns the page's source files with their digests, sorted by name, in the format of `build-page`.
    fn sources() -> String {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("page");
        let mut files = Vec::new();
        let mut left = ["index.html", "package-lock.json", "src", "tsconfig.json", "vite.config.ts"]
            .map(|name| page.join(name))
            .to_vec();
        while let Some(path) = left.pop() {
            if path.is_dir() {
                left.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()))
            } else {
                files.push(path)
            }
        }
        let name = |file: &Path| file.strip_prefix(&page).unwrap().to_str().unwrap().to_owned();
        files.sort_by_key(|file| name(file));
        let line = |file: &PathBuf| {
            let digest = digest(&SHA256, &fs::read(file).unwrap());
            let digits: String = digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{digits}  {}\n", name(file))
        };
        files.iter().map(line).collect()
    }

    #[test]
    fn the_page_is_built_from_the_current_sources() {
        let built_from = include_str!("../page/dist/sources");
        assert!(built_from == sources(), "run node/crates/console/build-page and commit page/dist");
    }

    #[test]
    fn a_matching_etag_returns_not_modified() {
        let first = file("", &HeaderMap::new()).expect("the page");
        let tag = first.headers()[header::ETAG].clone();
        let known = file("", &HeaderMap::from_iter([(header::IF_NONE_MATCH, tag)])).expect("the same");
        assert_eq!((first.status(), known.status()), (StatusCode::OK, StatusCode::NOT_MODIFIED));
        assert!(file("../Cargo.toml", &HeaderMap::new()).is_none());
    }
}
