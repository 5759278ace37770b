//! The cost and the durability of changes to a large persistent session.

use super::{ACCEPTED, Device, Node, Running, address, container, packet, start, text};
use banyan_model::{Path, readings::MeasuredInstance};
use banyan_proto::v1::{ObserveRequest, observe_client::ObserveClient};
use tonic::transport::Endpoint;

/// Sends a CONNECT for a persistent session.
async fn connect(edge: &Running) -> Device {
    Device::connect_with(address(edge), &[4, 0, 0, 60], &["display"]).await
}

/// Returns the name of the container and the content of everything that edges have written for sessions.
async fn session_writes(node: &Node) -> Vec<(String, String)> {
    let sessions = container("containers/$mqtt");
    let marker = format!("marker {}", rand::random::<u64>());
    node.arrive(&sessions, &marker, false);
    let endpoint = Endpoint::from_shared(format!("http://{}", node.address)).expect("an address");
    let mut client = ObserveClient::new(endpoint.connect().await.expect("a node"));
    let request = ObserveRequest { scope: Some((&sessions).into()), since_ms: Some(0), ..Default::default() };
    let mut stream = client.stream(request).await.expect("a watch").into_inner();
    let mut writes = Vec::new();
    loop {
        let arrivals = stream.message().await.expect("a message").expect("the marker");
        let path = arrivals.container.map(Path::from).unwrap_or_default();
        for instance in arrivals.instances {
            let content = MeasuredInstance::try_from(instance).expect("an instance").content;
            let content = String::from_utf8(content.bytes.to_vec()).expect("text");
            if content == marker {
                return writes;
            }
            writes.push((path.name().expect("a container").to_owned(), content));
        }
    }
}

#[tokio::test]
async fn subscribing_one_topic_at_a_time_does_not_rewrite_the_whole_session() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start(&node).await;
    let mut device = connect(&edge).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    for number in 0..200 {
        assert_eq!(device.subscribe(&format!("home/t{number}"), 1).await, 1);
    }
    let writes = session_writes(&node).await;
    let written: usize = writes.iter().map(|(_, content)| content.matches("\"filter\"").count()).sum();
    // Rewriting the whole session after each SUBSCRIBE would write 20,100 subscriptions.
    assert!((200..5_000).contains(&written), "{written} subscriptions were written");
}

#[tokio::test]
async fn every_confirmed_change_of_a_large_session_survives_its_edge() {
    let node = Node::without_map().await;
    node.publish_map();
    let first = start(&node).await;
    let second = start(&node).await;
    let mut device = connect(&first).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    for number in 0..40 {
        assert_eq!(device.subscribe(&format!("home/t{number}"), 1).await, 1);
    }
    // Replaces one subscription with another until both changes are stored only in the amendment, the record of recent
    // changes next to the session document.
    let mut number = 0;
    loop {
        device.send(&packet(0xa2, &[&[0, 10], &text(&format!("home/t{number}"))])).await;
        assert_eq!(device.answer().await, Some([0xb0, 2, 0, 10]));
        assert_eq!(device.subscribe(&format!("home/new{number}"), 1).await, 1);
        let (name, content) = session_writes(&node).await.pop().expect("a write");
        if name == "amendment" && content.contains(&format!("\"home/t{number}\"")) {
            break;
        }
        number += 1;
        assert!(number < 39, "no amendment was written");
    }
    first.task.abort();
    assert_eq!(device.packet().await, None);
    for name in [format!("t{number}"), format!("new{number}"), "t39".to_owned()] {
        node.arrive(&container(&format!("applications/home/containers/{name}")), "1", false);
    }

    let mut device = connect(&second).await;
    assert_eq!(device.answer().await, Some([0x20, 2, 1, 0]), "the session is present");
    let mut messages = [device.message().await.1, device.message().await.1];
    messages.sort();
    assert_eq!(messages, [format!("home/new{number} 1"), "home/t39 1".to_owned()]);
    device.send(&[0xc0, 0]).await;
    assert_eq!(device.packet().await, Some(vec![0xd0, 0]), "the removed subscription delivers nothing");
}
