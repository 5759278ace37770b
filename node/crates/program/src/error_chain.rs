//! Formats an error chain as one line, for messages and responses that have no field for the causes.

use std::{error::Error, iter};

/// Returns the causes of an error, starting with its direct source.
pub fn causes<'a>(error: &'a (dyn Error + 'a)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(error.source(), |&cause| cause.source())
}

/// Returns the error with its causes, separated by colons.
pub fn with_causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for cause in causes(error) {
        text.push_str(": ");
        text.push_str(&cause.to_string());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fmt, io};

    #[derive(Debug)]
    struct Outer(io::Error);

    impl fmt::Display for Outer {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("no settings")
        }
    }

    impl Error for Outer {
        fn source(&self) -> Option<&(dyn Error + 'static)> {
            Some(&self.0)
        }
    }

    #[test]
    fn causes_follow_their_error() {
        let inner = || io::Error::other("the disk is gone");
        assert_eq!(with_causes(&inner()), "the disk is gone");
        assert_eq!(with_causes(&Outer(inner())), "no settings: the disk is gone");
        assert_eq!(
            with_causes(&Outer(io::Error::other(Outer(inner())))),
            "no settings: no settings: the disk is gone"
        );
    }
}
