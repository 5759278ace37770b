//! Bootstrap for devices that leave the factory with only a bootstrap server. Such a device is configured to use this
//! SCL as its server, with the key that it connected with.

use super::{LwM2m, registrations::short_name};
use banyan_coap::protocol::{Answer, Code, Link, Message, option};
use banyan_management::lwm2m::{Registration, TLV, Value, tlv};
use banyan_model::Entity;
use banyan_registry::Protocol;
use std::sync::Arc;
use tracing::{info, warn};

const SERVER_ID: i64 = 1;
const LIFETIME_SECONDS: i64 = 3_600;
/// Values of Security Mode.
const PRE_SHARED_KEY: i64 = 0;
const NO_SECURITY: i64 = 3;

impl LwM2m {
    pub(super) fn bootstrap(
        self: &Arc<Self>,
        request: &Message,
        link: &Link,
        entity: Option<Entity>,
    ) -> Answer {
        let mut registration = Registration::default();
        if let Err(error) = registration.update(&request.texts(option::URI_QUERY), &[]) {
            return self.refuse(&registration.endpoint, link, Code::BAD_REQUEST, &error.to_string());
        }
        let endpoint = registration.endpoint;
        let device = match self.device_of(&short_name(&endpoint), entity) {
            Ok(device) => device,
            Err(why) => return self.refuse(&endpoint, link, Code::BAD_REQUEST, why),
        };
        let server = Arc::clone(self);
        let link = link.clone();
        let work = async move {
            let Ok(_permit) = server.permits.try_acquire() else { return };
            let bootstrap = async {
                server
                    .results
                    .record_reset(&device, Protocol::Lwm2m)
                    .await
                    .map_err(|error| error.to_string())?;
                server.write_account(&link).await
            };
            match bootstrap.await {
                Ok(()) => {
                    server.metrics.lwm2m.bootstrapped.inc();
                    info!(endpoint, source = %link.address(), "bootstrapped an LwM2M device");
                }
                Err(why) => {
                    warn!(endpoint, source = %link.address(), why, "failed to bootstrap an LwM2M device")
                }
            }
        };
        Answer {
            message: Message::new(Code::CHANGED),
            on_sent: Some(Box::new(move || drop(tokio::spawn(work)))),
        }
    }

    async fn write_account(&self, link: &Link) -> Result<(), String> {
        let (uri, mode, identity, key) = match link.owner() {
            Some(owner) => (&self.secure_uri, PRE_SHARED_KEY, owner.identity.clone(), owner.key.to_vec()),
            None => (&self.plain_uri, NO_SECURITY, Vec::new(), Vec::new()),
        };
        let security = [
            (0, Value::Text(uri.clone().ok_or("coap.listen is not set")?)),
            (1, Value::Boolean(false)),
            (2, Value::Integer(mode)),
            (3, Value::Opaque(identity)),
            (4, Value::Opaque(Vec::new())),
            (5, Value::Opaque(key)),
            (10, Value::Integer(SERVER_ID)),
        ];
        let server = [
            (0, Value::Integer(SERVER_ID)),
            (1, Value::Integer(LIFETIME_SECONDS)),
            (6, Value::Boolean(true)),
            (7, Value::Text("U".to_owned())),
        ];
        // The device keeps the account of its bootstrap server, which is instance 0.
        for (code, path, resources) in [
            (Code::DELETE, "0", &[][..]),
            (Code::DELETE, "1", &[]),
            (Code::PUT, "0/1", &security),
            (Code::PUT, "1/0", &server),
            (Code::POST, "bs", &[]),
        ] {
            let mut request = Message::new(code);
            path.split('/').for_each(|segment| request.add(option::URI_PATH, segment));
            if !resources.is_empty() {
                request.set_number(option::CONTENT_FORMAT, TLV);
                request.payload = tlv::write(resources).into();
            }
            let response =
                link.exchange(request, self.limits).await.map_err(|error| format!("/{path}: {error}"))?;
            if !response.code.is_success() && code != Code::DELETE {
                return Err(format!("/{path}: {}", response.code));
            }
        }
        Ok(())
    }
}
