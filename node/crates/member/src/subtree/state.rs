//! The stored state of a shard: the state machine that applies the log, the records as the model reads them, and the slots
//! that the shard owns.

pub(super) mod cache_budget;
mod clock;
pub(super) mod merge_state;
pub(super) mod read_cache;
pub(super) mod reader_cache;
pub(super) mod rebuild;
pub(super) mod replica;
pub(super) mod restore_entry;
pub(super) mod split_state;
pub(super) mod territory;
pub(super) mod view;

mod charged_lru;
mod deleted_trees;
#[cfg(test)]
mod form_tests;
mod instance_cache;
#[cfg(test)]
mod name_tests;
mod record_cache;
mod reply_cache;
mod subscription_lists;
mod summary_cache;
#[cfg(test)]
mod test_shard;
