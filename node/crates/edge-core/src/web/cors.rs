//! Requests from scripts on web pages (CORS, the Fetch standard). Browsers send a preflight request to check whether a
//! page of another origin may send them, and hide the responses of a server that does not allow it.

use crate::config::covers_origin;
use banyan_http::Response;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};

/// Methods of the resource tree.
const METHODS: &str = "GET, HEAD, POST, PUT, DELETE";
/// Headers that scripts may read, in addition to the CORS-safelisted ones.
const EXPOSED: &str = "Location, Link, ETag, Retry-After, WWW-Authenticate, Allow, X-Banyan-Members-Failed, X-Banyan-Cluster, Content-Location, X-M2M-RI, X-M2M-RSC, X-M2M-RVI, X-M2M-CTS, X-M2M-CTO";
/// Seconds for which a browser caches a preflight response.
const PREFLIGHT_MAX_AGE: &str = "600";
/// Origins whose pages may send requests: `https://app.example.com`, `http://localhost:*`, or `*` for all.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cors(pub(crate) Vec<String>);

impl Cors {
    /// Returns the response to a preflight request from an allowed origin; `None` for any other request.
    pub(crate) fn permission(&self, method: &Method, headers: &HeaderMap) -> Option<Response> {
        let is_question =
            method == Method::OPTIONS && headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
        let origin = if is_question { self.allowed(headers)? } else { return None };
        let mut response = Response::default();
        *response.status_mut() = StatusCode::NO_CONTENT;
        Cors::expose(origin, &mut response);
        let reply = response.headers_mut();
        reply.insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static(METHODS));
        reply.insert(header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static(PREFLIGHT_MAX_AGE));
        if let Some(names) = headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
            reply.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
        }
        Some(response)
    }

    /// Returns the origin of the page that sends the request, if it is allowed.
    pub(crate) fn allowed(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let origin = headers.get(header::ORIGIN)?;
        let text = origin.to_str().ok()?;
        self.0.iter().any(|entry| covers_origin(entry, text)).then(|| origin.clone())
    }

    /// Lets a page of this origin read the response.
    pub(crate) fn expose(origin: HeaderValue, response: &mut Response) {
        let headers = response.headers_mut();
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(EXPOSED));
        headers.append(header::VARY, HeaderValue::from_static("origin"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preflight_request_succeeds_only_for_allowed_origins() {
        let cors = Cors(vec!["http://localhost:*".to_owned()]);
        let question = |origin: &'static str| {
            HeaderMap::from_iter([
                (header::ORIGIN, HeaderValue::from_static(origin)),
                (header::ACCESS_CONTROL_REQUEST_METHOD, HeaderValue::from_static("PUT")),
                (header::ACCESS_CONTROL_REQUEST_HEADERS, HeaderValue::from_static("from,content-type")),
            ])
        };
        let response = cors.permission(&Method::OPTIONS, &question("http://localhost:5173")).unwrap();
        assert_eq!(response.headers()[header::ACCESS_CONTROL_ALLOW_ORIGIN], "http://localhost:5173");
        assert_eq!(response.headers()[header::ACCESS_CONTROL_ALLOW_HEADERS], "from,content-type");
        assert!(cors.permission(&Method::OPTIONS, &question("http://evil.org")).is_none());
        assert!(cors.permission(&Method::PUT, &question("http://localhost:5173")).is_none());
    }
}
