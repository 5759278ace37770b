//! `banyan ctl explain`: shows which accessRight allows or denies a request.

use crate::{CtlError, NodeArguments, output::Output, token};
use banyan_model::onem2m::id;
use banyan_proto::v1::{ExplainRequest, Explanation, Method};
use clap::{Args, ValueEnum};
use std::time::Duration;

/// Request timeout, which leaves the node time to find the shard leader.
const EXPLAIN_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Args, Debug)]
pub(crate) struct Explain {
    /// Requesting entity: an application ID, or any requestingEntity as a URI or a path that includes sclBase
    #[arg(long, value_name = "ENTITY")]
    from: String,
    /// Request method; HTTP method names are also accepted
    #[arg(long, value_enum, ignore_case = true)]
    method: RequestMethod,
    /// Path of the resource, including sclBase, or its oneM2M resource ID
    path: String,
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum RequestMethod {
    /// Create a resource; the path names the collection
    #[value(alias = "post")]
    Create,
    #[value(alias = "get")]
    Retrieve,
    #[value(alias = "put")]
    Update,
    Delete,
    Execute,
    Notify,
}

impl From<RequestMethod> for Method {
    fn from(method: RequestMethod) -> Method {
        match method {
            RequestMethod::Create => Method::Create,
            RequestMethod::Retrieve => Method::Retrieve,
            RequestMethod::Update => Method::Update,
            RequestMethod::Delete => Method::Delete,
            RequestMethod::Execute => Method::Execute,
            RequestMethod::Notify => Method::Notify,
        }
    }
}

/// Explains a request; fails if the request would be rejected.
pub(crate) async fn run(explain: Explain, output: Output) -> Result<(), CtlError> {
    let Explain { from, method, path, node } = explain;
    let scl = node.scl().await?;
    let target = scl.local_path(&path).or_else(|| id::path_of(&path)).ok_or(CtlError::Elsewhere(path))?;
    let (address, ri) = (scl.address(&target), id::of_visible(&target));
    let request = ExplainRequest {
        requesting_entity: token::absolute(from, &node).await?,
        method: Method::from(method).into(),
        target: Some((&target).into()),
    };
    let explanation = node.within(EXPLAIN_TIMEOUT, async |mut admin| admin.explain(request).await).await?;
    let Explanation { refused, because } = &explanation;
    let json = serde_json::json!({ "allowed": refused.is_empty(), "refused": refused, "because": because, "path": address, "ri": ri });
    output.print(json, || {
        let verdict = if refused.is_empty() { "allowed" } else { refused };
        let because: String = because.iter().map(|line| format!("  {line}\n")).collect();
        let names = ri.as_ref().map(|ri| format!("{address} is {ri} in oneM2M\n")).unwrap_or_default();
        format!("{verdict}\n{because}{names}")
    })?;
    if refused.is_empty() { Ok(()) } else { Err(CtlError::NotAllowed(explanation.refused)) }
}
