//! Wraps the parts of a snapshot that a short request leaves out, so that "not inspected" cannot be
//! mistaken for "there is none".

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A value that a request may not have asked for. Searching it finds nothing if it was not asked
/// for. To conclude that there is nothing, a decision has to go through [`IfRequested::known`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IfRequested<T> {
    NotRequested,
    Known(T),
}

impl<T> IfRequested<T> {
    pub(crate) fn known(&self) -> Option<&T> {
        match self {
            IfRequested::NotRequested => None,
            IfRequested::Known(value) => Some(value),
        }
    }
}

impl<T: Default + PartialEq> IfRequested<T> {
    /// Treats an empty value as not asked for. A peer's short answer has an empty value in place of
    /// each part that it leaves out.
    pub(crate) fn treat_empty_as_not_requested(&mut self) {
        if self.known() == Some(&T::default()) {
            *self = IfRequested::NotRequested;
        }
    }

    /// The value, for changing it. From then on it counts as known.
    pub(crate) fn to_mut(&mut self) -> &mut T {
        match self {
            IfRequested::Known(value) => value,
            IfRequested::NotRequested => {
                *self = IfRequested::Known(T::default());
                self.to_mut()
            }
        }
    }
}

impl<T> IfRequested<Vec<T>> {
    pub(crate) fn iter(&self) -> std::slice::Iter<'_, T> {
        self.known().map_or(&[][..], Vec::as_slice).iter()
    }
}

impl<'a, T> IntoIterator for &'a IfRequested<Vec<T>> {
    type Item = &'a T;
    type IntoIter = std::slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T> IfRequested<Option<T>> {
    pub(crate) fn found(&self) -> Option<&T> {
        self.known()?.as_ref()
    }

    /// Whether the value was asked for, and there is none.
    pub(crate) fn is_known_absent(&self) -> bool {
        matches!(self, IfRequested::Known(None))
    }
}

/// A key that an older release does not send counts as asked for, and empty.
impl<T: Default> Default for IfRequested<T> {
    fn default() -> Self {
        IfRequested::Known(T::default())
    }
}

/// Released versions expect a value, so they get an empty one.
impl<T: Serialize + Default> Serialize for IfRequested<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            IfRequested::NotRequested => T::default().serialize(serializer),
            IfRequested::Known(value) => value.serialize(serializer),
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for IfRequested<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(IfRequested::Known)
    }
}
