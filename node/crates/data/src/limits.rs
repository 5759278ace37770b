//! `banyan limits`: lists and changes the limits at which containers evict their oldest instances.

mod report;
mod search;

use crate::{
    DataError,
    edge::{Edge, JSON, NOTHING, Options},
    print::{self, Output},
    put, rm,
    selector::Selector,
};
use banyan_codec::readings::duration;
use banyan_model::time::XsdDuration;
use banyan_program::{exit_reason, output::note};
use bytesize::ByteSize;
use clap::Args;
use futures_util::{StreamExt, stream};
use http::Method;
use report::{ContainerLimits, Report};
use search::{Container, Search};
use serde_json::{Value, json};

/// Number of containers that are handled concurrently.
const CONCURRENT_REQUESTS: usize = 8;
/// The argument for "no limit".
const NONE: &str = "none";

/// Options of `banyan limits`.
#[derive(Args, Debug)]
pub struct Limits {
    /// Container such as meter/power, application, or pattern such as '+/energy' or '#'
    #[arg(value_name = "PATH", value_parser = Selector::parse)]
    selector: Selector,
    /// Select only the containers with this retention period: 90d, none
    #[arg(long, value_name = "SPAN", value_parser = retention)]
    if_keep: Option<Value>,
    /// Set the retention period, measured from arrival: 90d, P2Y, none
    #[arg(long, value_name = "SPAN", value_parser = retention)]
    keep: Option<Value>,
    /// Set the maximum number of instances; none selects the most that the cluster allows
    #[arg(long, value_name = "COUNT", value_parser = count)]
    count_max: Option<i64>,
    /// Set the maximum size of all instances: 500MiB; none selects the most that the cluster allows
    #[arg(long, value_name = "SIZE", value_parser = size)]
    size_max: Option<i64>,
    /// Do not ask for confirmation of a change; required without a terminal
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    options: Options,
}

impl Limits {
    /// Returns true if the output, including errors, is JSON.
    pub fn prints_json(&self) -> bool {
        matches!(self.options.output, Output::Json | Output::Jsonl)
    }

    /// Runs the command and prints the resulting limits.
    ///
    /// # Errors
    /// The first failure. A container that rejects a request does not stop the others.
    pub async fn run(self) -> Result<(), DataError> {
        match self.visit_all().await {
            // A change that stops early is incomplete, whereas a list may be cut off, as by `| head`.
            Err(DataError::ReaderGone) if self.changes().next().is_none() => Ok(()),
            outcome => outcome,
        }
    }

    async fn visit_all(&self) -> Result<(), DataError> {
        let edge = self.options.open()?;
        let question =
            format!("Change the limits at {}, and delete the values that exceed them?", edge.origin);
        if self.changes().next().is_some() && !self.yes && !rm::is_confirmed(&question)? {
            return Err(DataError::Declined);
        }
        let mut search = Search::start(&edge, &self.selector).await?;
        let mut report = Report::new(self.options.output);
        let mut failure = None;
        while let Some(containers) = search.next_page().await? {
            let mut rows = Vec::new();
            let outcomes = stream::iter(&containers).map(|container| self.visit(&edge, container));
            let mut outcomes = outcomes.buffered(CONCURRENT_REQUESTS).zip(stream::iter(&containers));
            while let Some((outcome, container)) = outcomes.next().await {
                match outcome {
                    Ok(row) => rows.extend(row),
                    Err(error @ DataError::Silent { .. }) => return Err(error),
                    Err(error) => {
                        note(print::plain(&format!(
                            "{}: {}",
                            container.label,
                            exit_reason::sentence(&error)
                        )));
                        failure.get_or_insert(error);
                    }
                }
            }
            report.page(&rows)?;
        }
        report.finish()?;
        failure.map_or(Ok(()), Err)
    }

    /// Returns the attributes to change. Null removes an attribute.
    fn changes(&self) -> impl Iterator<Item = (&'static str, Value)> {
        let changes = [
            ("maxInstanceAge", self.keep.clone()),
            ("maxNrOfInstances", self.count_max.map(Value::from)),
            ("maxByteSize", self.size_max.map(Value::from)),
        ];
        changes.into_iter().filter_map(|(attribute, value)| Some((attribute, value?)))
    }

    /// Changes a container if it is selected, and returns its limits.
    async fn visit(&self, edge: &Edge, container: &Container) -> Result<Option<ContainerLimits>, DataError> {
        let Container { label, path } = container;
        let mut document = edge.document(path).await?;
        // The collections of containers also hold announcements.
        let kind = ["container", "locationContainer"].into_iter().find(|kind| document[kind].is_object());
        let Some(mut attributes) = kind.map(|kind| document[kind].take()) else { return Ok(None) };
        if self.if_keep.as_ref().is_some_and(|wanted| age(wanted) != age(&attributes["maxInstanceAge"])) {
            return Ok(None);
        }
        for (attribute, value) in self.changes() {
            let target = format!("{path}/{attribute}");
            if !value.is_null() {
                edge.ask(Method::PUT, &target, (Some(JSON), json!({ attribute: value }).to_string().into()))
                    .await?;
                attributes[attribute] = edge.document(&target).await?[attribute].take();
            } else if !attributes[attribute].take().is_null() {
                edge.ask(Method::DELETE, &target, NOTHING).await?;
            }
            if let Some((wanted, granted)) = value.as_u64().zip(attributes[attribute].as_u64())
                && granted < wanted
            {
                note(print::plain(&format!(
                    "{label}: the nodes' [policy] has reduced {attribute} to {granted}"
                )));
            }
        }
        let current = async |attribute: &str| {
            let document = edge.document(&format!("{path}/contentInstances/{attribute}")).await?;
            document[attribute]
                .as_u64()
                .ok_or_else(|| edge.unexpected(format!("{attribute} is not a number")))
        };
        let max = |attribute: &str| attributes[attribute].as_u64().filter(|max| *max > 0);
        let keep = &attributes["maxInstanceAge"];
        Ok(Some(ContainerLimits {
            path: label.clone(),
            keep: age(keep).and(keep.as_str()).map(str::to_owned),
            count: current("currentNrOfInstances").await?,
            count_max: max("maxNrOfInstances"),
            size: current("currentByteSize").await?,
            size_max: max("maxByteSize"),
        }))
    }
}

/// Returns the age limit that a value of maxInstanceAge sets.
fn age(value: &Value) -> Option<XsdDuration> {
    duration(value.as_str()?).filter(|age| !age.negative && (age.months > 0 || age.millis > 0))
}

fn retention(text: &str) -> Result<Value, &'static str> {
    if text == NONE { Ok(Value::Null) } else { put::retention(text).map(|span| Value::from(&*span)) }
}

fn count(text: &str) -> Result<i64, &'static str> {
    limit(text, text.parse().ok()).ok_or("must be a positive number, or none")
}

fn size(text: &str) -> Result<i64, &'static str> {
    limit(text, text.parse().ok().map(|ByteSize(bytes)| bytes))
        .ok_or("must be a size such as 500MiB, or none")
}

/// Returns the value of an attribute in which a negative number means no limit.
fn limit(text: &str, number: Option<u64>) -> Option<i64> {
    if text == NONE { Some(-1) } else { i64::try_from(number?).ok().filter(|number| *number > 0) }
}
