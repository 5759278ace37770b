//! Node settings. The gateway settings are in [`gateway`].

pub mod gateway;

#[allow(deprecated, reason = "a released name")]
pub use banyan_member::config::Checked;
pub use banyan_member::config::{
    Arguments, Config, ConfigError, Delivery, KeySettings, Placement, PolicySettings, Raft, Request,
    SectionKey, Storage, Subtree, Tls, ValidConfig, ValueType,
};
