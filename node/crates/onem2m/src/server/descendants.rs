//! Retrieves a resource with its descendants (docs/standard/onem2m/requests.md 5): a search, then a read of each match.

use super::{
    Call,
    address::Address,
    answer::{Code, OneM2mResponse},
    parameters::Content,
    read::{CONCURRENT_READS_MAX, Matches},
};
use banyan_model::{
    Method, Path, Value,
    onem2m::{
        address::{is_fan_out_point, parent},
        monitor,
    },
    onem2m_request::Purpose,
};
use futures_util::{StreamExt, stream};
use serde_json::{Map, Value as Json, json};
use std::collections::HashMap;

/// Maximum number of descendants in one response.
const DESCENDANTS_MAX: usize = 1_000;
/// Total content size in bytes above which no more descendants are added to a response.
const CONTENT_BYTES_MAX: usize = 8 << 20;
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
        let Descendant { path, name, mut attributes } = self.own(address).await?;
        let matches = self.descendants(&path).await?;
        if self.parameters.content == Content::ResourceAndReferences {
            let Matches { all, next_offset } = matches.with_roots_first();
            attributes.insert("ch".to_owned(), self.references(&all).into());
            return Ok(OneM2mResponse::ok(json!({ name: attributes })).about(path).continued_at(next_offset));
        }
        let Matches { all, mut next_offset } = matches;
        let reads = stream::iter(all).map(|found| async move { self.readable(&found.path.into()).await });
        let mut reads = reads.buffered(CONCURRENT_READS_MAX).enumerate();
        let (mut descendants, mut bytes) = (Vec::new(), 0);
        while let Some((at, view)) = reads.next().await {
            if bytes > CONTENT_BYTES_MAX {
                next_offset = Some(self.parameters.filter.skipped + at + 1);
                break;
            }
            let Some(view) = view? else { continue };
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

    async fn own(&self, address: &Address) -> Result<Descendant, OneM2mResponse> {
        if address.is_cse_base() {
            let attributes = self.cse.attributes(self.parameters.is_old);
            return Ok(Descendant { path: Path::scl_base(), name: "m2m:cb".to_owned(), attributes });
        }
        if address.names.iter().any(|name| name == "fopt") || is_fan_out_point(&address.start) {
            return Err(OneM2mResponse::refusal(
                Code::NOT_IMPLEMENTED,
                "rcn: only 1, 6 and discovery are supported through fopt",
            ));
        }
        let view = self.view(self.read(address).await)?;
        if monitor::reports_read(&view) {
            Box::pin(self.report_read(&view)).await?;
        }
        let (path, name, attributes) = self.shown(&view)?;
        Ok(Descendant { path, name, attributes })
    }

    async fn descendants(&self, path: &Path) -> Result<Matches, OneM2mResponse> {
        let filter = &self.parameters.filter;
        let mut search = self.request(Method::Retrieve, Purpose::Search);
        if let Some(onem2m) = &mut search.onem2m {
            let is_paged = filter.results_max.is_some() || filter.skipped > 0 || filter.newest.is_some();
            if self.parameters.is_old && !is_paged {
                onem2m.filter.push(("la".to_owned(), OLD_INSTANCES.to_string()));
            }
            let most = filter.results_max.unwrap_or(usize::MAX).min(DESCENDANTS_MAX);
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
