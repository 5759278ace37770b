//! RETRIEVE and discovery (docs/standard/onem2m/requests.md 6).

use super::{
    Call,
    address::Address,
    answer::{Code, OneM2mResponse},
    parameters::Content,
    request_resource,
};
use banyan_codec::onem2m::{Definition, Specializations};
use banyan_model::{
    Method, Path, Refusal, Representation, StatusCode,
    onem2m::{
        address, extra, generic,
        id::resource_id,
        types::{TYPES, Type},
    },
    onem2m_request::Purpose,
    query::Match,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::{Value as Json, json};

/// Number of resources that one request reads concurrently.
pub(super) const CONCURRENT_READS_MAX: usize = 32;

/// The attributes that every resource has.
const UNIVERSAL: [&str; 6] = ["rn", "ri", "pi", "ty", "ct", "lt"];

/// The results of a search.
pub(super) struct Matches {
    pub(super) all: Vec<Match>,
    /// The offset of the next page, if there are more results.
    pub(super) next_offset: Option<usize>,
}

impl Matches {
    /// Orders parents before their children, because a shard finds the children of CSEBase after their descendants.
    pub(super) fn with_roots_first(mut self) -> Matches {
        self.all.sort_by_key(|found| found.path.segments().len() > 2);
        self
    }
}

impl Call {
    /// Rejects a name in `atrl` or in the filter that no type has.
    pub(super) async fn check_attribute_names(&self) -> Result<(), OneM2mResponse> {
        for name in &self.parameters.named_conditions {
            if !self.cse.has_definition(|of| of.has_scalar(name)).await? {
                return Err(OneM2mResponse::bad_request(format!(
                    "{name}: is not a known parameter or a filterable attribute"
                )));
            }
        }
        self.check_short_names("atrl", &self.parameters.attributes).await
    }

    /// Rejects a name in `atrl` that the type of a retrieved resource does not have. A type without a definition may have any
    /// attribute.
    pub(super) async fn check_selection_of(&self, view: &Representation) -> Result<(), OneM2mResponse> {
        let (_, element, shown) = self.shown(view)?;
        let cnd = view.text(generic::SPECIALIZATION);
        let added = if cnd.is_some() { self.cse.added_specializations().await? } else { Default::default() };
        let mut all = Definition::built_in()
            .iter()
            .chain(added.with_element(&element))
            .chain(Specializations::built_in().with_element(&element));
        let Some(of) = all.find(|of| of.element() == element && of.specialization() == cnd) else {
            return Ok(());
        };
        let layout = element.strip_prefix("m2m:").and_then(Type::named);
        self.check_selection(&element, |name| {
            of.has_attribute(name)
                || shown.contains_key(name)
                || layout.is_some_and(|of| of.attribute(name).is_some())
        })
    }

    /// Rejects a name in `atrl` that is neither universal nor an attribute of the element.
    pub(super) fn check_selection(
        &self,
        element: &str,
        has_attribute: impl Fn(&str) -> bool,
    ) -> Result<(), OneM2mResponse> {
        let mut names = self.parameters.attributes.iter().filter(|_| !self.parameters.is_old);
        match names.find(|name| !UNIVERSAL.contains(&name.as_str()) && !has_attribute(name)) {
            Some(name) => {
                Err(OneM2mResponse::bad_request(format!("atrl: {name} is not an attribute of an {element}")))
            }
            None => Ok(()),
        }
    }

    /// Rejects a name in a list of attributes that no type has. A flexContainer without a definition may have any name.
    pub(super) async fn check_short_names(&self, list: &str, names: &[String]) -> Result<(), OneM2mResponse> {
        for name in names.iter().filter(|_| !self.parameters.is_old && !self.cse.accepts_unknown_cnd) {
            let is_known = TYPES.iter().any(|of| of.attribute(name).is_some())
                || request_resource::ATTRIBUTES.contains(&name.as_str())
                || self.cse.attributes(false).contains_key(name);
            if !is_known && !self.cse.has_definition(|of| of.has_attribute(name)).await? {
                return Err(OneM2mResponse::bad_request(format!(
                    "{list}: {name} is not an attribute; use short names such as lbl"
                )));
            }
        }
        Ok(())
    }

    pub(super) async fn retrieve(&self, address: &Address) -> Result<OneM2mResponse, OneM2mResponse> {
        match self.parameters.content {
            content if content.nests_descendants() => {
                self.reject_non_blocking()?;
                Box::pin(self.with_descendants(address)).await
            }
            Content::Original => Box::pin(self.original(address)).await,
            Content::Addresses | Content::References => {
                self.execute(address, self.request(Method::Retrieve, Purpose::Search)).await
            }
            _ => {
                let mut request = self.request(Method::Retrieve, Purpose::Operation);
                // A condition could reveal the value of an attribute that is not permitted.
                let parameters = &self.parameters;
                if parameters.is_plain_retrieve()
                    && parameters.attributes.is_empty()
                    && parameters.filter.parameters().is_empty()
                {
                    banyan_model::internal::access_context::accept_partial(&mut request);
                }
                self.execute(address, request).await
            }
        }
    }

    /// Returns the response to a search.
    pub(super) async fn discovered(
        &self,
        discovery: &Representation,
    ) -> Result<OneM2mResponse, OneM2mResponse> {
        let Matches { all, next_offset } = self.matches(discovery).await?.with_roots_first();
        let content = if self.parameters.content == Content::References {
            json!({ "m2m:rrl": { "rrf": self.references(&all) } })
        } else {
            json!({ "m2m:uril": all.iter().map(|found| self.address_of(found)).collect::<Vec<_>>() })
        };
        Ok(OneM2mResponse::ok(content).continued_at(next_offset))
    }

    /// Parses the results of a search, and follows `arp` from each match.
    pub(super) async fn matches(&self, discovery: &Representation) -> Result<Matches, OneM2mResponse> {
        let all = extra::texts(discovery, "discoveryURI").iter().map(|text| Match::parse(text));
        let all: Vec<Match> = all.collect::<Option<_>>().ok_or_else(|| {
            Refusal::new(StatusCode::InternalServerError, "cannot parse a node's response to the search")
        })?;
        let next_offset =
            extra::is_set(discovery, "truncated").then(|| self.parameters.filter.skipped + all.len() + 1);
        if self.parameters.suffix.is_empty() {
            return Ok(Matches { all, next_offset });
        }
        let followed = stream::iter(all).map(|found| self.followed(found)).buffered(CONCURRENT_READS_MAX);
        let followed: Vec<Option<Match>> = followed.try_collect().await?;
        Ok(Matches { all: followed.into_iter().flatten().collect(), next_offset })
    }

    pub(super) fn references(&self, matches: &[Match]) -> Vec<Json> {
        let reference = |found: &Match| {
            let name =
                address::names(&found.path, found.root_name.as_deref()).and_then(|mut names| names.pop());
            json!({ "nm": name, "typ": found.number, "val": self.address_of(found) })
        };
        matches.iter().map(reference).collect()
    }

    /// Returns the path of the resource that a view shows.
    pub(super) fn path_of(&self, view: &Representation) -> Option<Path> {
        self.cse.scl.local_path(view.text(extra::ADDRESS)?)
    }

    fn address_of(&self, found: &Match) -> String {
        if self.parameters.wants_ids {
            resource_id(&found.path)
        } else {
            self.dialect().structured_address(&found.path, found.root_name.as_deref())
        }
    }

    /// Returns the resource that `arp` addresses relative to a match, if it exists and the originator may read it.
    async fn followed(&self, found: Match) -> Result<Option<Match>, OneM2mResponse> {
        if self.parameters.suffix.iter().any(|name| name == "fopt") {
            return Err(OneM2mResponse::refusal(Code::NOT_IMPLEMENTED, "arp: must not contain fopt"));
        }
        let address = Address { start: found.path, names: self.parameters.suffix.clone(), request: None };
        let view = match self.readable(&address).await {
            // A container with `disr` must not fail the search of all others.
            Err(error) if error.code == Code::NOT_ALLOWED => None,
            view => view?,
        };
        Ok(view.and_then(|view| {
            Some(Match {
                number: generic::type_number(&view)?,
                path: self.path_of(&view)?,
                root_name: found.root_name,
            })
        }))
    }

    /// Returns the view of a resource; `None` if it is gone or the originator may not read it.
    pub(super) async fn readable(&self, address: &Address) -> Result<Option<Representation>, OneM2mResponse> {
        match self.view(self.read(address).await) {
            Ok(view) => Ok(Some(view)),
            Err(refusal) if [Code::NOT_FOUND, Code::NO_PRIVILEGE].contains(&refusal.code) => Ok(None),
            Err(failure) => Err(failure),
        }
    }
}
