//! [`IfRequested`] wraps the parts of a view that are not always asked for, so that "not
//! inspected" cannot be mistaken for "there is none".
//!
//! A short or minimal view of a domU leaves out parts such as its config or its disks. Between
//! hosts such a part is sent as an empty value. It is read back as known and empty, until the host
//! that has asked calls [`IfRequested::treat_empty_as_not_requested`].

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A value that a request may not have asked for.
///
/// `iter` and `found` give nothing in that case, just as for an empty value, so they only show that
/// something is there. To conclude that there is nothing, a decision has to use
/// [`IfRequested::known`] or [`IfRequested::is_known_absent`].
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
    /// The value, if it was asked for and there is one.
    pub(crate) fn found(&self) -> Option<&T> {
        self.known()?.as_ref()
    }

    /// Whether the value was asked for, and there is none.
    pub(crate) fn is_known_absent(&self) -> bool {
        matches!(self, IfRequested::Known(None))
    }
}

/// A key that is not sent is read just like an empty value: as known, until
/// [`IfRequested::treat_empty_as_not_requested`] is called.
impl<T: Default> Default for IfRequested<T> {
    fn default() -> Self {
        IfRequested::Known(T::default())
    }
}

/// The protocol expects a value, so it gets an empty one.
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
