//! The words of the standard as types. They say what something is called and how it is written, not what is permitted:
//! that is up to `rules`.

pub mod command_values;
pub mod contact;
pub(crate) mod deferred_path;
pub mod entity;
pub mod onem2m_request;
pub mod path;
pub mod primitive;
pub mod readings;
pub mod security;
pub mod status;
pub mod tables;
pub mod time;
pub mod trace;
pub mod uri;
pub mod value;
