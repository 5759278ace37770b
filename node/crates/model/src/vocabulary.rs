//! Types for the terms of the standard. They define names and formats; `rules` defines what is permitted.

pub mod command_values;
pub mod contact;
pub(crate) mod deferred_path;
pub mod entity;
pub mod onem2m_request;
pub mod path;
pub(crate) mod percent;
pub mod primitive;
pub mod readings;
pub(crate) mod reason;
pub(crate) mod remote_entity;
pub mod security;
pub mod status;
pub mod tables;
pub mod time;
pub mod trace;
pub mod uri;
pub mod value;
