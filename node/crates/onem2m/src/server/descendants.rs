//! Retrieves a resource with its descendants (docs/standard/onem2m/requests.md 5): a search, then a read of each match.

use super::{
    Call,
    address::Address,
    answer::OneM2mResponse,
    parameters::{Content, Operation},
    read::{CONCURRENT_READS_MAX, Matches},
};
use banyan_model::{
    Body, Method, Path, Refusal, Representation, ResourceType, Value,
    onem2m::{address::parent, extra, monitor},
    onem2m_request::Purpose,
};
use banyan_net::Share;
use futures_util::{StreamExt, stream};
use serde_json::{Map, Value as Json, json};
use std::collections::HashMap;

/// Maximum number of descendants in one response.
const DESCENDANTS_MAX: usize = 1_000;
/// Total content size in bytes above which no more descendants are added to a response.
const CONTENT_BYTES_MAX: usize = 8 << 20;
/// Estimated memory of a descendant without its content, in bytes.
const DESCENDANT_BYTES: usize = 2 << 10;
/// Number of a container's newest instances that a legacy client receives. Such a client requests no further page, and
/// assumes that the last instance is the newest.
const OLD_INSTANCES: usize = 900;

/// A resource in a response.
struct Descendant {
    path: Path,
    name: String,
    attributes: Map<String, Json>,
}

impl Call {
    pub(super) async fn with_descendants(&self, address: &Address) -> Result<OneM2mResponse, OneM2mResponse> {
        if address.is_cse_base() {
            let mut view = Representation::new(ResourceType::SclBase);
            view.set(extra::ADDRESS, Value::Text(self.cse.scl.base.clone()));
            return self.add_descendants(view, 1).await;
        }
        let mut request = self.request(Method::Retrieve, Purpose::Operation);
        request.group_request.clone_from(&self.parameters.head.group_request);
        let response = self.cse.send(address, request).await;
        match &response.body {
            Body::Message(responses) => Box::pin(self.aggregated(responses)).await,
            _ => self.add_descendants(self.view(response)?, 1).await,
        }
    }

    /// Returns a resource with its descendants. The limits of the response are divided among this many `targets`.
    pub(super) async fn add_descendants(
        &self,
        view: Representation,
        targets: usize,
    ) -> Result<OneM2mResponse, OneM2mResponse> {
        if monitor::reports_read(&view) {
            Box::pin(self.report_read(&view)).await?;
        }
        if !self.may_return(&view).await? {
            return Err(Refusal::not_found().into());
        }
        let (path, name, mut attributes) = self.shown(&view)?;
        let matches = self.descendants(&path, DESCENDANTS_MAX.div_ceil(targets)).await?;
        if self.parameters.content == Content::ResourceAndReferences {
            let Matches { all, next_offset } = matches.with_roots_first();
            attributes.insert("ch".to_owned(), self.references(&all).into());
            return Ok(OneM2mResponse::ok(json!({ name: attributes })).about(path).continued_at(next_offset));
        }
        let Matches { all, mut next_offset } = matches;
        let reads = stream::iter(all).map(|found| async move { self.readable(&found.path.into()).await });
        let mut reads = reads.buffered(CONCURRENT_READS_MAX).enumerate();
        let (mut descendants, mut bytes) = (Vec::new(), 0);
        let guard = &self.cse.forwarder.guard;
        let memory = guard.memory(self.originator.tenant);
        let mut share = Share::default();
        while let Some((at, view)) = reads.next().await {
            if bytes > CONTENT_BYTES_MAX / targets {
                next_offset = Some(self.parameters.filter.skipped + at + 1);
                break;
            }
            memory
                .grow(&mut share, bytes + descendants.len() * DESCENDANT_BYTES)
                .map_err(|_| guard.reject_for_memory())?;
            let Some(view) = view? else { continue };
            if !self.may_return(&view).await? {
                continue;
            }
            if let Some(Value::Content(content)) = view.get("content") {
                bytes += content.bytes.len();
            }
            let shown = self.dialect().verbatim_representation(&view);
            descendants.extend(shown.map(|(path, name, attributes)| Descendant { path, name, attributes }));
        }
        let is_conditional = self.parameters.filter.parameters().iter().any(|(name, _)| name == "fu");
        let content = if self.parameters.is_old && is_conditional {
            newest_first(descendants)
        } else {
            let own = if self.parameters.content == Content::Descendants { Map::new() } else { attributes };
            json!({ name: nested(own, descendants) })
        };
        Ok(OneM2mResponse::ok(content).about(path).continued_at(next_offset))
    }

    /// Counts the read of an instance with `dcnt`, and returns false if none was left.
    async fn may_return(&self, view: &Representation) -> Result<bool, OneM2mResponse> {
        if view.get(extra::READS_LEFT).is_none() || self.parameters.head.operation != Operation::Retrieve {
            return Ok(true);
        }
        Box::pin(self.count_read(view)).await
    }

    async fn descendants(&self, path: &Path, most: usize) -> Result<Matches, OneM2mResponse> {
        let filter = &self.parameters.filter;
        let mut search = self.request(Method::Retrieve, Purpose::Search);
        if let Some(onem2m) = &mut search.onem2m {
            let is_paged = filter.results_max.is_some() || filter.skipped > 0 || filter.newest.is_some();
            if self.parameters.is_old && !is_paged {
                onem2m.filter.push(("la".to_owned(), OLD_INSTANCES.to_string()));
            }
            let most = filter.results_max.unwrap_or(usize::MAX).min(most);
            onem2m.filter.push(("lim".to_owned(), most.to_string()));
        }
        self.matches(&self.view(self.cse.send(&path.clone().into(), search).await)?).await
    }
}

/// Nests each descendant in its nearest ancestor among `descendants`, or in `own` if it has none.
fn nested(mut own: Map<String, Json>, mut descendants: Vec<Descendant>) -> Map<String, Json> {
    // Process the deepest first, so that each descendant is complete when it is moved. Siblings keep their order.
    descendants.sort_by_key(|descendant| std::cmp::Reverse(descendant.path.segments().len()));
    let paths: Vec<Path> = descendants.iter().map(|descendant| descendant.path.clone()).collect();
    let mut open: HashMap<Path, Descendant> =
        descendants.into_iter().map(|descendant| (descendant.path.clone(), descendant)).collect();
    for path in paths {
        let Some(Descendant { name, attributes, .. }) = open.remove(&path) else { continue };
        let mut ancestors = std::iter::successors(Some(parent(&path)), |above| {
            (!above.segments().is_empty()).then(|| parent(above))
        });
        let holder = ancestors.find(|above| open.contains_key(above)).and_then(|above| open.get_mut(&above));
        append(holder.map_or(&mut own, |holder| &mut holder.attributes), name, attributes);
    }
    own
}

/// Returns the descendants as one flat list per type, newest first, as legacy clients expect.
fn newest_first(descendants: Vec<Descendant>) -> Json {
    let mut lists = Map::new();
    for Descendant { name, attributes, .. } in descendants.into_iter().rev() {
        append(&mut lists, name, attributes);
    }
    json!({ "m2m:rsp": lists })
}

fn append(holder: &mut Map<String, Json>, name: String, attributes: Map<String, Json>) {
    if let Json::Array(list) = holder.entry(name).or_insert_with(|| Json::Array(Vec::new())) {
        list.push(attributes.into());
    }
}
