//! The text output of `banyan ctl client`.

use crate::table::{or_dash, table};
use banyan_client::internal::live::{
    ClientRow, Disconnection, GroupRow, PacketRow, SessionRow, SubscriptionRow,
};

/// Number of members that the row of a shared subscription names.
const MEMBERS_SHOWN: usize = 5;

pub(super) fn clients(clients: &[ClientRow]) -> String {
    let row = |client: &ClientRow| {
        vec![
            client.client_id.clone(),
            if client.device.is_empty() { client.entity.clone() } else { client.device.clone() },
            client.address.clone(),
            client.edge.clone(),
            client.version.clone(),
            client.connected.clone(),
            client.subscription_count.to_string(),
            client.in_flight.to_string(),
            backlog(client.backlog, client.backlog_exact),
        ]
    };
    let header =
        ["CLIENT", "DEVICE", "FROM", "EDGE", "MQTT", "CONNECTED", "SUBSCRIPTIONS", "IN FLIGHT", "BACKLOG"];
    table(&header, clients.iter().map(row).collect())
}

pub(super) fn client(client: &ClientRow) -> String {
    let keep_alive = if client.keep_alive_seconds == 0 {
        "none".to_owned()
    } else {
        format!("{} s", client.keep_alive_seconds)
    };
    let fields = [
        ("state", format!("connected since {}", client.connected)),
        ("entity", client.entity.clone()),
        ("user", or_dash(&client.user)),
        ("from", client.address.clone()),
        ("edge", client.edge.clone()),
        ("MQTT", client.version.clone()),
        ("keep-alive", keep_alive),
        ("session", client.session.clone()),
        ("persistent", if client.persistent { "yes" } else { "no" }.to_owned()),
        ("in flight", format!("{} of {}", client.in_flight, client.in_flight_max)),
        ("backlog", backlog(client.backlog, client.backlog_exact)),
    ];
    details(&client.client_id, fields, client.subscriptions.as_deref(), client.subscription_count)
}

pub(super) fn sessions(sessions: &[SessionRow]) -> String {
    let row = |session: &SessionRow| {
        vec![
            session.client_id.clone(),
            or_dash(&session.owner),
            session.disconnected.clone(),
            session.expires.clone(),
            session.subscription_count.to_string(),
            session.in_flight.to_string(),
        ]
    };
    let header = ["CLIENT", "OWNER", "DISCONNECTED", "EXPIRES", "SUBSCRIPTIONS", "IN FLIGHT"];
    table(&header, sessions.iter().map(row).collect())
}

pub(super) fn session(session: &SessionRow) -> String {
    let fields = [
        ("state", format!("offline since {}", session.disconnected)),
        ("session", session.session.clone()),
        ("expires", session.expires.clone()),
        ("in flight", session.in_flight.to_string()),
    ];
    details(&session.client_id, fields, session.subscriptions.as_deref(), session.subscription_count)
}

pub(super) fn groups(groups: &[GroupRow]) -> String {
    let row = |group: &GroupRow| {
        let named = group.members.iter().take(MEMBERS_SHOWN);
        let named: Vec<_> =
            named.map(|member| format!("{} ({})", or_dash(&member.client_id), member.in_flight)).collect();
        vec![
            group.filter.clone(),
            group.owner.clone(),
            group.member_count.to_string(),
            group.in_flight.to_string(),
            backlog(group.backlog, group.backlog_exact),
            format!("{:.1} s", group.lag_ms as f64 / 1e3),
            named.join(", "),
        ]
    };
    let header = ["FILTER", "OWNER", "MEMBERS", "IN FLIGHT", "BACKLOG", "LAG", "MOST IN FLIGHT"];
    table(&header, groups.iter().map(row).collect())
}

pub(super) fn disconnection(done: &Disconnection) -> String {
    let action = match (done.disconnected, done.session_deleted) {
        (true, true) => "disconnected the client and deleted",
        (false, true) => "deleted",
        (true, false) => "disconnected the client of",
        (false, false) => "the client had already disconnected from",
    };
    format!("{action} the session {}\n", done.session)
}

pub(super) fn packet(PacketRow { at, client_id, address, direction, text, .. }: &PacketRow) -> String {
    format!("{at}  {}  {address}  {direction:5}  {text}\n", or_dash(client_id))
}

fn details<const N: usize>(
    client_id: &str,
    fields: [(&str, String); N],
    subscriptions: Option<&[SubscriptionRow]>,
    count: u64,
) -> String {
    let mut rows: Vec<_> = fields.into_iter().map(|(name, value)| vec![name.to_owned(), value]).collect();
    let listed = subscriptions.unwrap_or_default();
    rows.extend(
        listed.iter().map(|one| vec!["subscription".to_owned(), format!("{} (QoS {})", one.filter, one.qos)]),
    );
    if let others @ 1.. = count.saturating_sub(listed.len() as u64) {
        rows.push(vec!["subscription".to_owned(), format!("and {others} more")]);
    }
    table(&["client", client_id], rows)
}

fn backlog(count: u64, is_exact: bool) -> String {
    format!("{count}{}", if is_exact { "" } else { "+" })
}
