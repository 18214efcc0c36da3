//! Reloadable TLS configuration. Existing connections keep the configuration they started with.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::TlsError;

/// What is made from files of TLS.
pub trait FromFiles: Sized {
    /// Which files.
    type Files;

    /// Reads the files and checks that they can be used together. Blocks on the disk.
    ///
    /// # Errors
    /// Which file cannot be used, and why.
    fn read(files: &Self::Files) -> Result<Self, TlsError>;
}

/// What was made from files of TLS when they were last whole.
#[derive(Debug)]
pub struct Reloadable<T: FromFiles> {
    files: T::Files,
    current: ArcSwap<T>,
}

impl<T: FromFiles> Reloadable<T> {
    /// Reads the files for the first time.
    ///
    /// # Errors
    /// Which file cannot be used, and why.
    pub fn load(files: T::Files) -> Result<Self, TlsError> {
        let current = ArcSwap::from_pointee(T::read(&files)?);
        Ok(Self { files, current })
    }

    /// What the next connection gets.
    pub fn current(&self) -> Arc<T> {
        self.current.load_full()
    }

    pub(super) fn files(&self) -> &T::Files {
        &self.files
    }

    pub(super) fn replace(&self, next: T) {
        self.current.store(Arc::new(next));
    }

    /// Reads the files again. Blocks on the disk.
    ///
    /// # Errors
    /// Which file cannot be used; what was in use stays in use.
    pub fn reload(&self) -> Result<(), TlsError> {
        self.replace(T::read(&self.files)?);
        Ok(())
    }
}
