//! `banyan ctl client`: the MQTT clients of all edges, their sessions and their shared subscriptions (docs/live-clients.md).

mod tables;

use crate::{CtlError, NodeArguments, output::Output, registry};
use banyan_client::internal::live::{LiveClients, LiveError, PageRequest, TraceBatch, merged};
use banyan_program::output::{self, note};
use banyan_proto::v1::ClientSelector;
use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use serde_json::json;
use std::time::Duration;

/// Number of connections, and of offline sessions, that `show` prints.
const SHOWN_MAX: u32 = 20;
/// Number of packets after which a trace ends, by default.
pub(crate) const PACKETS_DEFAULT: u32 = 1_000;

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// List the connected clients, or the persistent sessions that are offline
    List {
        /// List the offline sessions instead
        #[arg(long)]
        offline: bool,
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        page: Page,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Show a client's connection or offline session, with its subscriptions and its backlog
    Show {
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Close a client's connection and publish its will; its credential stays valid
    Disconnect {
        #[command(flatten)]
        selection: Selection,
        /// Delete its persistent session, also if it is offline; this discards its will
        #[arg(long)]
        delete_session: bool,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Show the packets of a client, without secrets, also if it connects later or fails to log in
    Trace {
        #[command(flatten)]
        selection: Selection,
        /// Time after which the trace ends
        #[arg(long, default_value_t = 300)]
        seconds: u32,
        /// Number of packets after which the trace ends
        #[arg(long, default_value_t = PACKETS_DEFAULT, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        limit: u32,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// List the shared subscriptions that have a connected member, with their backlog and lag
    Shared {
        #[command(flatten)]
        page: Page,
        #[command(flatten)]
        node: NodeArguments,
    },
}

#[derive(Args, Debug)]
pub(crate) struct Selection {
    /// Only clients with this client ID
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    client_id: Option<String>,
    /// Only clients of this device, application or user
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    device: Option<String>,
    /// Only the client with this session, as `client show` prints it
    #[arg(long, value_name = "PATH", value_parser = NonEmptyStringValueParser::new())]
    session: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct Page {
    /// Maximum number of rows
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    limit: u32,
    /// Continue an earlier listing
    #[arg(long, value_name = "CURSOR", allow_hyphen_values = true)]
    after: Option<String>,
}

impl From<Selection> for ClientSelector {
    fn from(Selection { client_id, device, session }: Selection) -> ClientSelector {
        ClientSelector {
            client_id: client_id.unwrap_or_default(),
            device: device.unwrap_or_default(),
            session: session.unwrap_or_default(),
        }
    }
}

pub(crate) async fn run(command: Command, output: Output) -> Result<(), CtlError> {
    match command {
        Command::List { offline, selection, page: Page { limit, after }, node } => {
            let request = PageRequest { selector: selection.into(), after, limit, with_details: false };
            let live = open(&node).await?;
            if offline {
                let page = live.find_sessions(&request).await.map_err(failed)?;
                output.print(&page, || tables::sessions(&page.sessions))?;
                return finish_page(page.next, page.unresponsive, output);
            }
            let page = live.clients(&request).await.map_err(failed)?;
            output.print(&page, || tables::clients(&page.clients))?;
            finish_page(page.next, page.unresponsive, output)
        }
        Command::Show { selection, node } => show(selection.into(), &node, output).await,
        Command::Disconnect { selection, delete_session, node } => {
            let done =
                open(&node).await?.disconnect(selection.into(), delete_session).await.map_err(failed)?;
            done.unresponsive
                .iter()
                .for_each(|failure| note(format_args!("further clients may match: {failure}")));
            output.print(&done, || tables::disconnection(&done))
        }
        Command::Trace { selection, seconds, limit, node } => {
            trace(selection.into(), seconds, limit, &node, output).await
        }
        Command::Shared { page: Page { limit, after }, node } => {
            let page = open(&node).await?.groups(after.as_deref(), limit).await.map_err(failed)?;
            output.print(&page, || tables::groups(&page.groups))?;
            finish_page(page.next, page.unresponsive, output)
        }
    }
}

async fn show(selector: ClientSelector, node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    banyan_client::internal::live::check_selects(&selector).map_err(failed)?;
    let live = open(node).await?;
    let request = PageRequest { selector, after: None, limit: SHOWN_MAX, with_details: true };
    let (connected, offline) =
        tokio::try_join!(live.clients(&request), live.find_sessions(&request)).map_err(failed)?;
    let is_partial = connected.next.is_some() || offline.next.is_some();
    let unresponsive = merged(connected.unresponsive, offline.unresponsive);
    if connected.clients.is_empty() && offline.sessions.is_empty() && unresponsive.is_empty() && !is_partial {
        return Err(CtlError::NotPlaced("no connected client and no offline session matches".to_owned()));
    }
    let document = json!({
        "clients": connected.clients, "sessions": offline.sessions, "more": is_partial, "unresponsive": unresponsive,
    });
    output.print(document, || {
        let clients = connected.clients.iter().map(tables::client);
        clients.chain(offline.sessions.iter().map(tables::session)).collect::<Vec<_>>().join("\n")
    })?;
    if is_partial {
        note("more clients may match; `banyan ctl client list` shows all of them");
    }
    finish_page(None, unresponsive, output)
}

/// Prints the packets as they arrive or, for JSON, at the end.
pub(crate) async fn trace(
    selector: ClientSelector,
    seconds: u32,
    limit: u32,
    node: &NodeArguments,
    output: Output,
) -> Result<(), CtlError> {
    let duration = Duration::from_secs(seconds.into());
    let (mut trace, first) =
        open(node).await?.trace(selector, duration, limit as usize).await.map_err(failed)?;
    note(format_args!("tracing for {seconds} s or {limit} packets"));
    let mut all = TraceBatch::default();
    let mut next = Some(first);
    while let Some(mut batch) = next {
        batch.unresponsive.iter().for_each(|failure| note(format_args!("packets may be missing: {failure}")));
        if output != Output::Json {
            output::print(batch.packets.drain(..).map(|one| tables::packet(&one)).collect::<String>())
                .map_err(CtlError::Print)?;
            if batch.dropped > 0 {
                note(format_args!("{} packets are not shown", batch.dropped));
            }
        }
        all.append(batch);
        next = trace.next().await;
    }
    output.print(&all, String::new)?;
    finish_page(None, all.unresponsive, output)
}

async fn open(node: &NodeArguments) -> Result<LiveClients, CtlError> {
    let (tree, _) = registry::open(node).await?;
    LiveClients::open(&tree.client).await.map_err(failed)
}

/// Names the next page, and fails if the result is incomplete.
fn finish_page(next: Option<String>, unresponsive: Vec<String>, output: Output) -> Result<(), CtlError> {
    if let Some(next) = next.filter(|_| output != Output::Json) {
        note(format_args!("there may be more; continue with --after {next}"));
    }
    if unresponsive.is_empty() { Ok(()) } else { Err(CtlError::Missing(unresponsive)) }
}

fn failed(error: LiveError) -> CtlError {
    match error {
        LiveError::Request(error) => registry::failed(error),
        LiveError::Unavailable(why) => CtlError::Missing(vec![why]),
        error => CtlError::NotPlaced(error.to_string()),
    }
}
