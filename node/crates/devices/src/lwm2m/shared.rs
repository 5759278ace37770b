//! Lets devices share the values that are equal across a fleet, which are most of what an edge remembers about one.

use super::{
    LwM2m,
    record::{Record, Setup, Units},
};
use banyan_management::lwm2m::Registration;
use banyan_registry::profile::Profile;
use parking_lot::Mutex;
use std::{collections::VecDeque, sync::Arc};

/// The number of recently used values of each kind. A fleet has few models.
const VALUES_MAX: usize = 128;

#[derive(Default)]
pub(super) struct SharedValues {
    registrations: Pool<Registration>,
    setups: Pool<Setup>,
    units: Pool<Units>,
    pub(super) profiles: Pool<Profile>,
}

#[derive(Default)]
pub(super) struct Pool<T>(Mutex<VecDeque<Arc<T>>>);

impl<T: PartialEq> Pool<T> {
    /// Returns an equal value that other devices already use, or else this one.
    pub(super) fn share(&self, value: Arc<T>) -> Arc<T> {
        let mut values = self.0.lock();
        let position = values.iter().position(|known| Arc::ptr_eq(known, &value) || *known == value);
        let value = position.and_then(|position| values.remove(position)).unwrap_or(value);
        values.truncate(VALUES_MAX - 1);
        values.push_front(Arc::clone(&value));
        value
    }
}

impl LwM2m {
    /// Prepares a record for the device's cache.
    pub(super) fn share(&self, mut record: Record) -> Arc<Record> {
        record.registration = self.shared.registrations.share(record.registration);
        record.setup = self.shared.setups.share(record.setup);
        record.units = self.shared.units.share(record.units);
        Arc::new(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lwm2m::device::Device;

    #[test]
    fn a_common_value_stays_shared_among_many_unique_ones() {
        let pool = Pool::default();
        let common = pool.share(Arc::new(0));
        for unique in 1..1_000 {
            assert_eq!(*pool.share(Arc::new(unique)), unique);
            assert!(Arc::ptr_eq(&pool.share(Arc::new(0)), &common));
        }
        assert_eq!(pool.0.lock().len(), VALUES_MAX);
    }

    #[test]
    fn a_device_and_its_record_stay_within_their_size_classes() {
        let sizes = (size_of::<Device>(), size_of::<Record>());
        assert!(sizes.0 <= 304 && sizes.1 <= 176, "{sizes:?}");
    }
}
