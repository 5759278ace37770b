//! Questions to the members of the cluster, the same as those of `banyan ctl`.
//!
//! However many people use the console, each question is sent at most once in [`FRESH`].

use crate::{
    cache::Cache,
    overview::{Overview, Selection},
    reply::{json, refusal},
};
use banyan_client::{
    Client,
    cluster::{self, Cluster},
    stored,
};
use banyan_http::Response;
use banyan_model::{Entity, Path, Scl, Timestamp};
use banyan_proto::v1::{
    DirectoryState, ExplainRequest, Method, StoredQuestion, SubscriptionsQuestion, admin_client::AdminClient,
};
use http::StatusCode;
use serde_json::{Value, json as value};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use tonic::transport::Channel;

/// Maximum age of an answer.
const FRESH: Duration = Duration::from_millis(900);
/// Maximum age of the cluster's status for each of its groups, if that is more than [`FRESH`]: every member reports all its
/// replicas.
const FRESH_PER_GROUP: Duration = Duration::from_micros(100);
/// Time limit for a member's answer, so that a silent member does not delay the others' answers.
const WITHIN: Duration = Duration::from_secs(3);
/// Time limit for an explanation, which may need the leader of a shard and rights of other SCLs.
const EXPLAINED_WITHIN: Duration = Duration::from_secs(12);

/// The status of the cluster.
struct Status {
    /// Members send it again only after a change.
    directory: Option<DirectoryState>,
    overview: Overview,
}

pub(crate) struct Questions {
    client: Client,
    status: Cache<Status>,
    edges: Cache<Value>,
    stored: Cache<Value>,
    subscriptions: Cache<Value>,
}

impl Questions {
    pub(crate) fn new(client: Client) -> Questions {
        Questions {
            client,
            status: Cache::default(),
            edges: Cache::default(),
            stored: Cache::default(),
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
        let status = self.status.get_or_ask(|before| ask_status(self.client.clone(), before)).await;
        let overview = &status.overview;
        if overview.cluster.cluster.is_none() {
            return refusal(StatusCode::BAD_GATEWAY, "no member of the cluster answers");
        }
        answer(overview)
    }

    /// Returns the output of `banyan ctl edges -o json`.
    pub(crate) async fn edges(&self) -> Response {
        let client = self.client.clone();
        cached(&self.edges, async move { value!({ "edges": client.edges(WITHIN).await }) }).await
    }

    /// Returns the requests stored for other SCLs.
    pub(crate) async fn stored(&self) -> Response {
        let client = self.client.clone();
        let ask = async move {
            let question =
                |mut admin: AdminClient<Channel>| async move { admin.stored(StoredQuestion {}).await };
            let answers = client.ask_members(WITHIN, question).await;
            let silent = answers.iter().filter(|answer| answer.is_none()).count();
            let mut all = Vec::new();
            let mut more = false;
            for answer in answers.into_iter().flatten() {
                all.extend(answer.stored);
                more |= answer.more;
            }
            stored::sort(&mut all);
            let lines: Vec<_> = all.iter().map(stored::Line::from).collect();
            value!({ "stored": lines, "more": more, "silent_members": silent })
        };
        cached(&self.stored, ask).await
    }

    /// Returns the subscriptions at or below a path with their waiting notifications, the longest waiting first.
    pub(crate) async fn subscriptions(&self, scl: &Scl, below: Option<Path>) -> Response {
        let client = self.client.clone();
        let scl = scl.clone();
        let wire = below.as_ref().map(Into::into);
        let ask = async move {
            let question = |mut admin: AdminClient<Channel>| {
                let below = wire.clone();
                async move { admin.subscriptions(SubscriptionsQuestion { below }).await }
            };
            let answers = client.ask_members(WITHIN, question).await;
            let silent = answers.iter().filter(|answer| answer.is_none()).count();
            let mut all = Vec::new();
            let mut more = false;
            for answer in answers.into_iter().flatten() {
                all.extend(answer.subscriptions);
                more |= answer.more;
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
        // A question about a part of the tree is not shared, and must not wait for others.
        match below {
            None => cached(&self.subscriptions, ask).await,
            Some(_) => json(StatusCode::OK, &ask.await),
        }
    }

    /// Returns whether an entity may do something, and why.
    pub(crate) async fn explain(&self, scl: &Scl, from: &str, method: &str, target: &str) -> Response {
        let Some(method) = Method::from_str_name(method).filter(|method| *method != Method::Unspecified)
        else {
            return refusal(StatusCode::BAD_REQUEST, "method: none of the SCL's");
        };
        let Some(path) = scl.local_path(target) else {
            return refusal(StatusCode::BAD_REQUEST, format!("target: not below {}", scl.base));
        };
        let Entity(requesting_entity) = scl.normalise(from);
        let request =
            ExplainRequest { requesting_entity, method: method.into(), target: Some((&path).into()) };
        let question = |mut admin: AdminClient<Channel>| {
            let request = request.clone();
            async move { admin.explain(request).await }
        };
        match self.client.ask_any_member(EXPLAINED_WITHIN, question).await {
            Some(Ok(explanation)) => {
                let allowed = explanation.refused.is_empty();
                let answer = value!({
                    "allowed": allowed,
                    "refused": explanation.refused,
                    "because": explanation.because,
                });
                json(StatusCode::OK, &answer)
            }
            Some(Err(status)) => refusal(StatusCode::BAD_GATEWAY, status.message()),
            None => refusal(StatusCode::BAD_GATEWAY, "no member of the cluster answers"),
        }
    }
}

async fn cached(cache: &Cache<Value>, ask: impl Future<Output = Value> + Send + 'static) -> Response {
    json(StatusCode::OK, &*cache.get_or_ask(|_| async { (ask.await, FRESH) }).await)
}

/// Returns the status, and the time for which it is used.
async fn ask_status(client: Client, before: Option<Arc<Status>>) -> (Status, Duration) {
    let question = |directory: Option<&DirectoryState>| {
        let request = cluster::status_after(directory);
        move |mut admin: AdminClient<Channel>| async move { admin.status(request).await }
    };
    let directory = before.as_ref().and_then(|before| before.directory.clone());
    // One member is asked first, so that not all of them send a changed directory.
    let first = client.ask_any_member(WITHIN, question(directory.as_ref())).await.and_then(Result::ok);
    let has_answered = first.is_some();
    let directory = first.and_then(|status| status.directory).or(directory);
    let asked_at = Instant::now();
    let answers = client.ask_members(WITHIN, question(directory.as_ref())).await;
    let statuses: Vec<_> = answers.into_iter().flatten().collect();
    let directory = cluster::directory(&statuses).or(directory);
    let cluster = Cluster::of(directory.clone().filter(|_| has_answered || !statuses.is_empty()), &statuses);
    let lifetime = FRESH.max(FRESH_PER_GROUP.mul_f64(cluster.groups.len() as f64));
    let overview = Overview::new(cluster, asked_at, before.as_ref().map(|before| &before.overview));
    (Status { directory, overview }, lifetime)
}
