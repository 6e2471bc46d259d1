//! Reads a file with settings. By mistake, its path may be that of a segment or a device.

use std::{fs::File, io::Read as _, path::Path};

const BYTES_MAX: u64 = 16 << 20;

/// What to say about one of the [`blanks_after_backslashes`](metadata::config::properties::blanks_after_backslashes),
/// after the number of its line.
pub const BLANK_AFTER_BACKSLASH: &str =
    "whitespace after the trailing backslash prevents line continuation; remove the whitespace";

/// The whole file, or why it cannot be read.
pub fn read(path: &Path) -> Result<Vec<u8>, String> {
    let (file, mut bytes) = (path.display().to_string(), Vec::new());
    if security::secret::may_be_in(&file) {
        // The error must not repeat the secret.
        return Err("expected a file path, but the value looks like the file's contents".to_owned());
    }
    match File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Ok(len) if len as u64 > BYTES_MAX => {
            Err(format!("{file} is larger than 16 MiB, which is too large for a config file"))
        }
        Ok(_) => Ok(bytes),
        Err(error) => Err(format!("cannot read {file}: {error}")),
    }
}
