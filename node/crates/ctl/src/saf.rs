//! `banyan ctl saf`: lists the store-and-forward requests for other SCLs, across the cluster.
//!
//! Each member knows only the requests in the shards that it leads, so all members are queried. If one does not
//! respond, the command reports that the list is incomplete.

use crate::{CtlError, NodeArguments, TIMEOUT, output::Output, table};
use banyan_client::stored::{Line, sort};
use banyan_program::output::note;
use banyan_proto::v1::StoredQuestion;

pub(crate) async fn run(node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let status = node.ask(TIMEOUT, None).await?;
    let members = status.directory.map(|directory| directory.members).unwrap_or_default();
    let mut stored = Vec::new();
    let mut more = false;
    let mut silent = 0;
    for member in members {
        let member = node.at(&member.address);
        match member.within(TIMEOUT, async |mut admin| admin.stored(StoredQuestion {}).await).await {
            Ok(response) => {
                stored.extend(response.stored);
                more |= response.more;
            }
            Err(error) => {
                note(error);
                silent += 1;
            }
        }
    }
    sort(&mut stored);
    let lines: Vec<_> = stored.iter().map(Line::from).collect();
    output.print(serde_json::json!({ "stored": lines, "more": more, "silent_members": silent }), || {
        format!("{}{}", table::stored(&stored), if more { "... and more\n" } else { "" })
    })?;
    match silent {
        0 => Ok(()),
        silent => Err(CtlError::Silent(silent)),
    }
}
