//! `banyan rm`: deletes a resource and everything below it, or some readings of a container, after confirmation.

use crate::{
    DataError,
    address::Address,
    edge::{NOTHING, Options},
    print::{self, Output},
};
use clap::Args;
use http::Method;
use serde_json::json;
use std::io::{self, BufRead, IsTerminal, Write};

/// Options of `banyan rm`.
#[derive(Args, Debug)]
pub struct Rm {
    /// Application or container, such as meter/power, or the path of any resource, starting with /
    #[arg(value_name = "PATH", value_parser = Address::parse)]
    address: Address,
    /// Delete only the readings measured at or after this time: 2026-12-01, 7d
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Delete only the readings measured before this time
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Delete only the readings with this name. Can be repeated
    #[arg(long, value_name = "NAME")]
    name: Vec<String>,
    /// Time zone for --since and --until [default: UTC]
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    zone: Option<String>,
    /// Do not ask for confirmation; required without a terminal
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    pub(crate) options: Options,
}

impl Rm {
    pub(crate) async fn run(self) -> Result<(), DataError> {
        let edge = self.options.open()?;
        let criteria = [("since", self.since), ("until", self.until), ("zone", self.zone)];
        let criteria: Vec<_> =
            criteria.into_iter().chain(self.name.into_iter().map(|name| ("name", Some(name)))).collect();
        let (path, what) = match criteria.iter().any(|(_, value)| value.is_some()) {
            false => (self.address.path(&edge.base), " and everything below it"),
            true if self.address.is_container() => (edge.readings(&self.address, criteria), ""),
            true => {
                return Err(DataError::Usage(format!(
                    "only containers have readings, and {} is not a container",
                    self.address
                )));
            }
        };
        if !self.yes && !is_confirmed(&format!("Delete {path}{what} at {}?", edge.origin))? {
            return Err(DataError::Declined);
        }
        edge.ask(Method::DELETE, &path, NOTHING).await?;
        match self.options.output {
            Output::Table | Output::Raw => Ok(()),
            _ => print::write(format!("{}\n", json!({ "deleted": path })).as_bytes()),
        }
    }
}

/// Asks for confirmation on the terminal.
pub(crate) fn is_confirmed(question: &str) -> Result<bool, DataError> {
    let mut input = io::stdin().lock();
    if !input.is_terminal() {
        return Err(DataError::Usage(
            "cannot ask for confirmation without a terminal; pass --yes".to_owned(),
        ));
    }
    let mut notes = io::stderr();
    let mut response = String::new();
    let asked = write!(notes, "{question} [y/N] ").and_then(|()| notes.flush());
    let read = asked.and_then(|()| input.read_line(&mut response));
    read.map_err(|source| DataError::File { file: "the terminal".into(), source })?;
    Ok(matches!(response.trim().to_lowercase().as_str(), "y" | "yes"))
}
