//! Limits the memory and the work of one request.

use crate::Error;

const MEMORY_MIB_MAX: usize = 64;
const READINGS_MAX: usize = 100_000_000;
/// Memory is reserved in multiples of this size, in bytes.
const RESERVATION_BYTES: usize = 16 << 10;

/// What the statements of a request have used.
pub struct Budget {
    bytes: usize,
    reserved: usize,
    readings: usize,
    reserve: Box<dyn FnMut(usize) -> bool + Send + Sync>,
}

impl Budget {
    /// `reserve` gets the total size in bytes whenever it grows, and returns false if the server cannot spare it.
    pub fn new(reserve: impl FnMut(usize) -> bool + Send + Sync + 'static) -> Budget {
        Budget { bytes: 0, reserved: RESERVATION_BYTES, readings: 0, reserve: Box::new(reserve) }
    }

    /// Returns the charged memory, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of counted readings.
    pub(crate) fn readings(&self) -> usize {
        self.readings
    }

    pub(crate) fn charge(&mut self, bytes: usize) -> Result<(), Error> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > MEMORY_MIB_MAX << 20 {
            return Err(Error::invalid(format!(
                "the query needs more than {MEMORY_MIB_MAX} MiB; select fewer series, a shorter period or longer intervals"
            )));
        }
        if self.bytes > self.reserved {
            let wanted = self.bytes.next_multiple_of(RESERVATION_BYTES);
            if !(self.reserve)(wanted) {
                return Err(Error::Exhausted);
            }
            self.reserved = wanted;
        }
        Ok(())
    }

    pub(crate) fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
    }

    pub(crate) fn count_readings(&mut self, count: usize) -> Result<(), Error> {
        self.readings = self.readings.saturating_add(count);
        if self.readings > READINGS_MAX {
            return Err(Error::invalid(format!(
                "the query reads more than {READINGS_MAX} readings; select fewer containers or a shorter period"
            )));
        }
        Ok(())
    }
}
