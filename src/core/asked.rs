//! A part of a snapshot that a short request leaves out.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A value that a request may not have asked for. Searching it finds nothing if it was not asked
/// for. To conclude that there is nothing, a decision has to go through [`Asked::known`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Asked<T> {
    No,
    Yes(T),
}

impl<T> Asked<T> {
    pub(crate) fn known(&self) -> Option<&T> {
        match self {
            Asked::No => None,
            Asked::Yes(value) => Some(value),
        }
    }
}

impl<T: Default + PartialEq> Asked<T> {
    /// Treats an empty value as not asked for. A peer's short answer has an empty value in place of
    /// each part that it leaves out.
    pub(crate) fn forget_if_empty(&mut self) {
        if self.known() == Some(&T::default()) {
            *self = Asked::No;
        }
    }

    /// The value, for changing it. From then on it counts as known.
    pub(crate) fn to_mut(&mut self) -> &mut T {
        match self {
            Asked::Yes(value) => value,
            Asked::No => {
                *self = Asked::Yes(T::default());
                self.to_mut()
            }
        }
    }
}

impl<T> Asked<Vec<T>> {
    pub(crate) fn iter(&self) -> std::slice::Iter<'_, T> {
        self.known().map_or(&[][..], Vec::as_slice).iter()
    }
}

impl<'a, T> IntoIterator for &'a Asked<Vec<T>> {
    type Item = &'a T;
    type IntoIter = std::slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T> Asked<Option<T>> {
    pub(crate) fn found(&self) -> Option<&T> {
        self.known()?.as_ref()
    }

    /// Whether the value was asked for, and there is none.
    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, Asked::Yes(None))
    }
}

/// A key that an older release does not send counts as asked for, and empty.
impl<T: Default> Default for Asked<T> {
    fn default() -> Self {
        Asked::Yes(T::default())
    }
}

/// Released versions expect a value, so they get an empty one.
impl<T: Serialize + Default> Serialize for Asked<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Asked::No => T::default().serialize(serializer),
            Asked::Yes(value) => value.serialize(serializer),
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Asked<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Asked::Yes)
    }
}
