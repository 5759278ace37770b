//! Finds the selected containers with a paged discovery, which also reports those without readings.

use crate::{
    DataError,
    address::Address,
    edge::{Edge, JSON, NOTHING},
    selector::Selector,
};
use banyan_model::{Path, Scl, Timestamp, internal::matches_label, query::fleet};
use http::{Method, Uri, header};
use serde_json::Value;

const PAGE_SIZE: &str = "1000";

pub(super) struct Container {
    /// The name as the user would type it.
    pub(super) label: String,
    pub(super) path: String,
}

pub(super) struct Search<'a> {
    edge: &'a Edge,
    pattern: &'a str,
    next: Option<NextPage>,
}

enum NextPage {
    Only(Container),
    /// The path and query of a discovery.
    Discovery(String),
}

impl<'a> Search<'a> {
    pub(super) async fn start(edge: &'a Edge, selector: &'a Selector) -> Result<Search<'a>, DataError> {
        let below = |prefix: &str| {
            let mut query = form_urlencoded::Serializer::new(String::new());
            query.extend_pairs([("searchPrefix", prefix.trim_end_matches('/')), ("limit", PAGE_SIZE)]);
            NextPage::Discovery(format!("{}/discovery?{}", edge.base, query.finish()))
        };
        let (pattern, first) = match selector {
            Selector::Pattern(pattern) => {
                (pattern.as_str(), below(&format!("{}{}", edge.base, fleet::root_of(pattern))))
            }
            Selector::Resource(address) if address.is_container() => (
                "#",
                NextPage::Only(Container { label: address.to_string(), path: address.path(&edge.base) }),
            ),
            Selector::Resource(address) => {
                let path = address.path(&edge.base);
                // A discovery below a misspelled name would succeed and find nothing.
                edge.ask(Method::GET, &path, NOTHING).await?;
                ("#", below(&path))
            }
        };
        Ok(Search { edge, pattern, next: Some(first) })
    }

    /// Returns the next containers, possibly none, or `None` after the last page.
    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<Container>>, DataError> {
        let edge = self.edge;
        let response = match self.next.take() {
            None => return Ok(None),
            Some(NextPage::Only(container)) => return Ok(Some(vec![container])),
            Some(NextPage::Discovery(target)) => edge.open(Method::GET, &target, JSON, NOTHING).await?,
        };
        if let Some(link) = response.headers().get(header::LINK) {
            let next =
                link.to_str().ok().and_then(|link| target_of(link.strip_prefix('<')?.split_once('>')?.0));
            self.next =
                Some(NextPage::Discovery(next.ok_or_else(|| edge.unexpected("the Link header is invalid"))?));
        }
        let body = response.into_body().collect().await.map_err(|source| edge.silent(source))?;
        let document: Value = serde_json::from_slice(&body).map_err(|error| edge.unexpected(error))?;
        let discovery =
            document.get("discovery").ok_or_else(|| edge.unexpected("the response is not a discovery"))?;
        if discovery["truncated"] == true && self.next.is_none() {
            return Err(
                edge.unexpected("the discovery has no next page; the edge must run release 0.4.0 or later")
            );
        }
        let scl = Scl {
            id: String::new(),
            base: edge.base.clone(),
            authorities: Vec::new(),
            founded_at: Timestamp(0),
        };
        let references = discovery["discoveryURI"]["reference"].as_array().into_iter().flatten();
        Ok(Some(references.filter_map(|reference| self.select(&scl, reference.as_str()?)).collect()))
    }

    /// Returns the container at a discovered address if it is selected. The original of an announcement has an absolute URI
    /// and belongs to another SCL.
    fn select(&self, scl: &Scl, address: &str) -> Option<Container> {
        let path = Path::parse(address.strip_prefix(&scl.base)?)?;
        // Containers that start with `$` hold MQTT sessions, unless they are nested.
        let is_reserved = path
            .segments()
            .as_chunks::<2>()
            .0
            .iter()
            .any(|[collection, name]| collection == "containers" && name.starts_with('$'));
        let label = fleet::label(scl, &path);
        (!is_reserved && Address::parse(address).ok()?.is_container() && matches_label(self.pattern, &label))
            .then(|| Container { label, path: address.to_owned() })
    }
}

/// Returns the path and query of a URI, so that the credentials go only to the edge that the user has named.
fn target_of(uri: &str) -> Option<String> {
    Some(uri.parse::<Uri>().ok()?.path_and_query()?.to_string())
}
