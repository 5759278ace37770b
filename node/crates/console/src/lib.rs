//! The console: a page at the edge's admin port that shows the cluster and the resource tree, and sends requests in the
//! name of any entity.
//!
//! In reading order: [`Console`] answers below `/console/`; `people` has the people who may sign in, `sessions` those
//! who have, `throttle` slows down password guessing; `door` sends requests to the SCL, `questions` asks the members of
//! the cluster, `overview` cuts their answers into pages; [`Recorder`] records the edge's incoming requests while
//! somebody watches; `files` has the page itself, which is built from `page/`.
//!
//! A request of the console passes through the [`Door`] that the edge provides and is handled like any other, including
//! access rights. Changes are written to the audit log before they are carried out.
//!
//! Invariants: without a session only the page and the sign-in are served; the cluster is asked only while somebody
//! uses the console; passwords are never logged and do not stay in memory.

pub use renamed::*;

mod cache;
mod config;
mod console;
mod door;
mod files;
mod overview;
mod people;
mod questions;
mod reply;
mod sessions;
mod throttle;

pub mod recorder;
mod renamed;

pub use config::{Config, ConfigError};
pub use console::{Console, is_at};
pub use door::{Door, SclAccess};
pub use people::People;
pub use recorder::Recorder;
