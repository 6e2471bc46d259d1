//! Reports missing system packages, because `libgssapi-sys` fails without saying what to install.

mod prerequisites;

fn main() {
    println!("cargo::rerun-if-changed=build");
    if let Some(hint) = prerequisites::install_hint() {
        // Only a warning: an unusual installation that the probe overlooks must still build.
        println!("cargo::warning={hint}");
        // Cargo would otherwise replay the warning after the packages are installed.
        println!("cargo::rerun-if-changed=nonexistent-file-to-force-a-rerun");
    }
}
