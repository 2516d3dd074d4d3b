//! The parts of a path that is kept as text.

/// What follows the last `/`, or all if there is none.
pub(crate) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// What precedes the last `/`, or the root if there is none.
pub(crate) fn folder_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("/", |(folder, _)| folder)
}
