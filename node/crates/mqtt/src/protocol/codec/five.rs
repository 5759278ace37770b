//! MQTT 5.

use super::{
    ALIASES_MAX, Answer, DisconnectReasonCode, Login, LoginRefusal, Message, Packet, Prepared, RefusalCause,
    Subscription, SubscriptionAnswer, from_qos, keep_alive, password, publication, to_publish, v5,
};
use crate::protocol::{QoS, RetainedWanted, SESSION_EXPIRY_MAX, Will, fault::Fault, string};
use std::{num::NonZeroU16, time::Duration};

/// Reason strings are omitted for clients whose maximum packet size is below this.
const REASONS_FROM: usize = 1_024;
/// Maximum number of characters in a reason string.
const REASON_MAX: usize = 200;

pub(super) fn login(connect: v5::Connect, prepared: Prepared) -> Result<Login, Fault> {
    if connect.auth_method.is_some() {
        let fault =
            Fault::new(DisconnectReasonCode::BadAuthenticationMethod, "unsupported authentication method");
        return Err(Fault { connect_ack: &[0x20, 3, 0, 0x8c, 0], ..fault });
    }
    // The will is published when the session expires, at the latest.
    let session = u64::from(connect.session_expiry_interval_secs);
    let will = connect.last_will.map(|will| Will {
        message: Message {
            topic: will.topic.into(),
            payload: will.message,
            media_type: will.content_type.map(String::from),
            is_retained: will.retain,
        },
        delay: Duration::from_secs(session.min(will.will_delay_interval_sec.unwrap_or(0).into())),
    });
    Ok(Login {
        client_id: connect.client_id.into(),
        user: connect.username.map(String::from),
        password: connect.password.map(password).transpose()?,
        is_clean: prepared.is_clean,
        session_expiry: session_expiry(connect.session_expiry_interval_secs),
        keep_alive: keep_alive(connect.keep_alive),
        in_flight_max: connect.receive_max,
        will,
    })
}

fn session_expiry(seconds: u32) -> Duration {
    Duration::from_secs(seconds.into()).min(SESSION_EXPIRY_MAX)
}

pub(super) fn read(packet: v5::Packet) -> Result<Packet, Fault> {
    Ok(match packet {
        v5::Packet::Publish(publish) => publication(*publish),
        v5::Packet::PublishRelease(release) => Packet::Release(release.packet_id),
        v5::Packet::PublishAck(ack) => Packet::Ack(ack.packet_id),
        v5::Packet::PublishComplete(complete) => Packet::Ack(complete.packet_id),
        // A PUBREC with an error code completes the exchange.
        v5::Packet::PublishReceived(received) if u8::from(received.reason_code) >= 0x80 => {
            Packet::Ack(received.packet_id)
        }
        v5::Packet::PublishReceived(received) => Packet::Received(received.packet_id),
        v5::Packet::Subscribe(subscribe) => {
            let subscriptions = subscribe.topic_filters.into_iter().map(|(filter, options)| Subscription {
                filter: filter.into(),
                qos: from_qos(options.qos),
                leaves_out_own: options.no_local,
                keeps_retain_flag: options.retain_as_published,
                retained: match options.retain_handling {
                    v5::RetainHandling::AtSubscribe => RetainedWanted::Always,
                    v5::RetainHandling::AtSubscribeNew => RetainedWanted::IfNew,
                    v5::RetainHandling::NoAtSubscribe => RetainedWanted::Never,
                },
                identifier: subscribe.id,
            });
            Packet::Subscribe { id: subscribe.packet_id, subscriptions: subscriptions.collect() }
        }
        v5::Packet::Unsubscribe(unsubscribe) => Packet::Unsubscribe {
            id: unsubscribe.packet_id,
            filters: unsubscribe.topic_filters.into_iter().map(String::from).collect(),
        },
        v5::Packet::PingRequest => Packet::Ping,
        v5::Packet::Disconnect(disconnect) => Packet::Disconnect {
            wants_will: disconnect.reason_code != DisconnectReasonCode::NormalDisconnection,
            session_expiry: disconnect.session_expiry_interval_secs.map(session_expiry),
        },
        v5::Packet::Connect(_) => return Err(Fault::second_connect()),
        _ => return Err(Fault::unexpected()),
    })
}

pub(super) fn write(response: &Answer<'_>, packet_bytes_max: usize) -> v5::Packet {
    let has_reasons = packet_bytes_max >= REASONS_FROM;
    let reason = |why: &str| (has_reasons && !why.is_empty()).then(|| one_line(why).into());
    match *response {
        Answer::Accepted { acceptance, limits } => v5::Packet::from(v5::ConnectAck {
            session_present: acceptance.is_session_present,
            session_expiry_interval_secs: u32::try_from(acceptance.session_expiry.as_secs()).ok(),
            receive_max: limits.in_flight_max,
            max_packet_size: u32::try_from(limits.packet_bytes_max).ok(),
            assigned_client_id: acceptance.client_id.map(|id| id.to_owned().into()),
            topic_alias_max: ALIASES_MAX,
            shared_subscription_available: false,
            ..v5::ConnectAck::default()
        }),
        Answer::Refused(refusal) => {
            let reason_code = match refusal {
                LoginRefusal::Credentials(_) => v5::ConnectAckReason::BadUserNameOrPassword,
                LoginRefusal::NotAuthorized(_) => v5::ConnectAckReason::NotAuthorized,
            };
            let reason_string = reason(refusal.why());
            v5::Packet::from(v5::ConnectAck { reason_code, reason_string, ..v5::ConnectAck::default() })
        }
        Answer::OverQuota(why) => v5::Packet::from(v5::ConnectAck {
            reason_code: v5::ConnectAckReason::QuotaExceeded,
            reason_string: reason(why),
            ..v5::ConnectAck::default()
        }),
        Answer::Acknowledged { receipt, refusal } => {
            let reason_code = match refusal.map(|refusal| refusal.cause) {
                None => v5::PublishAckReason::Success,
                Some(RefusalCause::Topic) => v5::PublishAckReason::TopicNameInvalid,
                Some(RefusalCause::Right) => v5::PublishAckReason::NotAuthorized,
                Some(RefusalCause::Quota) => v5::PublishAckReason::QuotaExceeded,
                Some(RefusalCause::Shared | RefusalCause::Other) => v5::PublishAckReason::UnspecifiedError,
            };
            let ack = v5::PublishAck {
                packet_id: receipt.id.unwrap_or(NonZeroU16::MIN),
                reason_code,
                reason_string: refusal.and_then(|refusal| reason(&refusal.why)),
                properties: Vec::new(),
            };
            if receipt.has_release { v5::Packet::PublishReceived(ack) } else { v5::Packet::PublishAck(ack) }
        }
        Answer::Completed(packet_id) => {
            v5::Packet::PublishComplete(v5::PublishAck2 { packet_id, ..v5::PublishAck2::default() })
        }
        Answer::Deliver(delivery, id) => {
            let mut publish = to_publish(delivery, id);
            let media_type = delivery.media_type.filter(|media_type| string::is_valid(media_type));
            publish.properties = Some(v5::PublishProperties {
                content_type: media_type.map(|media_type| media_type.to_owned().into()),
                subscription_ids: delivery.subscription.into_iter().collect(),
                ..v5::PublishProperties::default()
            });
            v5::Packet::Publish(Box::new(publish))
        }
        Answer::Released(packet_id) => {
            v5::Packet::PublishRelease(v5::PublishAck2 { packet_id, ..v5::PublishAck2::default() })
        }
        Answer::Subscribed { id, answers, why } => {
            let code = |response: &SubscriptionAnswer| match response {
                SubscriptionAnswer::Granted(QoS::AtMostOnce) => v5::SubscribeAckReason::GrantedQos0,
                SubscriptionAnswer::Granted(QoS::AtLeastOnce) => v5::SubscribeAckReason::GrantedQos1,
                SubscriptionAnswer::Granted(QoS::ExactlyOnce) => v5::SubscribeAckReason::GrantedQos2,
                SubscriptionAnswer::Refused(RefusalCause::Topic) => {
                    v5::SubscribeAckReason::TopicFilterInvalid
                }
                SubscriptionAnswer::Refused(RefusalCause::Right) => v5::SubscribeAckReason::NotAuthorized,
                SubscriptionAnswer::Refused(RefusalCause::Quota) => v5::SubscribeAckReason::QuotaExceeded,
                SubscriptionAnswer::Refused(RefusalCause::Shared) => {
                    v5::SubscribeAckReason::SharedSubscriptionNotSupported
                }
                SubscriptionAnswer::Refused(RefusalCause::Other) => {
                    v5::SubscribeAckReason::ImplementationSpecificError
                }
            };
            v5::Packet::SubscribeAck(v5::SubscribeAck {
                packet_id: id,
                properties: Vec::new(),
                reason_string: reason(why),
                status: answers.iter().map(code).collect(),
            })
        }
        Answer::Unsubscribed { id, answers } => {
            let code = |existed: &bool| {
                if *existed {
                    v5::UnsubscribeAckReason::Success
                } else {
                    v5::UnsubscribeAckReason::NoSubscriptionExisted
                }
            };
            v5::Packet::UnsubscribeAck(v5::UnsubscribeAck {
                packet_id: id,
                properties: Vec::new(),
                reason_string: None,
                status: answers.iter().map(code).collect(),
            })
        }
        Answer::Pong => v5::Packet::PingResponse,
        Answer::Closed { code, why } => v5::Packet::Disconnect(v5::Disconnect {
            reason_code: code,
            session_expiry_interval_secs: None,
            server_reference: None,
            reason_string: reason(why),
            user_properties: Vec::new(),
        }),
    }
}

/// Returns the start of a text as a valid MQTT string. A reason may quote stored or received text.
fn one_line(text: &str) -> String {
    text.chars().map(|c| if string::is_allowed(c) { c } else { ' ' }).take(REASON_MAX).collect()
}
