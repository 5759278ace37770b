//! Retrieves a resource with its descendants (docs/standard/onem2m/requests.md 5): searches, then a read of each match.
//!
//! A resource appears only below its parent, so a filter that omits a resource also omits its descendants. A page consists of
//! whole direct children, and `ofst` counts only those.

use super::{
    Call,
    address::Address,
    answer::{Code, OneM2mResponse},
    parameters::{Content, Operation},
    read::{CONCURRENT_READS_MAX, Matches},
};
use banyan_model::{
    Body, Method, Path, Refusal, Representation, ResourceType, Value,
    onem2m::{address::parent, extra, monitor, types::number},
    onem2m_request::Purpose,
    query::Match,
};
use banyan_net::Share;
use futures_util::{StreamExt, stream};
use serde_json::{Map, Value as Json, json};
use std::collections::{HashMap, HashSet};

/// Maximum number of descendants in one response.
const DESCENDANTS_MAX: usize = 1_000;
/// Total content size in bytes above which no more descendants are added to a response.
const CONTENT_BYTES_MAX: usize = 8 << 20;
/// Estimated memory of a descendant without its content, in bytes.
const DESCENDANT_BYTES: usize = 2 << 10;
/// Number of a container's newest instances that a legacy client receives. Such a client requests no further page, and
/// assumes that the last instance is the newest.
const OLD_INSTANCES: usize = 900;

/// Number of direct children below which one request searches concurrently.
const CONCURRENT_SEARCHES_MAX: usize = 8;

/// The resources of one response.
struct Page {
    /// Each resource, after the position of the direct child that it is or is below.
    resources: Vec<(usize, Path)>,
    next_offset: Option<usize>,
}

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
        let most = DESCENDANTS_MAX.div_ceil(targets);
        if self.parameters.content == Content::ResourceAndReferences {
            let Matches { all, next_offset } = self.descendants(&path, most, &[]).await?.with_roots_first();
            attributes.insert("ch".to_owned(), self.references(&all).into());
            return Ok(OneM2mResponse::ok(json!({ name: attributes })).about(path).continued_at(next_offset));
        }
        let is_conditional = self.parameters.filter.parameters().iter().any(|(name, _)| name == "fu");
        let is_flat = self.parameters.is_old && is_conditional;
        let Page { resources, mut next_offset } = if is_flat {
            let Matches { all, next_offset } = self.descendants(&path, most, &[]).await?;
            Page { resources: all.into_iter().map(|found| found.path).enumerate().collect(), next_offset }
        } else {
            Box::pin(self.whole_children(&path, most)).await?
        };
        let reads =
            stream::iter(resources).map(|(at, path)| async move { (at, self.readable(&path.into()).await) });
        let mut reads = reads.buffered(CONCURRENT_READS_MAX);
        let mut views: Vec<(usize, Representation)> = Vec::new();
        let mut bytes = 0;
        let guard = &self.cse.forwarder.guard;
        let memory = guard.memory(self.originator.tenant);
        let mut share = Share::default();
        while let Some((at, view)) = reads.next().await {
            if bytes > CONTENT_BYTES_MAX / targets {
                // The first child stays even if it is incomplete, so that every page advances.
                let end = at.max(1);
                views.retain(|(child, _)| *child < end);
                next_offset = Some(self.parameters.filter.skipped + end + 1);
                break;
            }
            memory
                .grow(&mut share, bytes + views.len() * DESCENDANT_BYTES)
                .map_err(|_| guard.reject_for_memory())?;
            let Some(view) = view? else { continue };
            if let Some(Value::Content(content)) = view.get("content") {
                bytes += content.bytes.len();
            }
            views.push((at, view));
        }
        let mut descendants = Vec::new();
        for (_, view) in views {
            if !self.may_return(&view).await? {
                continue;
            }
            let shown = self.dialect().verbatim_representation(&view);
            descendants.extend(shown.map(|(path, name, attributes)| Descendant { path, name, attributes }));
        }
        let content = if is_flat {
            newest_first(descendants)
        } else {
            let own = if self.parameters.content == Content::Descendants { Map::new() } else { attributes };
            json!({ name: nested(&path, own, descendants) })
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

    /// Returns as many direct children with their descendants as `lim` and `most` allow. The first child is included even if it
    /// exceeds `lim`, and is incomplete if it exceeds `most`.
    async fn whole_children(&self, path: &Path, most: usize) -> Result<Page, OneM2mResponse> {
        let filter = &self.parameters.filter;
        let levels = filter.levels_max.map_or(1, |levels| levels.min(1));
        let Matches { all, mut next_offset } = self.descendants(path, most, &[("lvl", levels)]).await?;
        let wanted = filter.results_max.unwrap_or(usize::MAX).min(most);
        let trees = stream::iter(all).map(|child| self.child_tree(child, most));
        let mut trees = trees.buffered(CONCURRENT_SEARCHES_MAX).enumerate();
        let mut resources = Vec::new();
        while let Some((at, tree)) = trees.next().await {
            let (paths, is_whole) = tree?;
            if at > 0 && (!is_whole || resources.len() + paths.len() > wanted) {
                next_offset = Some(filter.skipped + at + 1);
                break;
            }
            resources.extend(paths.into_iter().map(|path| (at, path)));
            if !is_whole {
                next_offset = Some(filter.skipped + 2);
                break;
            }
        }
        Ok(Page { resources, next_offset })
    }

    /// Returns a direct child with at most `most` of its descendants, parents first, and true if those are all.
    async fn child_tree(&self, child: Match, most: usize) -> Result<(Vec<Path>, bool), OneM2mResponse> {
        let levels = self.parameters.filter.levels_max.map(|levels| levels.saturating_sub(1));
        let is_instance = child.path.parent().is_some_and(|above| above.name() == Some("contentInstances"));
        if levels == Some(0) || is_instance || child.number == number::SUBSCRIPTION {
            return Ok((vec![child.path], true));
        }
        let options: Vec<_> =
            [("ofst", 1), ("lim", most)].into_iter().chain(levels.map(|levels| ("lvl", levels))).collect();
        let Matches { mut all, next_offset } = match self.descendants(&child.path, most, &options).await {
            // The child has just been deleted or hidden.
            Err(error) if [Code::NOT_FOUND, Code::NO_PRIVILEGE].contains(&error.code) => {
                return Ok((Vec::new(), true));
            }
            matches => matches?,
        };
        all.sort_by_key(|found| found.path.segments().len());
        let mut included = HashSet::from([child.path.clone()]);
        let mut paths = vec![child.path];
        for Match { path, .. } in all {
            if included.contains(&parent(&path)) && included.insert(path.clone()) {
                paths.push(path);
            }
        }
        Ok((paths, next_offset.is_none()))
    }

    /// Searches below a resource. The `options` replace those of the client's filter.
    async fn descendants(
        &self,
        path: &Path,
        most: usize,
        options: &[(&str, usize)],
    ) -> Result<Matches, OneM2mResponse> {
        let filter = &self.parameters.filter;
        let mut search = self.request(Method::Retrieve, Purpose::Search);
        if let Some(onem2m) = &mut search.onem2m {
            let is_paged = filter.results_max.is_some() || filter.skipped > 0 || filter.newest.is_some();
            if self.parameters.is_old && !is_paged {
                onem2m.filter.push(("la".to_owned(), OLD_INSTANCES.to_string()));
            }
            let most = filter.results_max.unwrap_or(usize::MAX).min(most);
            for (name, value) in [("lim", most)].iter().chain(options) {
                onem2m.filter.retain(|(own, _)| own != name);
                onem2m.filter.push(((*name).to_owned(), value.to_string()));
            }
        }
        self.matches(&self.view(self.cse.send(&path.clone().into(), search).await)?).await
    }
}

/// Nests each descendant in its parent, which is `own` or another descendant. Omits a descendant whose parent is missing.
fn nested(target: &Path, mut own: Map<String, Json>, mut descendants: Vec<Descendant>) -> Map<String, Json> {
    // Process the deepest first, so that each descendant is complete when it is moved. Siblings keep their order.
    descendants.sort_by_key(|descendant| std::cmp::Reverse(descendant.path.segments().len()));
    let paths: Vec<Path> = descendants.iter().map(|descendant| descendant.path.clone()).collect();
    let mut open: HashMap<Path, Descendant> =
        descendants.into_iter().map(|descendant| (descendant.path.clone(), descendant)).collect();
    for path in paths {
        let Some(Descendant { name, attributes, .. }) = open.remove(&path) else { continue };
        let parent = parent(&path);
        if parent == *target {
            append(&mut own, name, attributes);
        } else if let Some(holder) = open.get_mut(&parent) {
            append(&mut holder.attributes, name, attributes);
        }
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
