//! The exporter, an MQTT subscriber and a webhook, each of which must receive its values on the day of their arrival.

use std::collections::BTreeSet;
use std::fs;

use banyan_testkit::mqtt::connect_packet;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::credentials::EXPORT_TOKEN;
use super::ledger::{self, Value};
use super::site::Site;
use crate::mqtt::{Connection, QoS};
use crate::oracle::Answer;
use crate::process::POLL;
use crate::reference::TIMEOUT;
use crate::subscriber::Notification;

pub(super) struct Consumers {
    /// One persistent session for the whole run.
    subscriber: Connection,
}

impl Consumers {
    pub(super) async fn new(site: &Site) -> Consumers {
        let mut subscriber = connect(site).await;
        subscriber.subscribe("+/data", QoS::AtLeastOnce).await.expect("the filter is accepted");
        Consumers { subscriber }
    }

    pub(super) async fn reconnect(&mut self, site: &Site) {
        self.subscriber = connect(site).await;
        assert!(self.subscriber.has_session, "day {}: the subscriber's session is lost", site.day);
    }

    pub(super) async fn check(&mut self, site: &Site, values: &[Value]) -> Result<(), String> {
        let subscribed = values.iter().filter(|value| value.container.ends_with("/data"));
        receive_all("the MQTT subscriber", subscribed, async || {
            let message = self.subscriber.receive().await.expect("the subscriber stays connected");
            self.subscriber.acknowledge(&message).await.expect("the subscriber stays connected");
            vec![message.payload]
        })
        .await?;
        receive_all("the webhook", values.iter().filter(|value| value.has_webhook), async || {
            sleep(POLL).await;
            site.installation.contact.subscriber.take().iter().flat_map(Notification::contents).collect()
        })
        .await?;
        let export = format!("export # --run cat --position export.position --token-file {EXPORT_TOKEN}");
        let histories: Vec<_> =
            values.iter().map(|value| vec![value.to_write(Answer::Acknowledged)]).collect();
        ledger::check(&histories, &site.installation.banyan(&export))
            .map_err(|why| format!("the export differs from the day's values: {why}"))
    }
}

async fn connect(site: &Site) -> Connection {
    let token = fs::read_to_string(site.installation.edges[0].file("token")).expect("init wrote a token");
    let connect = connect_packet(&[4, 0xc0, 0, 0], &["dashboard", "operator", token.trim()]);
    let stream = TcpStream::connect(site.mqtt[1].address).await.expect("the tunnel is open");
    Connection::start(stream, &connect).await.expect("the subscriber is accepted")
}

/// Waits until each value has arrived at least once.
async fn receive_all(
    consumer: &str,
    values: impl Iterator<Item = &Value>,
    mut receive: impl AsyncFnMut() -> Vec<String>,
) -> Result<(), String> {
    let mut missing: BTreeSet<&str> = values.map(|value| value.content.as_str()).collect();
    let all = async {
        while !missing.is_empty() {
            for content in receive().await {
                missing.remove(content.as_str());
            }
        }
    };
    let outcome = timeout(TIMEOUT, all).await;
    outcome.map_err(|_| format!("{consumer} lacks {} values, such as {:?}", missing.len(), missing.first()))
}
