//! The second half of the scenario, with a real gateway: a GSCL that has registered at the SCL on its own. Its device
//! application talks only to the gateway (dIa); all others talk to the SCL in the network (mIa).

use super::{
    DemoError, Parties, Timeouts, body, id,
    step::{Request, StepRunner, TEXT, XML},
};

/// A gateway that takes part in the demo.
#[derive(Clone, Debug)]
pub struct Participant {
    /// `http://host:port` of the gateway's dIa.
    pub origin: String,
    /// Path of the gateway's sclBase.
    pub base: String,
    /// The gateway's SCL-ID.
    pub id: String,
    /// SCL-ID of the SCL in the network.
    pub nscl_id: String,
    /// Origin at which other SCLs address the gateway.
    pub public_uri: String,
    /// securityConnectionId of the gateway's service connection.
    pub service_connection: String,
}

/// A measurement of the device application, and an unsolicited message that it sends.
const MEASURED: &str = "48.2 kWh";
const SENT: &str = "meter cover open";

pub(super) async fn play(
    player: &mut StepRunner,
    cast: &Parties,
    gateway: &Participant,
    timeout: Timeouts,
) -> Result<(), DemoError> {
    let network = player.origin().to_owned();
    let meter = format!("{}/applications/meter-{}", gateway.base, cast.suffix);
    let reader = format!("{}/applications/reader-{}", cast.base, cast.suffix);
    let scl = format!("{}/scls/{}", cast.base, gateway.id);

    player.begin(
        "A gateway has registered automatically",
        &format!(
            "It was provisioned with a root key (Kmr). Over TLS-PSK with Kmr it set up service connection {}, whose key (Kmc) \
             both sides derived from that channel. All further mId traffic uses TLS-PSK with Kmc.",
            gateway.service_connection
        ),
    )?;
    player.until(200, Request::get(&scl, &scl), timeout.right).await?;
    player.begin(
        "The gateway is reachable",
        "This is its scl, and link is its own sclBase. It accepts no inbound connections, so its m2mPoc is a \
         communicationChannel that it polls, which makes it ONLINE.",
    )?;
    player.until(200, Request::get(&scl, &scl), timeout.right).await?;
    player.begin(
        "The gateway maintains the reverse resource",
        "The local scl that represents this SCL, in the gateway's own tree.",
    )?;
    player.switch_scl(&gateway.origin);
    let reverse = format!("{}/scls/{}", gateway.base, gateway.nscl_id);
    player.expect(&[200], Request::get(&gateway.base, &reverse)).await?;

    player.begin(
        "A meter registers with the gateway",
        "A device application, over dIa: the network does not see it.",
    )?;
    let applications = format!("{}/applications", gateway.base);
    player.expect(&[201], Request::post(&meter, &applications, XML, body::application(id(&meter)))).await?;
    player.begin(
        "The meter grants READ to a network application",
        "A permission holder at another SCL is identified by its absolute URI.",
    )?;
    let rights = format!("{meter}/accessRights");
    let right = body::access_right(Some("metering"), &meter, &[&format!("{network}{reader}")]);
    player.expect(&[201], Request::post(&meter, &rights, XML, right)).await?;
    let container = body::container("readings", &format!("{rights}/metering"));
    player.expect(&[201], Request::post(&meter, &format!("{meter}/containers"), XML, container)).await?;
    player.begin("The meter writes a measurement", "Into its own container, at the gateway.")?;
    let readings = format!("{meter}/containers/readings/contentInstances");
    player.expect(&[201], Request::post(&meter, &readings, TEXT, MEASURED.to_owned())).await?;

    player.switch_scl(&network);
    player.begin(
        "A network application registers",
        "With the SCL in the network; it never contacts the gateway directly.",
    )?;
    let applications = format!("{}/applications", cast.base);
    player.expect(&[201], Request::post(&reader, &applications, XML, body::application(id(&reader)))).await?;
    player.begin(
        "The application reads the meter through the network's SCL",
        "The path starts with the gateway's SCL-ID. The request travels through the channel, the gateway checks its own \
         permissions, and the complete response comes back.",
    )?;
    let below = readings.strip_prefix(&gateway.base).unwrap_or(&readings);
    let latest = format!("/{}{below}/latest/content", gateway.id);
    let response = player.until(200, Request::get(&reader, &latest), timeout.notification).await?;
    player.compare(&response, MEASURED)?;

    player.begin(
        "The network application creates an inbox",
        "The meter, identified by its absolute URI, may CREATE in it.",
    )?;
    let rights = format!("{reader}/accessRights");
    let right = body::inbox_right("inbox", &reader, &format!("{}{meter}", gateway.public_uri));
    player.expect(&[201], Request::post(&reader, &rights, XML, right)).await?;
    let container = body::container("inbox", &format!("{rights}/inbox"));
    player.expect(&[201], Request::post(&reader, &format!("{reader}/containers"), XML, container)).await?;

    player.switch_scl(&gateway.origin);
    player.begin(
        "The meter writes to the inbox through its gateway",
        "Again by path, now with the SCL-ID of the network's SCL: the gateway forwards the request over mId.",
    )?;
    let inbox = format!("{reader}/containers/inbox/contentInstances");
    let below = inbox.strip_prefix(&cast.base).unwrap_or(&inbox);
    let onward = format!("/{}{below}", gateway.nscl_id);
    player.expect(&[201], Request::post(&meter, &onward, TEXT, SENT.to_owned())).await?;
    player.switch_scl(&network);
    player.begin("The network application reads the message", "From its own container.")?;
    let response = player.expect(&[200], Request::get(&reader, &format!("{inbox}/latest/content"))).await?;
    player.compare(&response, SENT)?;

    player.begin("Both applications deregister", "The gateway stays registered until it is stopped.")?;
    player.expect(&[200, 204], Request::delete(&reader, &reader)).await?;
    player.switch_scl(&gateway.origin);
    player.expect(&[200, 204], Request::delete(&meter, &meter)).await?;
    player.switch_scl(&network);
    Ok(())
}
