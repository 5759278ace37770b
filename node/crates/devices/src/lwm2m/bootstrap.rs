//! Bootstrap for devices that leave the factory with only a bootstrap server (LwM2M 1.2 Core 6.1). Such a device is
//! configured to use this SCL as its server, with its credential and the values of its profile.

use super::{
    Dropped, LwM2m,
    negotiation::{instance_of, is_same_instance, links},
    requester::{Reply, Requester, accepted, invalid, message},
};
use banyan_coap::{
    is_bootstrap_login,
    protocol::{Answer, Code, Link, Message, option},
};
use banyan_management::{
    common::Fault,
    lwm2m::{Entry, Registration, ResourcePath, Value},
};
use banyan_model::{Entity, Path};
use banyan_registry::Protocol;
use std::sync::Arc;
use tracing::{debug, info, warn};

const SERVER_ID: i64 = 1;
const LIFETIME_SECONDS: u64 = 3_600;
/// Values of Security Mode.
const PRE_SHARED_KEY: i64 = 0;
const CERTIFICATE: i64 = 2;
const NO_SECURITY: i64 = 3;
/// The Security instance for a device without Bootstrap-Discover. Its bootstrap account is usually instance 0.
const USUAL_INSTANCE: u16 = 1;

/// An identity and its key.
type PreSharedKey = (Vec<u8>, Vec<u8>);

impl LwM2m {
    pub(super) async fn bootstrap(
        self: &Arc<Self>,
        request: &Message,
        link: &Link,
        entity: Option<Entity>,
    ) -> Result<Answer, Dropped> {
        let query = request.texts(option::URI_QUERY);
        let mut registration = Registration::default();
        let parsed = registration.update(&query, &[]);
        let reject = |why: &str| Ok(self.refuse(&registration.endpoint, link, Code::BAD_REQUEST, why));
        if let Err(error) = parsed {
            return reject(&error.to_string());
        }
        let device = match self.named_device(&registration.endpoint, link, entity.as_ref()).await? {
            Ok(device) => device,
            Err(why) => return reject(why),
        };
        let share = self.bootstraps.take(&device.to_string(), 1);
        let share = share.ok_or_else(|| "too many concurrent bootstraps of this device".to_owned())?;
        let permit = Arc::clone(&self.permits)
            .try_acquire_owned()
            .map_err(|_| "too many concurrent device sessions".to_owned())?;
        let (mut profile, faults) = self.load_profile(&device).await?;
        if let Some((_, fault)) = faults.iter().find(|(setting, _)| setting.contains("bootstrap")) {
            return reject(&fault.text);
        }
        if let Some(format) = query.iter().find_map(|parameter| parameter.strip_prefix("pct=")?.parse().ok())
        {
            Arc::make_mut(&mut profile).format.get_or_insert(format);
        }
        let key = self.pre_shared_key(&device, link).await?;
        let resources = self.resources().await?;
        self.results.record_reset(&device, Protocol::Lwm2m).await.map_err(|error| error.to_string())?;
        let server = Arc::clone(self);
        let link = link.clone();
        let work = Box::pin(async move {
            let _permits = (share, permit);
            let endpoint = &registration.endpoint;
            let mut requester =
                Requester::new(&server.settings, link.clone(), &registration, profile, resources);
            let remedy = if key.is_none() && link.has_certificate() {
                "; if the device cannot reuse its private key, give it a pre-shared key in the registry"
            } else {
                ""
            };
            let why = match server.provision(&mut requester, key).await {
                Ok(Ok(())) => {
                    server.metrics.lwm2m.bootstrapped.inc();
                    return info!(endpoint, source = %link.address(), "bootstrapped an LwM2M device");
                }
                Ok(Err(Fault { code, text })) => format!("{code} {text}{remedy}"),
                Err(error) => error.to_string(),
            };
            warn!(endpoint, source = %link.address(), why, "failed to bootstrap an LwM2M device");
            server.list_rejected(endpoint, &link, &format!("bootstrap failed: {why}"));
        });
        let server = Arc::clone(self);
        Ok(Answer {
            message: Message::new(Code::CHANGED),
            on_sent: Some(Box::new(move || server.spawn(work))),
        })
    }

    /// Returns the key that the device has connected with. A device with a certificate or a bootstrap key gets its key in the
    /// registry, if any.
    async fn pre_shared_key(&self, device: &Path, link: &Link) -> Result<Option<PreSharedKey>, String> {
        if !link.has_certificate() && !is_bootstrap_login(link) {
            return Ok(link.owner().map(|owner| (owner.identity.clone(), owner.key.to_vec())));
        }
        let account = self.guard.accounts().at(device).await.map_err(|error| error.to_string())?;
        let key = account.and_then(|account| account.key_to_bootstrap());
        if key.is_none() && !link.has_certificate() {
            return Err("the device has no key to bootstrap".to_owned());
        }
        Ok(key)
    }

    async fn provision(&self, requester: &mut Requester<'_>, key: Option<PreSharedKey>) -> Reply<()> {
        let instance = accepted!(security_instance(requester).await?);
        // All values are checked before the device loses its old account.
        let entries = accepted!(self.account(requester, instance, key));
        // The device keeps the account of its bootstrap server. Some devices reject deleting an object without instances.
        for object in [0, 1] {
            if let Err(fault) = requester.call(Code::DELETE, &ResourcePath::of(&[object])).await? {
                debug!(source = %requester.link.address(), why = fault.text, "a device rejected a Bootstrap-Delete");
            }
        }
        for values in entries.chunk_by(is_same_instance) {
            accepted!(requester.send_values(Code::PUT, &instance_of(&values[0]), values).await?);
        }
        Ok(requester.send(message(Code::POST, "/bs", &ResourcePath::default())).await?.map(drop))
    }

    /// Returns the values to write, in the order of their paths.
    fn account(
        &self,
        requester: &Requester<'_>,
        instance: u16,
        key: Option<PreSharedKey>,
    ) -> Result<Vec<Entry>, Fault> {
        let Requester { link, profile, .. } = requester;
        let profile = &profile.bootstrap;
        let (uri, mode, keys) = match key {
            // The private key never leaves the device, which must use it for both accounts.
            None if link.has_certificate() => {
                (&self.secure_uri, CERTIFICATE, [link.peer_certificate(), link.server_certificate(), None])
            }
            Some((identity, key)) => {
                (&self.secure_uri, PRE_SHARED_KEY, [identity, Vec::new(), key].map(Some))
            }
            None => (&self.plain_uri, NO_SECURITY, [const { Some(Vec::new()) }; 3]),
        };
        let uri = profile
            .uri
            .as_ref()
            .or(uri.as_ref())
            .ok_or_else(|| invalid("set coap.listen or lwm2m.bootstrap.uri"))?;
        if uri.starts_with("coaps") == (mode == NO_SECURITY) {
            return Err(invalid(
                "lwm2m.bootstrap.uri: use coaps:// if and only if the device bootstraps over DTLS",
            ));
        }
        let lifetime = profile.lifetime.map_or(LIFETIME_SECONDS, |lifetime| lifetime.as_secs());
        let keys = (3..)
            .zip(keys)
            .filter_map(|(resource, key)| Some(([0, instance, resource], Value::Opaque(key?))));
        let usual = [
            ([0, instance, 0], Value::Text(uri.clone())),
            ([0, instance, 1], Value::Boolean(false)),
            ([0, instance, 2], Value::Integer(mode)),
            ([0, instance, 10], Value::Integer(SERVER_ID)),
            ([1, 0, 0], Value::Integer(SERVER_ID)),
            ([1, 0, 1], Value::Integer(lifetime.cast_signed())),
            ([1, 0, 6], Value::Boolean(true)),
            ([1, 0, 7], Value::Text(profile.binding.as_deref().unwrap_or("U").to_owned())),
        ];
        let own = profile
            .values
            .iter()
            .map(|(ids, text)| requester.entry(&ResourcePath::of(ids).to_string(), text));
        let mut entries = own.collect::<Result<Vec<_>, _>>()?;
        requester.check_types(&entries)?;
        entries.extend(
            usual.into_iter().chain(keys).map(|(ids, value)| Entry::new(ResourcePath::of(&ids), value)),
        );
        // The sort is stable, so the profile's values win.
        entries.sort_by(|a, b| a.path.cmp(&b.path));
        entries.dedup_by(|a, b| a.path == b.path);
        Ok(entries)
    }
}

/// Returns an instance of the Security object that is not the device's bootstrap account.
async fn security_instance(requester: &mut Requester<'_>) -> Reply<u16> {
    let text = requester.discover(&ResourcePath::of(&[0]), None).await?.unwrap_or_default();
    // Only the bootstrap account has no Short Server ID.
    let accounts = links("", &text).filter(|(_, attributes)| !attributes.contains(";ssid="));
    let taken: Vec<u16> =
        accounts.filter_map(|(path, _)| path.ids().strip_prefix(&[0])?.first().copied()).collect();
    Ok(match requester.profile.bootstrap.security_instance {
        Some(instance) if taken.contains(&instance) => {
            Err(invalid(format!("lwm2m.bootstrap.security_instance: /0/{instance} is the bootstrap account")))
        }
        Some(instance) => Ok(instance),
        None if taken.is_empty() => {
            warn!(source = %requester.link.address(), "a device did not list its bootstrap account; writing /0/1, unless lwm2m.bootstrap.security_instance is set");
            Ok(USUAL_INSTANCE)
        }
        None => (0..u16::MAX)
            .find(|instance| !taken.contains(instance))
            .ok_or_else(|| invalid("the Security object is full")),
    })
}
