//! Makes sure that we measure the binary that users get.
//!
//! Cargo unifies the features of all packages that it builds together. With `--workspace`, the simulator's feature
//! `bugs` therefore gets into `milena`, which then asks in many hot places whether a known bug is switched on.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};

/// What only a binary with the feature contains: the module of the switch in the name of a symbol, and the name of a
/// bug for a binary without symbols. That name is a long one, because the compiler turns short ones into instructions.
const SIGNS: [&str; 2] = ["milena_bug_switches6switch", "metadata-log-begins-behind-snapshot"];

/// Refuses a binary of Milena that has the feature `bugs`.
pub(crate) fn check(binary: &Path) -> Result<()> {
    let bytes = fs::read(binary).with_context(|| format!("reading {}", binary.display()))?;
    ensure!(
        !has_bugs(&bytes),
        "{} has the feature `bugs`, which is only for tests, so it is not the binary that ships. That happens with \
         --workspace. Build the two programs one after the other:\n\n    \
         cargo build --profile dist\n    cargo build --release -p milena-bench",
        binary.display()
    );
    Ok(())
}

fn has_bugs(binary: &[u8]) -> bool {
    let text = String::from_utf8_lossy(binary);
    SIGNS.iter().any(|sign| text.contains(sign))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_switch_gives_a_binary_away() {
        assert!(has_bugs(b"\xff\0_ZN19milena_bug_switches6switch2ON29_\0"));
        assert!(!has_bugs(b"\xff\0_ZN15milena_protocol4bugs2on17h\0"), "without the feature, not optimised");
    }
}
