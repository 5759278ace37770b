//! The demo: a sample ETSI M2M scenario, run against a live SCL. Prints every request with its real response, and fails
//! at the first unexpected response.
//!
//! The parties are an energy supplier's network application (mIa), a gateway at a customer's site that registers as an
//! SCL (mId), and a manufacturer's network application. The demo acts as all of them, so the SCL must trust `From`
//! (open mode). The heating and the smart meter are device applications: they register with the gateway over dIa and
//! are not visible to the network. Creating an `application` below an scl would be FORBIDDEN here (the request would
//! arrive over mId; only an announcement may be created there), so the gateway stores their measurements in containers
//! below its own scl.
//!
//! Names carry a random suffix, so the demo can be repeated and several people can run it concurrently. A run that
//! completes deletes its resources; a run that fails leaves them for inspection until they expire.
//!
//! In reading order: the scenario below, `gateway` for the part with a real gateway, `device` and `sensor` for the
//! TR-069 and LwM2M devices, `body` for the request bodies, `step` for one request and its expected response,
//! `listener` for the application that receives notifications, `print` for the output.

pub use crate::renamed::roles::demo::*;

mod body;
mod device;
mod gateway;
mod listener;
mod print;
mod sensor;
mod step;

#[cfg(test)]
mod tests;

pub use gateway::Participant;

use banyan_http::SendError;
use futures_util::future::LocalBoxFuture;
use listener::Listener;
use print::Printer;
use rand::RngExt;
use rand::distr::Alphanumeric;
use std::{io, net::SocketAddr, time::Duration};
use step::{JSON, Request, StepRunner, TEXT, XML};

/// Reason why the demo failed.
#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    /// The address is not `http://host[:port]/path`.
    #[error("invalid URL {given:?}; expected the URL of an sclBase, such as http://127.0.0.1:8080/m2m")]
    Address {
        /// The given address.
        given: String,
    },
    /// The demo cannot listen for notifications.
    #[error("failed to listen on the loopback interface")]
    Listen(#[source] io::Error),
    /// The output could not be written.
    #[error("failed to write the output")]
    Print(#[from] io::Error),
    /// A request received no response.
    #[error("{step}: no response")]
    NoAnswer {
        /// The step.
        step: String,
        /// The cause.
        #[source]
        source: SendError,
    },
    /// A response differs from the one that the standard requires.
    #[error("{step}: expected {expected}, got {answer}")]
    Unexpected {
        /// The step.
        step: String,
        /// The statuses that were expected.
        expected: String,
        /// Status and body of the response.
        answer: String,
    },
    /// The subscriber did not receive the expected notification.
    #[error("{step}: expected {expected} within {waited:?}, got {heard}")]
    NotNotified {
        /// The step.
        step: String,
        /// The expected notification.
        expected: String,
        /// The received notifications.
        heard: String,
        /// Time spent waiting.
        waited: Duration,
    },
}

/// Timeouts of the demo.
#[derive(Clone, Copy, Debug)]
struct Timeouts {
    /// For a notification of a measurement.
    notification: Duration,
    /// For a changed accessRight to take effect everywhere; permissions are cached for at most a second.
    right: Duration,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts { notification: Duration::from_secs(10), right: Duration::from_secs(3) }
    }
}

/// Runs the scenario against the SCL whose sclBase is `base_url` (`http://127.0.0.1:8080/m2m`), which must be in open
/// mode and able to reach this machine's loopback interface. Prints to standard output, in color on a terminal unless
/// `NO_COLOR` is set. If `gateway` is given, the gateway part of the scenario follows.
///
/// # Errors
/// [`DemoError`]: the first step that did not behave as the standard specifies.
pub fn play<'a>(
    base_url: &'a str,
    gateway: Option<&'a Participant>,
) -> LocalBoxFuture<'a, Result<(), DemoError>> {
    play_with(base_url, gateway, None)
}

/// Runs the same scenario as `play`, followed by the device management part. `devices` is the address at which an edge
/// of the SCL accepts managed devices without passwords.
///
/// # Errors
/// [`DemoError`].
pub fn play_with<'a>(
    base_url: &'a str,
    gateway: Option<&'a Participant>,
    devices: Option<SocketAddr>,
) -> LocalBoxFuture<'a, Result<(), DemoError>> {
    play_with_ports(base_url, gateway, DevicePorts { cwmp: devices, coap: None })
}

/// The addresses at which an edge accepts devices without passwords. A simulated device takes part for each address
/// that is set.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DevicePorts {
    pub(super) cwmp: Option<SocketAddr>,
    pub(super) coap: Option<SocketAddr>,
}

pub(super) fn play_with_ports<'a>(
    base_url: &'a str,
    gateway: Option<&'a Participant>,
    ports: DevicePorts,
) -> LocalBoxFuture<'a, Result<(), DemoError>> {
    Box::pin(perform(base_url, gateway, ports, Printer::stdout(), Timeouts::default()))
}

/// Paths of the parties' resources; their names end in the random suffix of this run.
struct Parties {
    base: String,
    suffix: String,
}

impl Parties {
    fn supplier(&self) -> String {
        format!("{}/applications/supplier-{}", self.base, self.suffix)
    }

    fn manufacturer(&self) -> String {
        format!("{}/applications/manufacturer-{}", self.base, self.suffix)
    }

    fn gateway(&self) -> String {
        format!("{}/scls/gateway-{}", self.base, self.suffix)
    }
}

/// The last segment of a path.
fn id(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// Measurements of the smart meter, in sending order.
const MEASUREMENTS: [&str; 3] = ["12.1 kWh", "12.4 kWh", "12.9 kWh"];

async fn perform(
    base_url: &str,
    gateway: Option<&Participant>,
    ports: DevicePorts,
    printer: Printer,
    timeout: Timeouts,
) -> Result<(), DemoError> {
    let mut player = StepRunner::new(base_url, printer)?;
    let suffix = rand::rng().sample_iter(Alphanumeric).take(5).map(char::from).collect::<String>();
    let cast = Parties { base: player.base().to_owned(), suffix: suffix.to_lowercase() };
    let mut listener = Listener::start().await.map_err(DemoError::Listen)?;

    register(&mut player, &cast).await?;
    keep_measurements(&mut player, &cast).await?;
    notify(&mut player, &cast, &mut listener, timeout).await?;
    refuse_and_grant(&mut player, &cast, timeout).await?;
    clean_up(&mut player, &cast).await?;
    if let Some(gateway) = gateway {
        gateway::play(&mut player, &cast, gateway, timeout).await?;
    }
    if let Some(edge) = ports.cwmp {
        device::play(&mut player, &cast, edge, timeout).await?;
    }
    if let Some(edge) = ports.coap {
        sensor::play(&mut player, &cast, edge, timeout).await?;
    }
    player.say("The demo is complete: every response was as expected.")?;
    Ok(())
}

async fn register(player: &mut StepRunner, cast: &Parties) -> Result<(), DemoError> {
    let supplier = cast.supplier();
    let gateway = cast.gateway();
    let applications = format!("{}/applications", cast.base);
    player.begin(
        "The energy supplier's network application registers",
        "It creates an application resource in the network's SCL over mIa. From identifies the requestingEntity; \
         from now on, the supplier sends this resource's URI in it.",
    )?;
    let body = body::application(id(&supplier));
    player.expect(&[201], Request::post(&supplier, &applications, XML, body)).await?;

    player.begin(
        "The customer's gateway registers its SCL",
        "It creates an scl resource over mId: link is its own sclBase, mgmtProtocolType is mandatory. Its device \
         applications, heating and smart meter, are registered with the gateway over dIa; the network does not see them.",
    )?;
    let body = body::scl(id(&gateway));
    player.expect(&[201], Request::post(&gateway, &format!("{}/scls", cast.base), XML, body)).await?;
    Ok(())
}

async fn keep_measurements(player: &mut StepRunner, cast: &Parties) -> Result<(), DemoError> {
    let supplier = cast.supplier();
    let gateway = cast.gateway();
    player.begin(
        "The gateway defines the permissions",
        "An accessRight holds permissions for the resources that refer to it, and selfPermissions for itself. The \
         gateway has all permissions, and the supplier has READ. To anyone else, the resources appear not to exist.",
    )?;
    let body = body::access_right(Some("metering"), &gateway, &[&supplier]);
    let rights = format!("{gateway}/accessRights");
    player.expect(&[201], Request::post(&gateway, &rights, XML, body)).await?;

    for device in ["heating", "smart-meter"] {
        player.begin(
            &format!("The gateway creates a container for the {device}"),
            "An application below an scl would be FORBIDDEN: only announcements are allowed there. The devices' \
             measurements go into containers below the gateway's scl. accessRightID refers to the accessRight, and \
             the SCL keeps the newest 100 instances.",
        )?;
        let body = body::container(device, &format!("{rights}/metering"));
        player.expect(&[201], Request::post(&gateway, &format!("{gateway}/containers"), XML, body)).await?;
    }

    player.begin(
        "The heating sends a measurement",
        "A contentInstance, here as XML; the SCL assigns its name.",
    )?;
    let instances = format!("{gateway}/containers/heating/contentInstances");
    let body = body::content_instance("21.5 Cel");
    player.expect(&[201], Request::post(&gateway, &instances, XML, body)).await?;
    Ok(())
}

async fn notify(
    player: &mut StepRunner,
    cast: &Parties,
    listener: &mut Listener,
    timeout: Timeouts,
) -> Result<(), DemoError> {
    let supplier = cast.supplier();
    let gateway = cast.gateway();
    let instances = format!("{gateway}/containers/smart-meter/contentInstances");
    player.begin(
        "The supplier subscribes to the smart meter",
        "A subscription needs READ on the subscribed resource. contact is the URL at which this demo listens.",
    )?;
    let body = body::subscription("watch", &listener.contact());
    player.expect(&[201], Request::post(&supplier, &format!("{instances}/subscriptions"), XML, body)).await?;

    let [first, second, third] = MEASUREMENTS;
    player.begin("The smart meter sends XML", "The same kind of instance as the heating's.")?;
    let body = body::content_instance(first);
    player.expect(&[201], Request::post(&gateway, &instances, XML, body)).await?;
    player.begin("The smart meter sends JSON", "The same resource as JSON; the response is JSON too.")?;
    let body = body::content_instance_json(second);
    player.expect(&[201], Request::post(&gateway, &instances, JSON, body)).await?;
    player
        .begin("The smart meter sends raw content", "With any other media type, the body is the content.")?;
    player.expect(&[201], Request::post(&gateway, &instances, TEXT, third.to_owned())).await?;

    player.begin(
        "The supplier is notified",
        "The SCL posts a notification for each change, or one for several; its representation is base64, shown decoded. \
         Notifications are delivered at least once and in order.",
    )?;
    player.expect_notifications(listener, &MEASUREMENTS, timeout.notification).await
}

async fn refuse_and_grant(
    player: &mut StepRunner,
    cast: &Parties,
    timeout: Timeouts,
) -> Result<(), DemoError> {
    let supplier = cast.supplier();
    let gateway = cast.gateway();
    let manufacturer = cast.manufacturer();
    let instances = format!("{gateway}/containers/smart-meter/contentInstances");
    let latest = format!("{instances}/latest");

    player.begin(
        "The meter's manufacturer registers",
        "Another network application, with no permissions here.",
    )?;
    let body = body::application(id(&manufacturer));
    let applications = format!("{}/applications", cast.base);
    player.expect(&[201], Request::post(&manufacturer, &applications, XML, body)).await?;

    player.begin(
        "The manufacturer is denied access",
        "It has no permission at all, so it may not even learn that the container exists: STATUS_NOT_FOUND.",
    )?;
    player.expect(&[404], Request::get(&manufacturer, &latest)).await?;

    player.begin(
        "The supplier may not write",
        "It has a permission, but not CREATE, so it may see the resource and gets STATUS_PERMISSION_DENIED (401).",
    )?;
    player.expect(&[401], Request::post(&supplier, &instances, TEXT, "0 kWh".to_owned())).await?;

    player.begin(
        "The gateway grants the manufacturer READ",
        "An UPDATE of the accessRight, which selfPermissions allow. It applies to every resource that refers to it.",
    )?;
    let body = body::access_right(None, &gateway, &[&supplier, &manufacturer]);
    let right = format!("{gateway}/accessRights/metering");
    player.expect(&[200, 204], Request::put(&gateway, &right, XML, body)).await?;

    player.begin(
        "The manufacturer reads the latest measurement",
        "Permissions are cached for at most a second, so the request may need a retry.",
    )?;
    player.until(200, Request::get(&manufacturer, &latest), timeout.right).await?;

    player
        .begin("The manufacturer reads the raw content", "The content of an instance has its own address.")?;
    let response = player.expect(&[200], Request::get(&manufacturer, &format!("{latest}/content"))).await?;
    let [.., last] = MEASUREMENTS;
    player.compare(&response, last)
}

async fn clean_up(player: &mut StepRunner, cast: &Parties) -> Result<(), DemoError> {
    let supplier = cast.supplier();
    let gateway = cast.gateway();
    let manufacturer = cast.manufacturer();
    player.begin(
        "All parties deregister",
        "The subscription is deleted first, or its subscriber would get a final notification. Deleting the scl also \
         deletes the accessRights and containers below it.",
    )?;
    let watch = format!("{gateway}/containers/smart-meter/contentInstances/subscriptions/watch");
    for (from, path) in
        [(&supplier, &watch), (&gateway, &gateway), (&manufacturer, &manufacturer), (&supplier, &supplier)]
    {
        player.expect(&[200, 204], Request::delete(from, path)).await?;
    }
    Ok(())
}
