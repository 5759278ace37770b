//! Handles a query for the readings of many containers.

use super::{Binding, HandlerOutcome, expiry};
use crate::{
    Handler, ResponseBody, events,
    handler::FleetSelection,
    identity::Identity,
    names, readings,
    request::{readings::now, target},
    response::ResponseContext,
};
use banyan_codec::readings::{FleetLayout, FleetWriter, Format};
use banyan_model::{Refusal, RequestPrimitive, ResponsePrimitive, StatusCode};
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
        let scope = request.target.parent().unwrap_or_default();
        let parsed = parse(&request, head, context);
        let selection = parsed.clone().map(|(selection, _)| selection);
        let response = async {
            let rows = self.handler.fleet(request, selection).await?;
            let (selection, format) = parsed?;
            let rows = expiry::until_ended(rows, self.watch_request(head, peer).await?);
            let writer = FleetWriter::new(format, &selection.layout());
            let media_type = writer.media_type();
            let body =
                ResponseBody::stream(writer.begin().into(), readings::chunks(Box::pin(rows), writer, format));
            Ok::<_, ResponsePrimitive>(readings::with_headers(body, format, media_type, &scope))
        };
        response.await.map_or_else(|response| HandlerOutcome::Ours(response.into()), HandlerOutcome::Whole)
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
    if events::are_wanted(head, &context.accept) {
        let info = "Accept: only a container has a live stream; poll with arrivedSince and arrivedUntil, or subscribe over MQTT";
        return Err(Refusal::new(StatusCode::NotAcceptable, info));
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
