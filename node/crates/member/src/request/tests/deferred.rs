//! Asynchronous requests: stored before anything is checked and executed once; a repeated request gets the stored
//! response.

use super::*;
use banyan_model::{deferred, outbox::Message, primitive::Correlation};

fn later(mut request: RequestPrimitive, id: &str) -> RequestPrimitive {
    request.correlation = Some(Correlation { id: id.to_owned(), contact: None });
    request
}

impl Node {
    /// Does the dispatcher's work for the SCL's own request with correlationID `id`: executes it and returns the
    /// outcome.
    async fn carry_out(&self, id: &str) -> ResponsePrimitive {
        let place = deferred::place(&Entity("/m2m".to_owned()), id);
        let shard = self.shards.owner(&place).unwrap();
        let entries = shard.outbox(&place, 10).unwrap();
        let [entry] = entries.as_slice() else { panic!("{entries:?}") };
        let Message::CarryOut { request } = &entry.message else { panic!("{entry:?}") };
        let request = convert::request_from_bytes(request.clone()).unwrap();
        let known = shard.deferred(&place).unwrap().unwrap();
        let as_id = deferred::request_id(shard.id(), &known);
        let deadline = Instant::now() + Duration::from_secs(10);
        // The second call simulates a new leader that has no record of the first.
        let first = self.router.carry_out(as_id, request.clone(), deadline).await.unwrap();
        let second = self.router.carry_out(as_id, request, deadline).await.unwrap();
        assert_eq!(first, second, "executed once");
        let answer = convert::response_to_bytes(&first);
        let answered = Operation::Answered { place, sequence: entry.sequence, answer };
        assert_eq!(shard.operate(answered).await.unwrap().status, StatusCode::Ok);
        first
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_is_accepted_and_executed_once_and_a_retry_gets_its_response() {
    let node = Node::leading(4, |_, _| {}).await;
    node.create_container("c").await;
    let create = later(create_instance("c", "one"), "9001");
    let accepted = node.ask(&create).await;
    assert_eq!((accepted.status, accepted.body), (StatusCode::Accepted, Body::None));
    assert_eq!(node.ask(&create).await.status, StatusCode::Accepted, "while the request is pending");
    let response = node.carry_out("9001").await;
    assert_eq!(response.status, StatusCode::Created, "{}", response.info);
    assert_eq!(node.ask(&create).await, response);
    let instances = node.ask(&retrieve("/containers/c/contentInstances")).await;
    assert_eq!(representation(instances).long("currentNrOfInstances"), Some(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_of_a_root_collection_without_a_name_is_named_once() {
    let node = Node::leading(4, |_, _| {}).await;
    let body = Body::Representation(Representation::new(ResourceType::Container));
    let create = later(request(Method::Create, "/containers", body), "9001");
    assert_eq!(node.ask(&create).await.status, StatusCode::Accepted);
    let response = node.carry_out("9001").await;
    assert_eq!(response.status, StatusCode::Created, "{}", response.info);
    assert_eq!(node.ask(&create).await, response);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_is_reported_in_the_later_response() {
    let node = Node::leading(2, |_, _| {}).await;
    let mut missing = later(retrieve("/containers/missing"), "9001");
    missing.requesting_entity = Entity("/m2m".to_owned());
    assert_eq!(node.ask(&missing).await.status, StatusCode::Accepted);
    assert_eq!(node.carry_out("9001").await.status, StatusCode::NotFound);
    assert_eq!(node.ask(&missing).await.status, StatusCode::NotFound);

    let other = later(retrieve("/containers/other"), "9001");
    let refused = node.ask(&other).await;
    assert_eq!(refused.status, StatusCode::Conflict);
    assert!(refused.info.starts_with("X-etsi-correlationID"), "{}", refused.info);

    let mut stranger = missing;
    stranger.requesting_entity = Entity("/m2m/applications/stranger".to_owned());
    assert_eq!(node.ask(&stranger).await.status, StatusCode::Accepted, "correlationIDs are scoped by entity");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_beyond_the_storage_limit_is_rejected_with_retry_after() {
    let node = Node::leading(1, |_, router| router.async_limits.entity.entries_max = 1).await;
    assert_eq!(node.ask(&later(retrieve("/containers/a"), "1")).await.status, StatusCode::Accepted);
    let full = node.ask(&later(retrieve("/containers/b"), "2")).await;
    assert_eq!(full.status, StatusCode::ServiceUnavailable);
    assert!(full.retry_after_ms.is_some() && full.info.starts_with("X-etsi-correlationID"), "{}", full.info);
}
