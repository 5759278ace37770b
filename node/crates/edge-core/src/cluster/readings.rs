//! Extracts a container's readings from its instances. The nodes send the instances in measurement order, page by page,
//! and [`Selected`] produces the lines that the client requested.
//!
//! Only a bounded number of readings, from overlapping instances, is buffered. The next page is fetched once the
//! connection has consumed the lines of the previous one, as with other listings (docs/decisions/0019).

pub(super) mod fleet;
mod memory;

use super::Forwarder;
use banyan_client::{Client, RequestError};
use banyan_codec::internal::Footprint;
use banyan_http::{
    Handler,
    handler::{LineStream, Lines, ListingError, SelectedLines, Selection},
};
use banyan_model::{
    Body, Path, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode,
    name_index::NameHash,
    readings::{ReadingsPage, ReadingsRequest},
};
use banyan_net::FairPermit;
use banyan_program::internal::on_query_threads;
use banyan_series::{Selected, hashes};
use futures_util::stream;
use memory::QueryMemory;
use std::{mem, time::Duration};
use tokio::time::Instant;
use tracing::warn;

/// Size up to which a page is decoded without changing threads.
const SMALL_PAGE_BYTES: usize = 16 << 10;

/// Readings that are fetched page by page.
struct Source {
    client: Client,
    request: RequestPrimitive,
    /// Timeout for a page.
    timeout: Duration,
    selected: Selected,
}

/// Handles a RETRIEVE of readings. Any response that contains no readings is returned as the error.
pub(super) async fn read(
    forwarder: &Forwarder,
    mut request: RequestPrimitive,
    selection: Selection,
) -> Result<SelectedLines, ResponsePrimitive> {
    let has_limit = selection.limit.is_some();
    let newest_of = selection.newest.map_or_else(Vec::new, |_| hashes(&selection.names));
    let selected = Selected::new(selection);
    request.readings = Some(ReadingsRequest::Read(selected.query()));
    let mut response = forwarder.handle(request.clone()).await;
    let Body::Readings(page) = mem::replace(&mut response.body, Body::None) else { return Err(response) };
    let source = Source { client: forwarder.client.clone(), request, timeout: forwarder.timeout, selected };
    let mut memory = QueryMemory::new(forwarder, &source.request.requesting_entity);
    let (mut lines, mut source) = source.decode(page, &mut memory, 0).await?;
    let mut first = vec![lines];
    // The lines of the last page are encoded immediately, and then count as output.
    let mut first_bytes = 0;
    if !newest_of.is_empty() && !source.selected.is_complete() {
        source.skip_other_names(&newest_of).await?;
    }
    // A response header links to the following lines, so all lines must be fetched before it is sent.
    while has_limit && !source.selected.is_complete() {
        first_bytes += first.last().map_or(0, Lines::footprint);
        memory.charge(first_bytes + source.selected.footprint())?;
        let page = source.next_page().await?;
        (lines, source) = source.decode(page, &mut memory, first_bytes).await?;
        first.push(lines);
    }
    if source.selected.is_complete() {
        return Ok(SelectedLines { first, rest: None, next: source.selected.next() });
    }
    let permit = forwarder.guard.take_listing(&source.request.requesting_entity).map_err(|full| *full)?;
    memory.charge(source.selected.footprint())?;
    let rest = LineStream::new(stream::try_unfold((source, permit, memory), next_lines));
    Ok(SelectedLines { first, rest: Some(rest), next: None })
}

type OpenSource = (Source, FairPermit, QueryMemory);

async fn next_lines(
    (mut source, permit, mut memory): OpenSource,
) -> Result<Option<(Lines, OpenSource)>, ListingError> {
    if source.selected.is_complete() {
        return Ok(None);
    }
    let target = source.request.target.clone();
    let failure = |response| listing_error(&target, response);
    let page = source.next_page().await.map_err(failure)?;
    let (lines, source) = source.decode(page, &mut memory, 0).await.map_err(failure)?;
    memory.charge(source.selected.footprint()).map_err(failure)?;
    Ok(Some((lines, (source, permit, memory))))
}

/// Logs the failure of a response that has begun, and returns the error that aborts it.
fn listing_error(path: &Path, ResponsePrimitive { status, info, .. }: ResponsePrimitive) -> ListingError {
    warn!(%path, ?status, info, "failed to fetch the next page of readings; aborting the response");
    ListingError(if info.is_empty() { format!("{status:?}") } else { format!("{status:?}: {info}") })
}

/// Runs a step of a query on the query threads.
async fn run_step<T: Send + 'static>(
    step: impl Future<Output = Result<T, ResponsePrimitive>> + Send + 'static,
) -> Result<T, ResponsePrimitive> {
    on_query_threads(step).await.map_err(|why| Refusal::new(StatusCode::InternalServerError, why))?
}

impl Source {
    /// Charges a page, which may wait for a thread, in addition to `lines_bytes`, and decodes it.
    async fn decode(
        mut self,
        page: ReadingsPage,
        memory: &mut QueryMemory,
        lines_bytes: usize,
    ) -> Result<(Lines, Source), ResponsePrimitive> {
        let bytes: usize = page.instances.iter().map(|instance| instance.content.bytes.len()).sum();
        memory.charge(lines_bytes + self.selected.footprint() + bytes)?;
        let step = Box::pin(async move { Ok((self.selected.add(page), self)) });
        if bytes <= SMALL_PAGE_BYTES { step.await } else { run_step(step).await }
    }

    /// Continues at the newest reading that may have one of these names. The first page has shown that the requester may
    /// read the container.
    async fn skip_other_names(&mut self, names: &[NameHash]) -> Result<(), ResponsePrimitive> {
        let container = self.request.target.parent().unwrap_or_default();
        match self.client.name_times(&container, Instant::now() + self.timeout).await {
            Ok(times) => {
                let selected = names.iter().chain([&NameHash::UNKNOWN]).filter_map(|name| times.get(name));
                self.selected.skip_to(selected.max().copied());
                Ok(())
            }
            // A node of an older release has no index, so all pages are read.
            Err(RequestError::Refused(_)) => Ok(()),
            Err(failure) => Err(failure.response()),
        }
    }

    async fn next_page(&mut self) -> Result<ReadingsPage, ResponsePrimitive> {
        self.request.readings = Some(ReadingsRequest::Read(self.selected.query()));
        fetch_page(&self.client, self.request.clone(), self.timeout).await
    }
}

async fn fetch_page(
    client: &Client,
    request: RequestPrimitive,
    timeout: Duration,
) -> Result<ReadingsPage, ResponsePrimitive> {
    let response = client.submit(request, Instant::now() + timeout).await;
    match response.unwrap_or_else(|failure| failure.response()) {
        ResponsePrimitive { body: Body::Readings(page), .. } => Ok(page),
        ResponsePrimitive { status: StatusCode::Ok, .. } => {
            let info = "the node's response is not a page of readings".to_owned();
            Err(ResponsePrimitive { info, ..ResponsePrimitive::status(StatusCode::InternalServerError) })
        }
        response => Err(response),
    }
}
