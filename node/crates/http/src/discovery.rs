//! The pages of a discovery: the parameters `limit` and `cursor`, and the link to the next page.

use crate::{
    Response,
    request::criteria::{invalid, once, pairs, refuse},
    response::{self, ResponseContext, absolute, set},
};
use banyan_model::{
    Body, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode, Value,
    primitive::{ListPlace, Listing},
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use http::{Uri, header};

/// The attribute of a discovery that lists the matches.
const MATCHES: &str = "discoveryURI";

/// Makes a discovery return one page, if its query has a `limit`.
pub(crate) fn select_page(request: &mut RequestPrimitive, query: &str) -> Result<(), Refusal> {
    let Ok(criteria) = &mut request.filter else { return Ok(()) };
    let (mut limit, mut after) = (None, None);
    for pair in pairs(query) {
        let (name, value) = pair?;
        if name == "limit" {
            let size = value.parse::<i64>().ok().filter(|size| *size > 0);
            once(
                &mut limit,
                &name,
                size.ok_or_else(|| invalid(&name, "number", &value, "a positive page size"))?,
            )?;
        } else if name == "cursor" {
            let text =
                BASE64_URL_SAFE_NO_PAD.decode(&value).ok().and_then(|text| String::from_utf8(text).ok());
            let text = text.ok_or_else(|| invalid(&name, "cursor", &value, "the one in the Link header"))?;
            once(&mut after, &name, text)?;
        }
    }
    match limit {
        None if after.is_some() => Err(refuse("cursor", "requires limit")),
        None => Ok(()),
        Some(_) if criteria.max_size.is_some() => Err(refuse("limit", "cannot be combined with maxSize")),
        Some(_) if request.correlation.is_some() => {
            Err(refuse("limit", "is not supported in an asynchronous request"))
        }
        Some(_) => {
            criteria.max_size = limit;
            request.listing = Listing::From(ListPlace { list: MATCHES.to_owned(), after });
            Ok(())
        }
    }
}

/// Returns the response to a request for a page.
pub(crate) fn page_response(mut page: ResponsePrimitive, uri: &Uri, context: &ResponseContext) -> Response {
    let cursor = page.next.take().and_then(|next| next.after);
    let is_truncated = matches!(&page.body, Body::Representation(found) if found.get("truncated") == Some(&Value::Bool(true)));
    if is_truncated && cursor.is_none() {
        page =
            Refusal::new(StatusCode::ServiceUnavailable, "limit: all nodes must run release 0.4.0 or later")
                .into();
    }
    let mut response = response::write(page, None, context);
    if let Some(cursor) = cursor.filter(|_| response.status().is_success()) {
        let kept = uri.query().unwrap_or_default().split('&').filter(|pair| !pair.starts_with("cursor="));
        let query = kept.collect::<Vec<_>>().join("&");
        let address = format!("{}?{query}&cursor={}", uri.path(), BASE64_URL_SAFE_NO_PAD.encode(cursor));
        set(response.headers_mut(), header::LINK, format!("<{}>; rel=\"next\"", absolute(&address, context)));
    }
    response
}
