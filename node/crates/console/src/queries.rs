//! Queries to the cluster members, the same ones that `banyan ctl` sends.
//!
//! Regardless of the number of users, each query is sent at most once per [`CACHE_TTL`].

use crate::{
    cache::Cache,
    overview::{Overview, Selection},
    reply::{json, refusal},
};
use banyan_client::{
    Client,
    cluster::{self, Cluster},
    internal::{USAGE_TIMEOUT, UsageReport},
    stored,
};
use banyan_http::Response;
use banyan_model::{Entity, Path, Scl, Timestamp};
use banyan_proto::v1::{
    DirectoryState, ExplainRequest, Method, StoredQuestion, SubscriptionsQuestion, UsageRequest,
    admin_client::AdminClient,
};
use http::StatusCode;
use serde_json::{Value, json as value};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use tonic::transport::Channel;

/// Maximum age of a cached response.
const CACHE_TTL: Duration = Duration::from_millis(900);
/// The cluster status is cached for this long per Raft group, but at least for [`CACHE_TTL`]. The query's cost grows
/// with the number of groups, because every member reports all its replicas.
const CACHE_TTL_PER_GROUP: Duration = Duration::from_micros(100);
/// Timeout for a member's response, so that an unresponsive member does not delay the others.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for explaining an access decision, which may need a shard leader and accessRights from other SCLs.
const EXPLAIN_TIMEOUT: Duration = Duration::from_secs(12);
/// Number of subtrees in the list of storage usage.
const USAGE_LINES: u32 = 100;
/// The storage usage is cached for this multiple of the time that it took to measure.
const USAGE_TTL_FACTOR: u32 = 20;

/// The status of the cluster.
struct Status {
    /// Cached cluster metadata. Members resend it only after a change.
    directory: Option<DirectoryState>,
    overview: Overview,
}

pub(crate) struct ClusterQueries {
    client: Client,
    status: Cache<Status>,
    edges: Cache<Value>,
    stored: Cache<Value>,
    usage: Cache<UsageReport>,
    subscriptions: Cache<Value>,
}

impl ClusterQueries {
    pub(crate) fn new(client: Client) -> ClusterQueries {
        ClusterQueries {
            client,
            status: Cache::default(),
            edges: Cache::default(),
            stored: Cache::default(),
            usage: Cache::default(),
            subscriptions: Cache::default(),
        }
    }

    /// Returns the output of `banyan ctl status -o json`.
    pub(crate) async fn cluster(&self) -> Response {
        self.with_status(|overview| json(StatusCode::OK, &overview.cluster)).await
    }

    /// Returns the totals of the cluster, and a page of its nodes and of its groups.
    pub(crate) async fn overview(&self, selection: &Selection) -> Response {
        self.with_status(|overview| json(StatusCode::OK, &overview.show(selection))).await
    }

    async fn with_status(&self, answer: impl FnOnce(&Overview) -> Response) -> Response {
        let status = self.status.get_or_fetch(|before| fetch_status(self.client.clone(), before)).await;
        let overview = &status.overview;
        if overview.cluster.cluster.is_none() {
            return refusal(StatusCode::BAD_GATEWAY, "no cluster member is responding");
        }
        answer(overview)
    }

    /// Returns the output of `banyan ctl edges -o json`.
    pub(crate) async fn edges(&self) -> Response {
        let client = self.client.clone();
        cached(&self.edges, async move { value!({ "edges": client.edges(MEMBER_TIMEOUT).await }) }).await
    }

    /// Returns the output of `banyan ctl usage -o json`.
    pub(crate) async fn usage(&self) -> Response {
        let status = self.status.get_or_fetch(|before| fetch_status(self.client.clone(), before)).await;
        let Some(shards) = status.directory.as_ref().map(|directory| directory.shards.len()) else {
            return refusal(StatusCode::BAD_GATEWAY, "no cluster member is responding");
        };
        let client = self.client.clone();
        let fetch = async move {
            let begin = Instant::now();
            let query = |mut admin: AdminClient<Channel>| async move {
                admin.usage(UsageRequest { subtrees_max: USAGE_LINES }).await
            };
            let responses = client.ask_members(USAGE_TIMEOUT, query).await;
            let report = UsageReport::of(responses.into_iter().flatten(), shards, USAGE_LINES);
            (report, (begin.elapsed() * USAGE_TTL_FACTOR).clamp(CACHE_TTL, USAGE_TIMEOUT))
        };
        json(StatusCode::OK, &*self.usage.get_or_fetch(|_| fetch).await)
    }

    /// Returns the requests stored for other SCLs.
    pub(crate) async fn stored(&self) -> Response {
        let client = self.client.clone();
        let ask = async move {
            let question =
                |mut admin: AdminClient<Channel>| async move { admin.stored(StoredQuestion {}).await };
            let responses = client.ask_members(MEMBER_TIMEOUT, question).await;
            let silent = responses.iter().filter(|response| response.is_none()).count();
            let mut all = Vec::new();
            let mut more = false;
            for response in responses.into_iter().flatten() {
                all.extend(response.stored);
                more |= response.more;
            }
            stored::sort(&mut all);
            let lines: Vec<_> = all.iter().map(stored::Line::from).collect();
            value!({ "stored": lines, "more": more, "silent_members": silent })
        };
        cached(&self.stored, ask).await
    }

    /// Returns the subscriptions at or below a path with their pending notifications, longest pending first.
    pub(crate) async fn subscriptions(&self, scl: &Scl, below: Option<Path>) -> Response {
        let client = self.client.clone();
        let scl = scl.clone();
        let wire = below.as_ref().map(Into::into);
        let ask = async move {
            let question = |mut admin: AdminClient<Channel>| {
                let below = wire.clone();
                async move { admin.subscriptions(SubscriptionsQuestion { below }).await }
            };
            let responses = client.ask_members(MEMBER_TIMEOUT, question).await;
            let silent = responses.iter().filter(|response| response.is_none()).count();
            let mut all = Vec::new();
            let mut more = false;
            for response in responses.into_iter().flatten() {
                all.extend(response.subscriptions);
                more |= response.more;
            }
            all.sort_by_cached_key(|one| {
                let path = one.subscription.clone().map(Path::from).unwrap_or_default();
                (one.waiting == 0, one.oldest_ms, path)
            });
            let line = |one: &banyan_proto::v1::SubscriptionStatus| {
                let path = one.subscription.clone().map(Path::from).unwrap_or_default();
                value!({
                    "subscription": scl.address(&path),
                    "contact": one.contact,
                    "waiting": one.waiting,
                    "oldest": (one.waiting > 0).then(|| Timestamp(one.oldest_ms).to_string()),
                    "failures": one.failures,
                    "why": one.why,
                })
            };
            let lines: Vec<_> = all.iter().map(line).collect();
            value!({ "subscriptions": lines, "more": more, "silent_members": silent })
        };
        // A query for part of the tree is not shared, and must not wait for other queries.
        match below {
            None => cached(&self.subscriptions, ask).await,
            Some(_) => json(StatusCode::OK, &ask.await),
        }
    }

    /// Returns whether the entity `from` may use `method` on `target`, and why.
    pub(crate) async fn explain(&self, scl: &Scl, from: &str, method: &str, target: &str) -> Response {
        let Some(method) = Method::from_str_name(method).filter(|method| *method != Method::Unspecified)
        else {
            return refusal(
                StatusCode::BAD_REQUEST,
                "method: expected CREATE, RETRIEVE, UPDATE, DELETE, EXECUTE or NOTIFY",
            );
        };
        let Some(path) = scl.local_path(target) else {
            return refusal(StatusCode::BAD_REQUEST, format!("target: expected a path under {}", scl.base));
        };
        let Entity(requesting_entity) = scl.normalise(from);
        let request =
            ExplainRequest { requesting_entity, method: method.into(), target: Some((&path).into()) };
        let question = |mut admin: AdminClient<Channel>| {
            let request = request.clone();
            async move { admin.explain(request).await }
        };
        match self.client.ask_any_member(EXPLAIN_TIMEOUT, question).await {
            Some(Ok(explanation)) => {
                let allowed = explanation.refused.is_empty();
                let response = value!({
                    "allowed": allowed,
                    "refused": explanation.refused,
                    "because": explanation.because,
                });
                json(StatusCode::OK, &response)
            }
            Some(Err(status)) => refusal(StatusCode::BAD_GATEWAY, status.message()),
            None => refusal(StatusCode::BAD_GATEWAY, "no cluster member is responding"),
        }
    }
}

async fn cached(cache: &Cache<Value>, ask: impl Future<Output = Value> + Send + 'static) -> Response {
    json(StatusCode::OK, &*cache.get_or_fetch(|_| async { (ask.await, CACHE_TTL) }).await)
}

/// Returns the cluster status and how long to cache it.
async fn fetch_status(client: Client, before: Option<Arc<Status>>) -> (Status, Duration) {
    let question = |directory: Option<&DirectoryState>| {
        let request = cluster::status_after(directory);
        move |mut admin: AdminClient<Channel>| async move { admin.status(request).await }
    };
    let directory = before.as_ref().and_then(|before| before.directory.clone());
    // Query one member first, so that changed metadata is not sent by every member.
    let first =
        client.ask_any_member(MEMBER_TIMEOUT, question(directory.as_ref())).await.and_then(Result::ok);
    let has_answered = first.is_some();
    let directory = first.and_then(|status| status.directory).or(directory);
    let asked_at = Instant::now();
    let responses = client.ask_members(MEMBER_TIMEOUT, question(directory.as_ref())).await;
    let statuses: Vec<_> = responses.into_iter().flatten().collect();
    let directory = cluster::directory(&statuses).or(directory);
    let cluster = Cluster::of(directory.clone().filter(|_| has_answered || !statuses.is_empty()), &statuses);
    let lifetime = CACHE_TTL.max(CACHE_TTL_PER_GROUP.mul_f64(cluster.groups.len() as f64));
    let mut overview = Overview::new(cluster, asked_at, before.as_ref().map(|before| &before.overview));
    overview.failover = banyan_client::internal::FailoverStatus::of(directory.as_ref(), &statuses);
    (Status { directory, overview }, lifetime)
}
