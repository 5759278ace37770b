//! Changes of the cluster's mode (docs/decisions/0134). `crate::write_gate` enforces the mode.

use super::{ChangeRefused, Directory, DirectoryError, GROUP, View, founding::propose};
use banyan_proto::{
    release::LaterFeature,
    v1::{self, ClusterMode, directory_command::Kind},
};
use std::sync::Arc;

impl Directory {
    /// Returns the metadata if this node leads the metadata group.
    pub(crate) fn view_as_leader(&self) -> Option<Arc<View>> {
        self.group().filter(|group| group.leadership().borrow().ready)?;
        self.views().borrow().clone()
    }

    /// Changes the mode, unless it is no longer `from`.
    pub(crate) async fn change_mode(&self, from: ClusterMode, to: ClusterMode) -> Result<(), ChangeRefused> {
        let (group, view) =
            self.group().zip(self.view_as_leader()).ok_or(ChangeRefused::NotLeader { leader: None })?;
        if !LaterFeature::ReadOnly.is_in(&view.state.features) {
            let why = "the feature `read-only` is not enabled: run `banyan ctl feature enable read-only` once every member \
                       supports it";
            return Err(ChangeRefused::Refused(why.to_owned()));
        }
        let change = v1::ChangeMode { from: from.into(), to: to.into() };
        if !propose(group, Kind::ChangeMode(change)).await.map_err(ChangeRefused::Unknown)? {
            return Err(ChangeRefused::Refused(
                "the mode has changed meanwhile: see `banyan ctl status`".to_owned(),
            ));
        }
        tracing::info!(
            from = from.as_str_name(),
            to = to.as_str_name(),
            "the mode of the cluster has changed"
        );
        Ok(())
    }

    /// Ensures that this node starts with at least its current metadata after a crash.
    pub(crate) async fn make_mode_durable(&self) -> Result<(), DirectoryError> {
        self.make_durable(GROUP).await
    }
}

/// Applies a change of the mode.
pub(super) fn change(mut state: v1::DirectoryState, change: v1::ChangeMode) -> v1::DirectoryState {
    if state.mode == change.from && change.from != change.to {
        state.mode = change.to;
        state.epoch += 1;
    }
    state
}
