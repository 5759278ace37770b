//! MQTT 3.1 and 3.1.1.

use super::{
    Answer, Login, LoginRefusal, Message, Packet, Prepared, Receipt, Subscription, SubscriptionAnswer,
    from_qos, keep_alive, password, publication, to_publish, to_qos, v3,
};
use crate::protocol::{RetainedWanted, SESSION_EXPIRY_MAX, Will, fault::Fault};
use std::time::Duration;

pub(super) fn login(connect: v3::Connect, prepared: Prepared) -> Result<Login, Fault> {
    if connect.client_id.is_empty() && !prepared.is_clean {
        // MQTT 3.1.1, 3.1.3.1.
        let fault = Fault::protocol("an empty client id requires a clean session");
        return Err(Fault { connect_ack: &[0x20, 2, 0, 2], ..fault });
    }
    let will = connect.last_will.map(|will| Will {
        message: Message {
            topic: will.topic.into(),
            payload: will.message,
            media_type: None,
            is_retained: will.retain,
        },
        delay: Duration::ZERO,
    });
    Ok(Login {
        client_id: connect.client_id.into(),
        user: connect.username.map(String::from),
        password: connect.password.map(password).transpose()?,
        is_clean: prepared.is_clean,
        session_expiry: if prepared.is_clean { Duration::ZERO } else { SESSION_EXPIRY_MAX },
        keep_alive: keep_alive(connect.keep_alive),
        in_flight_max: None,
        will,
    })
}

/// Converts a decoded packet. A bridge (`is_bridge`) must not get its own messages back, and needs the retain flag to
/// forward it.
pub(super) fn read(packet: v3::Packet, is_bridge: bool) -> Result<Packet, Fault> {
    Ok(match packet {
        v3::Packet::Publish(publish) => publication(*publish),
        v3::Packet::PublishRelease { packet_id } => Packet::Release(packet_id),
        v3::Packet::PublishAck { packet_id } | v3::Packet::PublishComplete { packet_id } => {
            Packet::Ack(packet_id)
        }
        v3::Packet::PublishReceived { packet_id } => Packet::Received(packet_id),
        v3::Packet::Subscribe { packet_id: id, topic_filters } => {
            let subscriptions = topic_filters.into_iter().map(|(filter, qos)| Subscription {
                filter: filter.into(),
                qos: from_qos(qos),
                leaves_out_own: is_bridge,
                keeps_retain_flag: is_bridge,
                retained: RetainedWanted::Always,
                identifier: None,
            });
            Packet::Subscribe { id, subscriptions: subscriptions.collect() }
        }
        v3::Packet::Unsubscribe { packet_id: id, topic_filters } => {
            Packet::Unsubscribe { id, filters: topic_filters.into_iter().map(String::from).collect() }
        }
        v3::Packet::PingRequest => Packet::Ping,
        v3::Packet::Disconnect => Packet::Disconnect { wants_will: false, session_expiry: None },
        v3::Packet::Connect(_) => return Err(Fault::second_connect()),
        _ => return Err(Fault::unexpected()),
    })
}

/// Returns the packet for a response, or `None` if version 3 has none.
pub(super) fn write(response: &Answer<'_>) -> Option<v3::Packet> {
    let connect_ack = |return_code, session_present| {
        v3::Packet::ConnectAck(v3::ConnectAck { return_code, session_present })
    };
    Some(match *response {
        Answer::Accepted { acceptance, .. } => {
            connect_ack(v3::ConnectAckReason::ConnectionAccepted, acceptance.is_session_present)
        }
        Answer::Refused(refusal) => {
            let return_code = match refusal {
                LoginRefusal::Credentials(_) => v3::ConnectAckReason::BadUserNameOrPassword,
                LoginRefusal::NotAuthorized(_) => v3::ConnectAckReason::NotAuthorized,
            };
            connect_ack(return_code, false)
        }
        // A rejected message is acknowledged too; otherwise the client resends it forever.
        Answer::Acknowledged { receipt: Receipt { id, has_release }, .. } => match (id?, has_release) {
            (packet_id, false) => v3::Packet::PublishAck { packet_id },
            (packet_id, true) => v3::Packet::PublishReceived { packet_id },
        },
        Answer::Completed(packet_id) => v3::Packet::PublishComplete { packet_id },
        Answer::Deliver(delivery, id) => v3::Packet::Publish(Box::new(to_publish(delivery, id))),
        Answer::Released(packet_id) => v3::Packet::PublishRelease { packet_id },
        Answer::Subscribed { id: packet_id, answers, .. } => {
            let code = |response: &SubscriptionAnswer| match response {
                SubscriptionAnswer::Granted(qos) => v3::SubscribeReturnCode::Success(to_qos(*qos)),
                SubscriptionAnswer::Refused(_) => v3::SubscribeReturnCode::Failure,
            };
            v3::Packet::SubscribeAck { packet_id, status: answers.iter().map(code).collect() }
        }
        Answer::Unsubscribed { id: packet_id, .. } => v3::Packet::UnsubscribeAck { packet_id },
        Answer::Pong => v3::Packet::PingResponse,
        // A client that is told that the server is unavailable may never reconnect.
        Answer::OverQuota(_) | Answer::Closed { .. } => return None,
    })
}
