//! Reads a file with settings. By mistake, its path may be that of a segment or a device.

use std::{
    fmt,
    fs::File,
    io::{self, Read as _},
    path::Path,
};

const BYTES_MAX: u64 = 16 << 20;

/// Why a file cannot be read.
#[derive(Debug)]
pub enum ReadError {
    /// The path may have a secret in it, so the error leaves it out.
    NoPath,
    Io(String, io::Error),
    TooLarge(String),
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoPath => f.write_str("expected the path of a file, but this seems to be its content"),
            Self::Io(file, error) => write!(f, "cannot read {file}: {error}"),
            Self::TooLarge(file) => write!(f, "{file} is larger than 16 MiB: it is no file with settings"),
        }
    }
}

impl std::error::Error for ReadError {}

/// The whole file.
pub fn read(path: &Path) -> Result<Vec<u8>, ReadError> {
    let (file, mut bytes) = (path.display().to_string(), Vec::new());
    if security::secret::may_be_in(&file) {
        return Err(ReadError::NoPath);
    }
    match File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Ok(len) if len as u64 > BYTES_MAX => Err(ReadError::TooLarge(file)),
        Ok(_) => Ok(bytes),
        Err(error) => Err(ReadError::Io(file, error)),
    }
}
