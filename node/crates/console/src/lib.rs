//! The console: a web UI on the edge's admin port that shows the cluster and the resource tree, and sends requests as
//! any entity.
//!
//! In reading order: [`Console`] handles requests under `/console/`; `people` holds the users, `sessions` their
//! sessions, and `throttle` slows down password guessing; `handler` sends requests to the SCL, `queries` queries the
//! cluster members, and `overview` paginates their responses; [`Recorder`] records the edge's incoming requests while a
//! user is watching; `files` serves the frontend, which is built from `page/`.
//!
//! A console request passes through the edge's [`SclHandler`] and is handled like any other, including access control.
//! Changes are written to the audit log before they are executed.
//!
//! Invariants: without a session, only the frontend and the sign-in are served; the cluster is queried only while the
//! console is in use; passwords are never logged and do not stay in memory.

pub use renamed::*;

mod cache;
mod config;
mod console;
mod files;
mod handler;
mod lwm2m;
mod overview;
mod people;
mod proxy;
mod queries;
mod reply;
mod sessions;
mod throttle;

pub mod recorder;
mod renamed;

pub use config::{Config, ConfigError};
pub use console::{Console, is_at};
pub use handler::{SclAccess, SclHandler};
pub use people::People;
pub use recorder::Recorder;
