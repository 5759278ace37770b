//! Questions to the members of the cluster, the same as those of `banyan ctl`.
//!
//! However many people use the console, each question is sent at most once in [`FRESH`].

use crate::{
    overview::{Overview, Selection},
    reply::{json, refusal},
};
use banyan_binding::http::Response;
use banyan_client::{
    Client,
    cluster::{self, Cluster},
    stored,
};
use banyan_model::{Entity, Path, Scl, Timestamp};
use banyan_proto::v1::{
    DirectoryState, ExplainRequest, Method, StatusRequest, StoredQuestion, SubscriptionsQuestion,
    admin_client::AdminClient,
};
use http::StatusCode;
use serde_json::{Value, json as value};
use std::{sync::Arc, time::Duration};
use tokio::{sync::Mutex, time::Instant};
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

/// The latest answer and the time of its question; simultaneous requests wait for it.
#[derive(Default)]
struct CachedAnswer(Mutex<Option<(Instant, Arc<Value>)>>);

impl CachedAnswer {
    async fn get_or_ask(&self, ask: impl Future<Output = Value>) -> Arc<Value> {
        let mut newest = self.0.lock().await;
        if let Some((at, answer)) = &*newest
            && at.elapsed() < FRESH
        {
            return Arc::clone(answer);
        }
        let answer = Arc::new(ask.await);
        *newest = Some((Instant::now(), Arc::clone(&answer)));
        answer
    }
}

/// The latest status of the cluster.
#[derive(Default)]
struct CachedStatus {
    /// Members send it again only after a change.
    directory: Option<DirectoryState>,
    /// With the time until which it is used.
    overview: Option<(Instant, Arc<Overview>)>,
}

pub(crate) struct Questions {
    client: Client,
    status: Mutex<CachedStatus>,
    edges: CachedAnswer,
    stored: CachedAnswer,
    subscriptions: CachedAnswer,
}

impl Questions {
    pub(crate) fn new(client: Client) -> Questions {
        Questions {
            client,
            status: Mutex::default(),
            edges: CachedAnswer::default(),
            stored: CachedAnswer::default(),
            subscriptions: CachedAnswer::default(),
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
        let overview = self.status().await;
        if overview.cluster.cluster.is_none() {
            return refusal(StatusCode::BAD_GATEWAY, "no member of the cluster answers");
        }
        answer(&overview)
    }

    async fn status(&self) -> Arc<Overview> {
        let mut cached = self.status.lock().await;
        if let Some((until, overview)) = &cached.overview
            && Instant::now() < *until
        {
            return Arc::clone(overview);
        }
        let status = |request: StatusRequest| {
            move |mut admin: AdminClient<Channel>| async move { admin.status(request).await }
        };
        // One member is asked first, so that not all of them send a changed directory.
        let request = cluster::status_after(cached.directory.as_ref());
        let first = self.client.ask_any_member(WITHIN, status(request)).await.and_then(Result::ok);
        let has_answered = first.is_some();
        if let Some(directory) = first.and_then(|status| status.directory) {
            cached.directory = Some(directory);
        }
        let request = cluster::status_after(cached.directory.as_ref());
        let asked_at = Instant::now();
        let statuses: Vec<_> =
            self.client.ask_members(WITHIN, status(request)).await.into_iter().flatten().collect();
        if let Some(directory) = cluster::directory(&statuses) {
            cached.directory = Some(directory);
        }
        let directory = cached.directory.clone().filter(|_| has_answered || !statuses.is_empty());
        let cluster = Cluster::of(directory, &statuses);
        let fresh = FRESH.max(FRESH_PER_GROUP.mul_f64(cluster.groups.len() as f64));
        let before = cached.overview.as_ref().map(|(_, overview)| &**overview);
        let overview = Arc::new(Overview::new(cluster, asked_at, before));
        cached.overview = Some((Instant::now() + fresh, Arc::clone(&overview)));
        overview
    }

    /// Returns the output of `banyan ctl edges -o json`.
    pub(crate) async fn edges(&self) -> Response {
        let ask = async { value!({ "edges": self.client.edges(WITHIN).await }) };
        json(StatusCode::OK, &*self.edges.get_or_ask(ask).await)
    }

    /// Returns the requests stored for other SCLs.
    pub(crate) async fn stored(&self) -> Response {
        let ask = async {
            let question =
                |mut admin: AdminClient<Channel>| async move { admin.stored(StoredQuestion {}).await };
            let answers = self.client.ask_members(WITHIN, question).await;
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
        json(StatusCode::OK, &*self.stored.get_or_ask(ask).await)
    }

    /// Returns the subscriptions at or below a path with their waiting notifications, the longest waiting first.
    pub(crate) async fn subscriptions(&self, scl: &Scl, below: Option<Path>) -> Response {
        let ask = async {
            let wire = below.as_ref().map(Into::into);
            let question = |mut admin: AdminClient<Channel>| {
                let below = wire.clone();
                async move { admin.subscriptions(SubscriptionsQuestion { below }).await }
            };
            let answers = self.client.ask_members(WITHIN, question).await;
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
            None => json(StatusCode::OK, &*self.subscriptions.get_or_ask(ask).await),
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
