//! The editions of TS 102 921.

/// Edition of TS 102 921 in which a document is written. Both are always accepted when reading.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Edition {
    /// V2.1.1.
    #[default]
    V2,
    /// V1.1.1, in its spellings and without later additions. Types that V1.1.1 lacks are written as in V2.1.1.
    V1,
}
