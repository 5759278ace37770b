//! Methods of release 0.2.0 that the binaries no longer use.

use crate::CtlError;
use banyan_program::exit_reason;

impl CtlError {
    #[doc(hidden)]
    #[deprecated(since = "0.3.0", note = "use `exit_code` and `banyan_program::exit_reason::sentence`")]
    pub fn to_json(&self) -> String {
        serde_json::json!({ "error": exit_reason::sentence(self), "exit_code": self.exit_code() }).to_string()
    }
}
