//! `banyan rm`: deletes a resource and everything below it, after confirmation.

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
    /// Do not ask for confirmation; required without a terminal
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    pub(crate) options: Options,
}

impl Rm {
    pub(crate) async fn run(self) -> Result<(), DataError> {
        let edge = self.options.open()?;
        let path = self.address.path(&edge.base);
        if !self.yes && !is_confirmed(&format!("Delete {path} and everything below it at {}?", edge.origin))?
        {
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
fn is_confirmed(question: &str) -> Result<bool, DataError> {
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
