//! Tests on the reference installation, which has only the settings that an operator gets (docs/gateway.md).

mod forwarding;
mod identity;
mod listeners;
mod presence;
mod provisioning;
mod story;
mod upgrade;
