//! The directories and ports of a cluster, kept for many runs.
//!
//! Systems store their paths and addresses, so an image is best recovered where it was recorded.

use super::Image;
use crate::ports::{self, Claim};
use anyhow::{Context, Result};
use parking_lot::Mutex;
use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// A directory that this process has made, and ports that it has claimed. Dropping it deletes the directory.
#[derive(Debug)]
pub struct Site {
    directory: PathBuf,
    ports: Mutex<Vec<Claim>>,
}

impl Site {
    /// Makes `directory`, which must not exist. Ports beyond those given are claimed when they are needed.
    pub fn create(directory: &Path, ports: &[u16]) -> Result<Site> {
        let ports = Mutex::new(ports.iter().map(|port| ports::claim(*port)).collect::<Result<_>>()?);
        let made =
            directory.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::create_dir(directory));
        let made = made.and_then(|()| directory.canonicalize());
        let directory =
            made.with_context(|| format!("cannot create the directory {}", directory.display()))?;
        Ok(Site { directory, ports })
    }

    /// The parent of the nodes' data directories.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The ports that have been used.
    pub fn ports(&self) -> Vec<u16> {
        self.ports.lock().iter().map(|claim| claim.port).collect()
    }

    /// The cluster's port of this number, from 0.
    pub(crate) fn port(&self, number: usize) -> Result<u16> {
        let mut claims = self.ports.lock();
        while claims.len() <= number {
            claims.push(ports::claim_any()?);
        }
        Ok(claims[number].port)
    }

    /// Replaces the nodes' data.
    pub fn load(&self, image: &Image) -> Result<()> {
        // The data directories themselves stay: PostgreSQL finds the shared memory of a killed
        // server by their inode numbers, and would otherwise leak a segment for each image.
        let emptied =
            fs::read_dir(&self.directory).and_then(|mut all| all.try_for_each(|it| empty(&it?.path())));
        emptied.with_context(|| format!("cannot empty {}", self.directory.display()))?;
        image.write(&self.directory)
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let _ = empty(&self.directory).and_then(|()| fs::remove_dir(&self.directory));
    }
}

/// Deletes what is in a directory, also below read-only ones. Anything else is deleted itself.
fn empty(path: &Path) -> io::Result<()> {
    let about = fs::symlink_metadata(path)?;
    if !about.is_dir() {
        return fs::remove_file(path);
    }
    if about.permissions().mode() & 0o700 != 0o700 {
        fs::set_permissions(path, Permissions::from_mode(0o700))?;
    }
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let is_directory = entry.file_type()?.is_dir();
        empty(&entry.path())?;
        if is_directory {
            fs::remove_dir(entry.path())?;
        }
    }
    Ok(())
}
