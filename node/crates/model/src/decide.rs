//! The steps that precede the log, in order: `admit` finds the target and checks that it supports the method, `access`
//! checks the permissions, and `validate` checks the body and builds the `command`. A read needs only `admit` and
//! `access`.

pub mod access;
pub mod admit;
pub mod command;
pub mod validate;
