//! Stops a migration at a stage, so that a test can act on its real processes at that very moment.
//!
//! `DIR/hold-STAGE` asks for that, and the source's xl answers with `DIR/held-STAGE`.

use crate::Stage;
use crate::processes::Folder;
use std::path::{Path, PathBuf};
use std::{fs, io};

fn request(dir: &Path, stage: Stage) -> PathBuf {
    dir.join(format!("hold-{stage:?}"))
}

fn answer(dir: &Path, stage: Stage) -> PathBuf {
    dir.join(format!("held-{stage:?}"))
}

/// For the source's xl, which has reached this stage. If it must wait, the test is told.
pub(crate) fn must_wait(dir: &Path, stage: Stage) -> bool {
    request(dir, stage).exists() && fs::write(answer(dir, stage), "").is_ok()
}

impl Folder {
    /// Migrations wait after this stage, until [`Folder::go_on`].
    pub fn hold(&self, stage: Stage) -> io::Result<()> {
        fs::write(request(self.dir(), stage), "")
    }

    /// Whether a migration has had to wait there.
    pub fn has_held(&self, stage: Stage) -> bool {
        answer(self.dir(), stage).exists()
    }

    pub fn go_on(&self, stage: Stage) -> io::Result<()> {
        fs::remove_file(request(self.dir(), stage))
    }
}
