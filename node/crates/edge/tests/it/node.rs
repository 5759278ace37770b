//! A fake node: it accepts every CREATE, lists what the test sets, and dispatches deliveries.

use banyan_model::{
    Body, Content, Method, Path, Representation, ResourceType, ResponsePrimitive, StatusCode, Timestamp,
    Value,
    placement::{NodeId, ShardMap},
    primitive::{ListPlace, Listing, ReferencePoint},
    readings::{
        MeasuredInstance, ReadingsOrder, ReadingsPage, ReadingsPlace, ReadingsQuery, ReadingsRequest,
    },
    value::{ContentForm, NamedReference, Struct},
};
use banyan_proto::{
    convert,
    v1::{
        self, answer, directory_server, edge_to_node, egress_server, internal, keys_answer, keys_question,
        observe_server, submission, submit_server,
    },
};
use futures_util::{Stream, StreamExt, stream};
use std::{
    collections::HashMap,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicI64, Ordering},
    },
    time::Duration,
};
use tokio::{
    net::TcpListener,
    sync::{Mutex as AsyncMutex, mpsc, watch},
    time::timeout,
};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming};

#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) address: String,
    map: watch::Sender<v1::DirectoryState>,
    requests: Arc<Mutex<Vec<String>>>,
    /// Response to the next poll.
    message: Arc<Mutex<Option<v1::Polled>>>,
    /// Tokens by their digest.
    tokens: Arc<Mutex<HashMap<Vec<u8>, v1::Token>>>,
    /// Digests of revoked tokens, in order.
    revoked: watch::Sender<Vec<Vec<u8>>>,
    keys_fail: Arc<AtomicBool>,
    /// The status with which the next RETRIEVE of an scl fails.
    pub(crate) scl_failure: Arc<Mutex<Option<StatusCode>>>,
    /// True if the node has reached its limit of watches.
    is_full_of_watches: Arc<AtomicBool>,
    /// True until the node has reported missed revocations to an edge.
    has_forgotten: Arc<AtomicBool>,
    /// True once an edge has polled for revocations.
    is_followed: Arc<AtomicBool>,
    /// Number of members that a collection lists, and number of responses before it is deleted.
    members: Arc<Mutex<(usize, usize)>>,
    /// All instances that have arrived; a change wakes the watches.
    arrivals: watch::Sender<Vec<v1::Arrivals>>,
    /// State of the key group.
    pub(crate) keys: Arc<Mutex<Keys>>,
    jobs: mpsc::Sender<v1::DeliveryJob>,
    waiting_jobs: Arc<AsyncMutex<mpsc::Receiver<v1::DeliveryJob>>>,
    results: mpsc::Sender<v1::DeliveryResult>,
    waiting_results: Arc<AsyncMutex<mpsc::Receiver<v1::DeliveryResult>>>,
}

/// A fake key group, with the queries that it received.
#[derive(Default)]
pub(crate) struct Keys {
    /// Keys by PSK identity.
    pub(crate) by_identity: HashMap<Vec<u8>, v1::ResolvedKey>,
    /// Addresses that sent the identities which were looked up.
    pub(crate) sources: Vec<String>,
    /// Rejects all requests that create a key.
    pub(crate) refuses: bool,
    /// The audit log cannot be written.
    pub(crate) is_full: bool,
    pub(crate) bootstraps: Vec<v1::Bootstrap>,
    pub(crate) connections: Vec<v1::OpenConnection>,
    pub(crate) closures: Vec<v1::Closed>,
    pub(crate) audit_events: Vec<v1::AuditEvent>,
}

pub(crate) const FOREVER_MS: i64 = 4_000_000_000_000;

impl Keys {
    fn answer(&mut self, kind: Option<keys_question::Kind>) -> Option<keys_answer::Kind> {
        use keys_answer::Kind;
        match kind.expect("a query") {
            keys_question::Kind::ResolveKey(question) => {
                self.sources.push(question.source);
                self.by_identity.get(question.identity.as_ref()).cloned().map(Kind::Resolved)
            }
            keys_question::Kind::Bootstrap(_) | keys_question::Kind::OpenConnection(_) if self.refuses => {
                Some(Kind::Refused(v1::KeysRefused { why: "barred".to_owned() }))
            }
            keys_question::Kind::Bootstrap(bootstrap) => {
                self.bootstraps.push(bootstrap);
                Some(Kind::Bootstrapped(v1::Bootstrapped {
                    index: u32::try_from(self.bootstraps.len()).expect("few"),
                    expires_ms: FOREVER_MS,
                    mas_fqdn: "mas.example.com".to_owned(),
                    scl_id: Some("gw".to_owned()),
                }))
            }
            keys_question::Kind::OpenConnection(connection) => {
                self.connections.push(connection);
                Some(Kind::Opened(v1::OpenedConnection {
                    connection: 0xFFFF_0000_0000_0001,
                    index: 1,
                    expires_ms: FOREVER_MS,
                    scl_id: "gw".to_owned(),
                    wrapped_kmc: vec![0xA5; 40].into(),
                    nscl_fqdn: "nscl.example.com".to_owned(),
                }))
            }
            keys_question::Kind::Audit(_) if self.is_full => {
                Some(Kind::Refused(v1::KeysRefused { why: "the disk is full".to_owned() }))
            }
            keys_question::Kind::Audit(event) => {
                self.audit_events.push(event);
                None
            }
            other => panic!("unexpected query from an edge: {other:?}"),
        }
    }
}

type Streamed<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Node {
    pub(crate) async fn without_map() -> Node {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let (jobs, waiting_jobs) = mpsc::channel(8);
        let (results, waiting_results) = mpsc::channel(8);
        let node = Node {
            address: listener.local_addr().expect("bound").to_string(),
            map: watch::Sender::new(v1::DirectoryState::default()),
            requests: Arc::default(),
            message: Arc::default(),
            members: Arc::default(),
            tokens: Arc::default(),
            revoked: watch::Sender::new(Vec::new()),
            keys_fail: Arc::default(),
            scl_failure: Arc::default(),
            is_full_of_watches: Arc::default(),
            has_forgotten: Arc::default(),
            is_followed: Arc::default(),
            arrivals: watch::Sender::default(),
            keys: Arc::default(),
            jobs,
            waiting_jobs: Arc::new(AsyncMutex::new(waiting_jobs)),
            results,
            waiting_results: Arc::new(AsyncMutex::new(waiting_results)),
        };
        let server = tonic::transport::Server::builder()
            .add_service(submit_server::SubmitServer::new(node.clone()))
            .add_service(directory_server::DirectoryServer::new(node.clone()))
            .add_service(egress_server::EgressServer::new(node.clone()))
            .add_service(observe_server::ObserveServer::new(node.clone()))
            .serve_with_incoming(TcpListenerStream::new(listener));
        tokio::spawn(server);
        node
    }

    /// Publishes a map with one shard on this node.
    pub(crate) fn publish_map(&self) {
        self.map.send_replace(v1::DirectoryState {
            cluster: 7,
            epoch: 1,
            members: vec![v1::NodeInfo { node: 1, address: self.address.clone(), ..Default::default() }],
            shards: ShardMap::found(1, &[NodeId(1)], 1).shards.iter().map(Into::into).collect(),
            keys: ShardMap::found(1, &[NodeId(1)], 1).shards.first().map(Into::into),
            settings: Some(v1::Settings {
                scl_base: "/m2m".to_owned(),
                authorities: vec!["h".to_owned()],
                ..Default::default()
            }),
            ..Default::default()
        });
    }

    /// Adds a token.
    pub(crate) fn token(&self, token: &str, entity: &str) {
        self.expiring_token(token, entity, 0);
    }

    /// Adds a token that expires at this Unix time in milliseconds.
    pub(crate) fn expiring_token(&self, token: &str, entity: &str, expires_ms: i64) {
        let record = v1::Token { entity: entity.to_owned(), expires_ms, label: String::new() };
        self.tokens.lock().expect("no panic").insert(sha256(token), record);
    }

    /// Revokes a token like a leader that no longer knows which ones it has revoked.
    pub(crate) fn revoke_token_and_forget(&self, token: &str) {
        self.tokens.lock().expect("no panic").remove(&sha256(token));
        self.has_forgotten.store(true, Ordering::Relaxed);
    }

    pub(crate) fn revoke_token(&self, token: &str) {
        self.tokens.lock().expect("no panic").remove(&sha256(token));
        self.revoked.send_modify(|revoked| revoked.push(sha256(token)));
    }

    /// Sets whether token lookups fail.
    pub(crate) fn keys_fail(&self, fail: bool) {
        self.keys_fail.store(fail, Ordering::Relaxed);
    }

    async fn keys(&self, question: Option<keys_question::Kind>) -> answer::What {
        let log = |what: &str| self.requests.lock().expect("no panic").push(what.to_owned());
        let kind = match question {
            Some(keys_question::Kind::ResolveToken(question)) => {
                // Long enough for other requests with the same token to arrive.
                tokio::time::sleep(Duration::from_millis(50)).await;
                log("token");
                let tokens = self.tokens.lock().expect("no panic");
                match tokens.get(question.digest.as_ref()) {
                    _ if self.keys_fail.load(Ordering::Relaxed) => {
                        Some(keys_answer::Kind::Refused(v1::KeysRefused { why: "a test".to_owned() }))
                    }
                    Some(token) => Some(keys_answer::Kind::Token(token.clone())),
                    None => None,
                }
            }
            Some(keys_question::Kind::AwaitClosures(question)) => {
                self.is_followed.store(true, Ordering::Relaxed);
                let hold = Duration::from_millis(question.hold_ms.into());
                Some(keys_answer::Kind::Closures(self.closures(question.after, hold).await))
            }
            other => self.keys.lock().expect("no panic").answer(other),
        };
        answer::What::Keys(v1::KeysAnswer { kind }.into())
    }

    /// Returns true once an edge has polled for revocations.
    pub(crate) fn is_followed(&self) -> bool {
        self.is_followed.load(Ordering::Relaxed)
    }

    /// Returns the revocations after number `after`: sessions first, then tokens.
    async fn closures(&self, after: u64, hold: Duration) -> v1::Closures {
        let until = tokio::time::Instant::now() + hold;
        loop {
            let mut closures = self.keys.lock().expect("no panic").closures.clone();
            let tokens = self.revoked.borrow().clone();
            closures.extend(
                tokens.into_iter().map(|token| v1::Closed { token: token.into(), ..Default::default() }),
            );
            let number = closures.len() as u64 + 1;
            if self.has_forgotten.swap(false, Ordering::Relaxed) {
                return v1::Closures { number, closed: Vec::new(), everything: true };
            }
            if after == 0 || number > after || tokio::time::Instant::now() >= until {
                let known_count = usize::try_from(after).expect("small").checked_sub(1);
                let closures = known_count.map_or(Vec::new(), |known_count| closures[known_count..].to_vec());
                return v1::Closures { number, closed: closures, everything: false };
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.lock().expect("no panic").clone()
    }

    /// Gives the next poll a notification from this subscription, with this sequence number.
    pub(crate) fn offer(&self, sequence: u64, subscription: &str) {
        let reference = ("subscriptionReference", Value::Text(subscription.to_owned()));
        let status = ("statusCode", Value::Text("STATUS_OK".to_owned()));
        let body = Body::Message(Struct { name: "Notify", fields: vec![status, reference] });
        let response = ResponsePrimitive { body, ..ResponsePrimitive::status(StatusCode::Ok) };
        let response = convert::response_to_bytes(&response);
        *self.message.lock().expect("no panic") = Some(v1::Polled { response, sequence });
    }

    /// Gives every collection this many members, 10 per page, and deletes it after this many responses.
    pub(crate) fn list(&self, members: usize, responses: usize) {
        *self.members.lock().expect("no panic") = (members, responses);
    }

    /// Returns ten members as instances that were created and measured minute by minute, with their number as the value.
    fn readings(&self, query: &ReadingsQuery) -> ResponsePrimitive {
        let (members, responses) = &mut *self.members.lock().expect("no panic");
        let Some(answers_left) = responses.checked_sub(1) else {
            return ResponsePrimitive::status(StatusCode::NotFound);
        };
        *responses = answers_left;
        let after = query.after.map(|after| after.sequence);
        let numbers = 1..=*members as u64;
        let mut instances: Vec<MeasuredInstance> = match query.order {
            ReadingsOrder::OldestFirst => {
                numbers.skip(after.unwrap_or(0) as usize).take(11).map(instance).collect()
            }
            ReadingsOrder::NewestFirst => {
                let older = numbers.rev().filter(|number| after.is_none_or(|after| *number < after));
                older.take(11).map(instance).collect()
            }
        };
        let has_more = instances.len() > 10;
        instances.truncate(10);
        let last = instances.last().filter(|_| has_more);
        let next = last.map(|last| ReadingsPlace { time: last.creation_time, sequence: last.sequence });
        let body = Body::Readings(ReadingsPage { instances, next });
        ResponsePrimitive { body, ..ResponsePrimitive::status(StatusCode::Ok) }
    }

    /// Returns the eTag of the last member as an instance.
    fn last_member(&self) -> ResponsePrimitive {
        let last = instance(self.members.lock().expect("no panic").0 as u64);
        let etag = format!("{:x}-{:x}", last.creation_time.0, last.sequence);
        ResponsePrimitive { etag: Some(etag), ..ResponsePrimitive::status(StatusCode::Ok) }
    }

    fn page(&self, listing: &Listing) -> ResponsePrimitive {
        let (members, responses) = &mut *self.members.lock().expect("no panic");
        let Some(answers_left) = responses.checked_sub(1) else {
            return ResponsePrimitive::status(StatusCode::NotFound);
        };
        *responses = answers_left;
        let from = match listing {
            Listing::Whole => panic!("an edge always requests pages"),
            Listing::First => 0,
            Listing::From(place) => {
                let after = place.after.as_deref().and_then(|after| after.strip_prefix('c'));
                after.and_then(|number| number.parse::<usize>().ok()).expect("a name from the previous page")
                    + 1
            }
        };
        let to = (from + 10).min(*members);
        let entry = |n: usize| NamedReference { id: format!("c{n}"), uri: format!("/m2m/containers/c{n}") };
        let list = "containerCollection";
        let entries = Value::References((from..to).map(entry).collect());
        let body = if from == 0 {
            let mut whole = Representation::new(ResourceType::Containers);
            whole.set(list, entries);
            Body::Representation(whole)
        } else {
            Body::Attribute { name: list.to_owned(), value: entries }
        };
        let next = ListPlace { list: list.to_owned(), after: Some(format!("c{}", to.saturating_sub(1))) };
        let next = (to < *members).then_some(next);
        ResponsePrimitive { body, next, ..ResponsePrimitive::status(StatusCode::Ok) }
    }

    fn internal(&self, kind: Option<internal::Kind>) -> answer::What {
        let status =
            |status| answer::What::Response(convert::response_to_bytes(&ResponsePrimitive::status(status)));
        match kind {
            Some(internal::Kind::Poll(poll)) => {
                let request = convert::request_from_bytes(poll.request).expect("a request");
                let line = format!("poll {} by {}", request.target, request.requesting_entity.0);
                self.requests.lock().expect("no panic").push(line);
                match self.message.lock().expect("no panic").take() {
                    Some(message) => answer::What::Polled(message),
                    None => status(StatusCode::RequestTimeout),
                }
            }
            Some(internal::Kind::Taken(taken)) => {
                let channel = banyan_model::Path::from(taken.channel.expect("a channel"));
                self.requests
                    .lock()
                    .expect("no panic")
                    .push(format!("taken {} of {channel}", taken.sequence));
                status(StatusCode::Ok)
            }
            other => panic!("unexpected query from an edge: {other:?}"),
        }
    }

    /// Dispatches a delivery to the first edge that has a stream.
    pub(crate) async fn deliver(&self, job: u64, contact: &str) {
        let job = v1::DeliveryJob {
            job,
            contact: contact.to_owned(),
            media: v1::NotifyMedia::Xml.into(),
            correlation: String::new(),
            subscription: "/m2m/containers/c/subscriptions/s".to_owned(),
            status: convert::number(StatusCode::Ok),
            what: Some(v1::delivery_job::What::Bare(true)),
            timeout_ms: 10_000,
            is_for_holder: false,
            traceparent: String::new(),
            creator: String::new(),
            needs: v1::EdgeAbility::Unspecified.into(),
        };
        self.jobs.send(job).await.expect("the node lives");
    }

    /// Returns true while an edge has a stream for deliveries.
    pub(crate) fn has_stream(&self) -> bool {
        self.waiting_jobs.try_lock().is_err()
    }

    /// Returns the number and HTTP status of the next result.
    pub(crate) async fn result(&self) -> (u64, u32) {
        let mut results = self.waiting_results.lock().await;
        let result = timeout(Duration::from_secs(10), results.recv()).await.expect("a result in time");
        let result = result.expect("the node lives");
        (result.job, result.http_status)
    }

    /// Stores an instance and notifies the watches.
    pub(crate) fn arrive(&self, container: &Path, value: &str) {
        static LAST: AtomicI64 = AtomicI64::new(1_798_027_200_000);
        let sequence = LAST.fetch_add(1, Ordering::Relaxed);
        let instance = MeasuredInstance {
            id: sequence.to_string(),
            sequence: sequence.unsigned_abs(),
            creation_time: Timestamp(sequence),
            span: None,
            content: Content {
                content_type: Some("text/plain".to_owned()),
                bytes: value.to_owned().into(),
                form: ContentForm::Text,
            },
        };
        let arrivals = v1::Arrivals {
            container: Some(container.into()),
            instances: vec![instance.into()],
            complete_before_ms: Some(sequence),
            ..Default::default()
        };
        self.arrivals.send_modify(|all| all.push(arrivals));
    }

    /// Returns the newest instance of a container.
    fn latest(&self, container: &Path) -> ResponsePrimitive {
        let all = self.arrivals.borrow();
        let newest = all
            .iter()
            .rfind(|arrivals| arrivals.container.clone().map(Path::from).as_ref() == Some(container));
        let Some(newest) = newest else { return ResponsePrimitive::status(StatusCode::NotFound) };
        let newest = MeasuredInstance::try_from(newest.instances[0].clone()).expect("an instance");
        let mut instance = Representation::new(ResourceType::ContentInstance);
        instance.set("content", Value::Content(newest.content));
        let body = Body::Representation(instance);
        ResponsePrimitive { body, ..ResponsePrimitive::status(StatusCode::Ok) }
    }

    /// Rejects all further watches, like a node at `request.observers_max`.
    pub(crate) fn reject_watches(&self) {
        self.is_full_of_watches.store(true, Ordering::Relaxed);
    }

    /// Returns the number of open watches.
    pub(crate) fn observers(&self) -> usize {
        self.arrivals.receiver_count()
    }

    async fn answer(&self, submission: v1::Submission) -> v1::Answer {
        let bytes = match submission.what {
            Some(submission::What::Request(bytes)) => bytes,
            Some(submission::What::Internal(question)) => {
                let what = Some(match question.kind {
                    Some(internal::Kind::Keys(question)) => self.keys(question.kind).await,
                    kind => self.internal(kind),
                });
                return v1::Answer { correlation: submission.correlation, what };
            }
            None => panic!("empty submission"),
        };
        let request = convert::request_from_bytes(bytes).expect("a request");
        let mut line = format!("{:?} {} by {}", request.method, request.target, request.requesting_entity.0);
        if request.reference_point == ReferencePoint::Mid {
            line.push_str(" over Mid");
        }
        self.requests.lock().expect("no panic").push(line);
        if let Body::Malformed(refusal) = request.body {
            let what = Some(answer::What::Response(convert::response_to_bytes(&refusal.into())));
            return v1::Answer { correlation: submission.correlation, what };
        }
        if let (Method::Retrieve, [collection, id]) = (request.method, request.target.segments())
            && collection == "scls"
        {
            let mut scl = Representation::new(ResourceType::Scl);
            scl.set("sclId", Value::Text(id.clone()));
            scl.set("link", Value::Text(format!("http://{id}.example.org/m2m")));
            let response = match self.scl_failure.lock().expect("no panic").take() {
                Some(status) => ResponsePrimitive::status(status),
                None => ResponsePrimitive {
                    body: Body::Representation(scl),
                    ..ResponsePrimitive::status(StatusCode::Ok)
                },
            };
            let what = Some(answer::What::Response(convert::response_to_bytes(&response)));
            return v1::Answer { correlation: submission.correlation, what };
        }
        if request.method == Method::Retrieve {
            let latest = request.target.parent().and_then(|instances| instances.parent());
            let latest = latest.filter(|_| request.target.name() == Some("latest"));
            let page = match &request.readings {
                _ if latest.is_some() && self.members.lock().expect("no panic").0 > 0 => self.last_member(),
                _ if latest.is_some() => self.latest(&latest.expect("a container")),
                Some(ReadingsRequest::Read(query)) => self.readings(query),
                _ => self.page(&request.listing),
            };
            let page = convert::response_to_bytes(&page);
            return v1::Answer {
                correlation: submission.correlation,
                what: Some(answer::What::Response(page)),
            };
        }
        let response = ResponsePrimitive {
            resource_uri: Some(format!("/m2m{}/ci-1", request.target)),
            ..ResponsePrimitive::status(StatusCode::Created)
        };
        let what = Some(answer::What::Response(convert::response_to_bytes(&response)));
        v1::Answer { correlation: submission.correlation, what }
    }
}

/// Returns an instance that was created and measured in this minute, with its number as the value.
fn instance(number: u64) -> MeasuredInstance {
    MeasuredInstance {
        id: number.to_string(),
        sequence: number,
        creation_time: Timestamp(1_798_027_200_000 + number as i64 * 60_000),
        span: None,
        content: Content {
            content_type: Some("text/plain".to_owned()),
            bytes: number.to_string().into(),
            form: ContentForm::Text,
        },
    }
}

fn sha256(token: &str) -> Vec<u8> {
    aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, token.as_bytes()).as_ref().to_vec()
}

#[tonic::async_trait]
impl submit_server::Submit for Node {
    type StreamStream = Streamed<v1::AnswerFrame>;

    async fn stream(
        &self,
        request: Request<Streaming<v1::SubmitFrame>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let node = self.clone();
        let submissions = request
            .into_inner()
            .flat_map(|frame| stream::iter(frame.map(|frame| frame.submissions).unwrap_or_default()));
        let responses = submissions.map(move |submission| {
            let node = node.clone();
            async move { Ok(v1::AnswerFrame { answers: vec![node.answer(submission).await] }) }
        });
        let responses = responses.buffer_unordered(64);
        Ok(Response::new(Box::pin(responses)))
    }
}

#[tonic::async_trait]
impl directory_server::Directory for Node {
    type WatchStream = Streamed<v1::DirectoryState>;

    async fn watch(&self, _: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let mut first = self.map.subscribe();
        first.mark_changed();
        let states = stream::unfold(first, |mut states| async move {
            let state = states.wait_for(|state| state.epoch > 0).await.ok()?.clone();
            states.mark_unchanged();
            Some((Ok(state), states))
        });
        // The fake node publishes its cluster metadata only once.
        Ok(Response::new(Box::pin(states.take(1).chain(stream::pending()))))
    }

    async fn identify(&self, _: Request<v1::IdentifyRequest>) -> Result<Response<v1::NodeInfo>, Status> {
        Err(Status::unimplemented("not asked by edges"))
    }

    async fn replicas(&self, _: Request<v1::ReplicasRequest>) -> Result<Response<v1::ReplicasReply>, Status> {
        Err(Status::unimplemented("this node reports no time"))
    }

    async fn may_stop(&self, _: Request<v1::StopQuestion>) -> Result<Response<v1::StopAnswer>, Status> {
        Err(Status::unimplemented("not asked by clients"))
    }

    async fn emptied(&self, _: Request<v1::EmptiedQuestion>) -> Result<Response<v1::EmptiedAnswer>, Status> {
        Err(Status::unimplemented("not asked by edges"))
    }

    async fn join(&self, _: Request<v1::NodeInfo>) -> Result<Response<v1::JoinReply>, Status> {
        Err(Status::unimplemented("not asked by edges"))
    }
}

/// Streams the members created at or after `since_ms` as instances, then stays idle.
fn members_since(
    container: Option<v1::Path>,
    members: u64,
    since_ms: Option<i64>,
) -> impl Stream<Item = Result<v1::Arrivals, Status>> {
    let instances = (1..=members).map(instance);
    let instances = instances.filter(|instance| Some(instance.creation_time.0) >= since_ms);
    let arrivals = v1::Arrivals {
        container,
        instances: instances.map(Into::into).collect(),
        complete_before_ms: Some(instance(members).creation_time.0),
        ..Default::default()
    };
    stream::iter([Ok(arrivals)]).chain(stream::pending())
}

#[tonic::async_trait]
impl observe_server::Observe for Node {
    type StreamStream = Streamed<v1::Arrivals>;

    async fn stream(
        &self,
        request: Request<v1::ObserveRequest>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        if self.is_full_of_watches.load(Ordering::Relaxed) {
            return Err(Status::resource_exhausted("too many observers at this node"));
        }
        let v1::ObserveRequest { scope, since_ms, .. } = request.into_inner();
        let members = self.members.lock().expect("no panic").0 as u64;
        if members > 0 {
            self.requests.lock().expect("no panic").push("observe".to_owned());
            return Ok(Response::new(Box::pin(members_since(scope, members, since_ms))));
        }
        let scope = Path::from(scope.expect("a scope"));
        let arrivals = self.arrivals.subscribe();
        let is_old = |arrivals: &&v1::Arrivals| arrivals.complete_before_ms < since_ms;
        let passed = match since_ms {
            Some(_) => arrivals.borrow().iter().take_while(is_old).count(),
            None => arrivals.borrow().len(),
        };
        let begins_at = arrivals.borrow().last().and_then(|last| last.complete_before_ms).unwrap_or(0) + 1;
        let first =
            v1::Arrivals { complete_before_ms: Some(since_ms.unwrap_or(begins_at)), ..Default::default() };
        let arrivals =
            stream::unfold((arrivals, scope, passed), |(mut arrivals, scope, mut passed)| async move {
                loop {
                    let next = arrivals.wait_for(|all| all.len() > passed).await.expect("the node lives")
                        [passed]
                        .clone();
                    passed += 1;
                    if next.container.clone().map(Path::from).expect("a container").is_below_or_at(&scope) {
                        return Some((Ok(next), (arrivals, scope, passed)));
                    }
                }
            });
        Ok(Response::new(Box::pin(stream::iter([Ok(first)]).chain(arrivals))))
    }
}

#[tonic::async_trait]
impl egress_server::Egress for Node {
    type StreamStream = Streamed<v1::NodeToEdge>;

    async fn stream(
        &self,
        request: Request<Streaming<v1::EdgeToNode>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let mut frames = request.into_inner();
        let (outgoing, jobs) = mpsc::channel(1);
        let node = self.clone();
        tokio::spawn(async move {
            let mut waiting_jobs = node.waiting_jobs.lock().await;
            loop {
                tokio::select! {
                    Some(job) = waiting_jobs.recv() => {
                        let frame = Ok(v1::NodeToEdge { job: Some(job) });
                        outgoing.send(frame).await.expect("an edge");
                    }
                    frame = frames.message() => match frame {
                        Ok(Some(v1::EdgeToNode { what: Some(edge_to_node::What::Result(result)) })) => {
                            node.results.send(result).await.expect("the node lives");
                        }
                        Ok(Some(_)) => {}
                        Ok(None) | Err(_) => return,
                    },
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(jobs))))
    }
}
