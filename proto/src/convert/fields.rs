//! Field numbers for [`super::encode`] and [`super::decode`], which bypass the generated code, as constants such as
//! `v1::Command::TRACE`. A test compares them with `proto/banyan/v1`.

use crate::v1;

macro_rules! fields {
    ($($message:ident { $($field:ident = $number:literal),* $(,)? })*) => {
        $(impl v1::$message {
            $(pub(super) const $field: u32 = $number;)*
        })*

        /// Message, field and number of each constant.
        #[cfg(test)]
        pub(super) const FIELDS: &[(&str, &str, u32)] =
            &[$($((stringify!($message), stringify!($field), $number),)*)*];
    };
}

fields! {
    Command { ID = 1, AT_MS = 2, ENTITY = 3, CREATE_INSTANCE = 11, HOPS = 27, TRACE = 210 }
    RequestId { SESSION = 1, SEQUENCE = 2, ACKED_BELOW = 3 }
    CreateInstance { CONTAINER = 1, ID = 2, REPRESENTATION = 3, READINGS = 4 }
    NewReadings { SPAN = 1, ONCE = 2, IS_RETAINED = 3 }
    MeasuredSpan { FIRST_MS = 1, LAST_MS = 2 }
    RequestPrimitive {
        METHOD = 1, TARGET = 2, REQUESTING_ENTITY = 3, BODY = 4, CONDITIONS = 7, NOTIFY_MEDIA = 8,
        REFERENCE_POINT = 9, VIA = 10, READINGS = 13, REACHED_AT = 20, HOPS = 25, LISTING = 35, ONEM2M = 500,
    }
    OneM2mRequest { PURPOSE = 1, ROOT_NAME = 2, NAMES = 3, FILTER = 4, SOURCE = 5, IS_PROVED = 6, NOTE = 7 }
    OneM2mFilter { PARAMETERS = 1 }
    OneM2mParameter { NAME = 1, VALUE = 2 }
    ReadingsRequest { STORE = 1 }
    StoreReadings { SPAN = 1, ONCE = 2, IS_RETAINED = 3 }
    ResponsePrimitive {
        STATUS = 1, RESOURCE_URI = 2, BODY = 3, ETAG = 4, LAST_MODIFIED_MS = 5, INFO = 7, RETRY_AFTER_MS = 8,
        RETARGET = 9,
    }
    Body { REPRESENTATION = 1 }
    Path { SEGMENTS = 1 }
    Representation { TYPE = 1, ATTRIBUTES = 2 }
    Field { NAME = 1, VALUE = 2 }
    Value {
        TEXT = 1, DATETIME_MS = 2, DURATION = 3, BOOLEAN = 4, LONG = 5, BINARY = 6, LIST = 7, REFERENCE = 8,
        REFERENCES = 9, CONTENT = 10, STRUCT = 11, RESOURCE = 12, EMPTY = 13, ANY = 14,
    }
    Duration { NEGATIVE = 1, MONTHS = 2, MILLIS = 3 }
    Binary { CONTENT_TYPE = 1, BYTES = 2 }
    TextList { ITEMS = 1 }
    NamedReference { ID = 1, URI = 2 }
    NamedReferences { ITEMS = 1 }
    Content { CONTENT_TYPE = 1, BYTES = 2, IS_TEXT = 3 }
    Struct { NAME = 1, FIELDS = 2 }
    Record { INSTANCES = 2, INSTANCE = 3, REPLY = 6, SESSION = 7 }
    Session { LAST_USED_MS = 1, ACKED_BELOW = 2, HIGHEST = 3 }
    Instance {
        ID = 1, SEQUENCE = 2, CREATION_TIME_MS = 3, LAST_MODIFIED_TIME_MS = 4, DELAY_TOLERANCE_MS = 5,
        SEARCH_STRINGS = 6, CONTENT_TYPES = 7, CONTENT_SIZE = 8, CONTENT = 9, SPAN = 10, BEHIND_MS = 11,
        IS_RETAINED = 12, ORDER = 13, ENVELOPE = 14, READINGS_TYPE = 15, EXTRAS = 500,
    }
    InstancesState {
        COUNT = 1, BYTES = 2, NEXT = 3, OLDEST = 4, LATEST = 5, CREATION_TIME_MS = 6,
        LAST_MODIFIED_TIME_MS = 7, VERSION = 8, SUBSCRIPTIONS = 9, NEWEST_READING_MS = 10, LATE_GROUPS = 11,
    }
}
