//! Writes the seeds of each target to a directory with its name: `seeds DIRECTORY`.

use std::{env, fs, io, path::Path};

use milena_fuzz::{TARGETS, Target};

fn main() -> io::Result<()> {
    let Some(directory) = env::args_os().nth(1) else {
        return Err(io::Error::other("where are the seeds to go?"));
    };
    for Target { name, seeds, .. } in TARGETS {
        let directory = Path::new(&directory).join(name);
        fs::create_dir_all(&directory)?;
        for (i, seed) in seeds().iter().enumerate() {
            fs::write(directory.join(format!("seed-{i}")), seed)?;
        }
    }
    Ok(())
}
