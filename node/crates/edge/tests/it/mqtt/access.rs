//! Connections of clients that lose their access or exceed a limit.

use super::{ACCEPTED, Device, Node, Running, address, start_with, until_ready};
use banyan_edge::Config;
use banyan_model::StatusCode;

const HOME: &str = "/m2m/applications/home";

fn token(letter: char) -> String {
    format!("bny_{}", letter.to_string().repeat(42) + "A")
}

/// Starts an edge that requires credentials, and a node that knows `token('A')` for the application `home`.
async fn start_closed(change: impl FnOnce(&mut Config)) -> (Node, Running) {
    let node = Node::without_map().await;
    node.publish_map();
    node.token(&token('A'), HOME);
    let edge = start_with(&node, |config| {
        config.open = false;
        config.plaintext_credentials = true;
        config.mqtt.listen = Some(([127, 0, 0, 1], 0).into());
        change(config);
    })
    .await;
    until_ready(&edge).await;
    (node, edge)
}

#[tokio::test]
async fn a_deleted_application_is_not_recreated_by_its_open_connection() {
    let (node, edge) = start_closed(|_| {}).await;
    let registrations =
        || node.requests().iter().filter(|line| line.starts_with("Create /applications ")).count();
    let fields = ["plug", "state", "offline", "any", &token('A')];
    let mut device = Device::connect(address(&edge), 0xc4, &fields).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    // The instance and the container of the first message find no application.
    node.answer_writes(&[StatusCode::NotFound; 2]);
    device.publish(1, "power", "1").await;
    assert_eq!(device.answer().await, Some([0x40, 2, 0, 1]));
    assert_eq!(registrations(), 1);
    // A container that is missing alone is created.
    node.answer_writes(&[StatusCode::NotFound]);
    device.publish(2, "energy", "1").await;
    assert_eq!(device.answer().await, Some([0x40, 2, 0, 2]));

    node.answer_writes(&[StatusCode::NotFound; 2]);
    device.publish(3, "power", "2").await;
    assert_eq!(device.answer().await, None, "the connection closes without an acknowledgement");
    // A new connection with the same ID is accepted only after the will of the old one.
    let mut device = Device::connect(address(&edge), 0xc0, &["plug", "any", &token('A')]).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    assert_eq!(registrations(), 1);
    assert!(!node.requests().iter().any(|line| line.contains("/state/")), "the will is not published");
}
