//! Responses outside the resource tree, which starts at the path of sclBase: a welcome page for browsers, and the
//! OpenAPI description for client generators.

use banyan_http::Response;
use banyan_model::Scl;
use bytes::Bytes;
use http::{HeaderValue, Method, Request, header};

/// Generated from the tables (node/crates/codec/tests/it/openapi.rs).
const DESCRIPTION: &str = include_str!("openapi.json");
/// Address of sclBase in the description.
const SAMPLE_BASE: &str = "http://localhost:8080/m2m";

/// Returns the response to a request that is not for the tree.
pub(crate) fn answer<B>(request: &Request<B>, scl: &Scl) -> Option<Response> {
    if is_browser_at_root(request) {
        return Some(page(scl));
    }
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    (is_read && request.uri().path() == "/openapi.json").then(|| description(scl))
}

/// Returns the description with this sclBase's path, relative to the server that it was fetched from.
fn description(scl: &Scl) -> Response {
    let text = DESCRIPTION.replace(SAMPLE_BASE, &path(scl));
    let mut response = Response::new(Bytes::from(text).into());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

fn path(scl: &Scl) -> String {
    http::Uri::try_from(&scl.base).map(|uri| uri.path().to_owned()).unwrap_or_default()
}

fn is_browser_at_root<B>(request: &Request<B>) -> bool {
    let accepts = || request.headers().get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    request.uri().path() == "/"
        && matches!(*request.method(), Method::GET | Method::HEAD)
        && accepts().is_some_and(|accept| accept.contains("text/html"))
}

fn page(scl: &Scl) -> Response {
    // A URI path contains no other characters that need escaping in HTML.
    let base = path(scl).replace('\'', "%27");
    let text = format!(
        "<!doctype html>
<html lang='en'>
<meta charset='utf-8'>
<title>Banyan</title>
<h1>Banyan</h1>
<p>This is a server for machine-to-machine data: an ETSI M2M Service Capability Layer (TS 102 921).</p>
<p>The resource tree starts at <a href='{base}'>{base}</a>. Each request names its application in the <code>From</code> header,
and must authenticate unless the server runs in open mode: <code>curl -H 'From: meter' ...</code></p>
<p>The API guide is <code>docs/api.md</code> in Banyan's source tree. <a href='/openapi.json'>openapi.json</a> is the OpenAPI description. The operator console is at the edge's <code>admin</code> address.</p>
</html>
"
    );
    let mut response = Response::new(Bytes::from(text).into());
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("default-src 'none'"));
    headers.insert(header::VARY, HeaderValue::from_static("accept"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_browser_at_the_root_gets_the_page() {
        let browser = "text/html,application/xhtml+xml,*/*;q=0.8";
        for (method, path, accept, is_page) in [
            (Method::GET, "/", browser, true),
            (Method::HEAD, "/", browser, true),
            (Method::GET, "/m2m", browser, false),
            (Method::POST, "/", browser, false),
            (Method::GET, "/", "*/*", false),
        ] {
            let request = Request::builder().method(method).uri(path).header(header::ACCEPT, accept).body(());
            assert_eq!(is_browser_at_root(&request.unwrap()), is_page, "{path} for {accept}");
        }
    }
}
