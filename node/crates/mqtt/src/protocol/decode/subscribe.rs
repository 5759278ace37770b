//! Decodes SUBSCRIBE and UNSUBSCRIBE (3.8, 3.10).

use super::properties;
use crate::protocol::{
    Fault, Packet, QoS, RetainedWanted, Subscription, connect::Dialect, properties::Owner, reader::Reader,
};
use std::num::NonZeroU32;

// The subscription options. MQTT 3 has only the QoS.
const QOS: u8 = 0x03;
const NO_LOCAL: u8 = 0x04;
const RETAIN_AS_PUBLISHED: u8 = 0x08;
const RETAIN_HANDLING: u8 = 0x30;
const RESERVED: u8 = 0xc0;

/// The start of the filter of a shared subscription.
const SHARED: &str = "$share/";

pub(super) fn subscribe(body: &mut Reader<'_>, dialect: &Dialect) -> Result<Packet, Fault> {
    let id = body.packet_id()?;
    let identifier = properties(body, dialect, Owner::Subscribe)?.subscription_id;
    if body.is_empty() {
        return Err(Fault::protocol("a SUBSCRIBE has no topic filter"));
    }
    let mut subscriptions = Vec::new();
    while !body.is_empty() {
        subscriptions.push(subscription(body, dialect, identifier)?);
    }
    Ok(Packet::Subscribe { id, subscriptions })
}

pub(super) fn unsubscribe(body: &mut Reader<'_>, dialect: &Dialect) -> Result<Packet, Fault> {
    let id = body.packet_id()?;
    properties(body, dialect, Owner::Unsubscribe)?;
    if body.is_empty() {
        return Err(Fault::protocol("an UNSUBSCRIBE has no topic filter"));
    }
    let mut filters = Vec::new();
    while !body.is_empty() {
        filters.push(body.filter()?.to_owned());
    }
    Ok(Packet::Unsubscribe { id, filters })
}

fn subscription(
    body: &mut Reader<'_>,
    dialect: &Dialect,
    identifier: Option<NonZeroU32>,
) -> Result<Subscription, Fault> {
    let filter = body.filter()?;
    let mut options = body.u8()?;
    let reserved = if dialect.is_v5() { RESERVED } else { !QOS };
    if options & reserved != 0 {
        return Err(Fault::malformed(format!("the subscription options {options:#04x} have reserved bits")));
    }
    if options & QOS == QOS {
        return Err(Fault::protocol("a subscription has QoS 3"));
    }
    let retained = match (options & RETAIN_HANDLING) >> 4 {
        0 => RetainedWanted::Always,
        1 => RetainedWanted::IfNew,
        2 => RetainedWanted::Never,
        _ => return Err(Fault::protocol("a subscription has Retain Handling 3")),
    };
    let shared = filter.strip_prefix(SHARED);
    if dialect.is_v5() {
        shared.map_or(Ok(()), |shared| check_shared(shared, options))?;
    } else if dialect.is_bridge {
        // A bridge must not get its own messages back, and needs the retain flag to forward it.
        options |= if shared.is_some() { RETAIN_AS_PUBLISHED } else { RETAIN_AS_PUBLISHED | NO_LOCAL };
    }
    Ok(Subscription {
        filter: filter.to_owned(),
        qos: QoS::from_number((options & QOS).into()),
        leaves_out_own: options & NO_LOCAL != 0,
        keeps_retain_flag: options & RETAIN_AS_PUBLISHED != 0,
        retained,
        identifier,
    })
}

/// Checks a shared subscription (4.8.2). `shared` is its filter after [`SHARED`].
fn check_shared(shared: &str, options: u8) -> Result<(), Fault> {
    let (name, filter) = shared.split_once('/').unwrap_or((shared, ""));
    if name.is_empty() || name == "+" || filter.is_empty() {
        return Err(Fault::protocol(format!("expected {SHARED}<name>/<filter>, not {SHARED}{shared:.100}")));
    }
    if options & NO_LOCAL != 0 {
        return Err(Fault::protocol("a shared subscription must not have the No Local option"));
    }
    Ok(())
}
