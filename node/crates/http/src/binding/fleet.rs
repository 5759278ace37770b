//! Handles a query for the readings of many containers.

use super::{Binding, HandlerOutcome, expiry};
use crate::{
    Handler, ResponseBody, events,
    handler::FleetSelection,
    identity::Identity,
    names, readings,
    request::{readings::now, selection::shown_zone, target},
    response::ResponseContext,
};
use banyan_codec::{
    internal::fleet_writer_in,
    readings::{FleetLayout, FleetWriter, Format},
};
use banyan_model::{Refusal, RequestPrimitive, ResponsePrimitive};
use banyan_net::Peer;
use http::request::Parts;

impl<H: Handler, I: Identity> Binding<H, I> {
    pub(super) async fn fleet(
        &self,
        request: RequestPrimitive,
        head: &Parts,
        peer: &Peer,
        context: &mut ResponseContext,
    ) -> HandlerOutcome {
        context.prefer_json();
        if request.correlation.is_none() && events::are_wanted(head, &context.accept) {
            return self.live_fleet(request, head, peer).await;
        }
        let scope = request.target.parent().unwrap_or_default();
        let parsed = parse(&request, head, context);
        let selection = parsed.clone().map(|(selection, _)| selection);
        // Read first, so that rows from before a promotion are not taken for those of a promoted cluster.
        let history = self.history.as_ref().map(|source| source.0());
        let response = async {
            let rows = self.handler.fleet(request, selection).await?;
            let (selection, format) = parsed?;
            let rows = expiry::until_ended(rows, self.watch_request(head, peer).await?);
            let zone = shown_zone(head.uri.query().unwrap_or_default());
            let writer = fleet_writer_in(FleetWriter::new(format, &selection.layout()), zone);
            let media_type = writer.media_type();
            let body =
                ResponseBody::stream(writer.begin().into(), readings::chunks(Box::pin(rows), writer, format));
            let mut response = readings::with_headers(body, format, media_type, &scope);
            if let Some(history) = history {
                response.headers_mut().insert(names::CLUSTER, history.header());
            }
            Ok::<_, ResponsePrimitive>(response)
        };
        response.await.map_or_else(|response| HandlerOutcome::Ours(response.into()), HandlerOutcome::Whole)
    }

    async fn live_fleet(&self, request: RequestPrimitive, head: &Parts, peer: &Peer) -> HandlerOutcome {
        let query = target::without_target_id(head.uri.query().unwrap_or_default());
        let selection = FleetSelection::read_live(&query, events::last_id(&head.headers), now());
        let requester = self.stream_requester(head, peer, &request.requesting_entity);
        match self.handler.fleet(request, selection).await {
            Ok(rows) => {
                HandlerOutcome::Whole(events::fleet_response(rows, requester, self.config.comment_interval))
            }
            Err(response) => HandlerOutcome::Ours(response.into()),
        }
    }
}

fn parse(
    request: &RequestPrimitive,
    head: &Parts,
    context: &ResponseContext,
) -> Result<(FleetSelection, Format), Refusal> {
    if request.correlation.is_some() {
        return Err(Refusal::attribute(names::spelled(&names::CORRELATION_ID), "not supported for readings"));
    }
    let (selection, format) =
        FleetSelection::read(&target::without_target_id(head.uri.query().unwrap_or_default()), now())?;
    if selection.layout() == FleetLayout::Prometheus {
        return Ok((selection, Format::JsonLines));
    }
    match readings::format(format.as_deref(), &context.accept, &head.headers)? {
        Format::SenMl => Err(Refusal::attribute(
            "format",
            "SenML has no field for the container; use json, jsonl, csv or excel",
        )),
        format => Ok((selection, format)),
    }
}
