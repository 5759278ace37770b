//! The settings that all protocols share, and the error type for all edge settings.

mod cors;
mod credentials;
mod egress;
mod error;
mod issuers;
mod limits;
mod server_tls;
mod shared;

pub use cors::{Cors, is_origin};
pub use credentials::{CredentialEntry, FileStamp, FurtherCredentials, KeyEntry};
pub use egress::{Egress, ReachSetting};
pub use error::{ConfigError, TopicRulesError};
pub use issuers::Issuer;
pub use limits::Limits;
pub use server_tls::ServerTls;
pub use shared::{Edition, SharedConfig, millis};

pub(crate) use cors::covers_origin;
