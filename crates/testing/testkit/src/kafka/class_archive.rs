//! Shares Kafka's parsed classes between JVMs (AppCDS), which halves the CPU time of starting a broker or a tool.

use std::{collections::HashSet, fs, path::Path, process::Command, time::Duration};

use anyhow::Result;

use super::Kafka;
use crate::{
    cache, ports,
    process::{self, Process},
};

const ARCHIVE: &str = "classes.jsa";
const TIMEOUT: Duration = Duration::from_secs(600);

/// The programs whose classes are archived, besides the broker. Other programs use most of the same classes.
const TRAINING: [(&str, &str); 3] = [
    ("topics", "--create --topic training"),
    ("console-producer", "--topic training"),
    ("console-consumer", "--topic training --from-beginning --max-messages 1"),
];

impl Kafka {
    /// Makes all JVMs of this release load their classes from an archive, which is created on first use.
    ///
    /// # Errors
    /// Fails if Kafka cannot run.
    pub fn with_class_archive(self) -> Result<Kafka> {
        // Another JVM would ignore the archive.
        let java = process::run(Command::new("java").arg("--version"), "", TIMEOUT)?.success()?;
        let name = format!("{}-classes", self.folder.file_name().unwrap_or_default().display());
        let folder = cache::folder(&name, &format!("{java}{}", self.class_path), |folder| self.archive(folder))?;
        let archive = format!("-XX:SharedArchiveFile={}", folder.join(ARCHIVE).display());
        // The JVM would print its warnings among a program's output.
        Ok(Kafka { options: vec![archive, "-Xlog:cds=off".to_owned()], ..self })
    }

    fn archive(&self, folder: &Path) -> Result<()> {
        let (home, port) = (folder.join("node"), ports::reserve(2)?);
        let recording = |name: &str| {
            let options = vec![format!("-XX:DumpLoadedClassList={}", home.join(name).display())];
            Kafka { options, ..self.clone().short_lived() }
        };
        self.format(&home, port, &[])?;
        let mut broker = Process::spawn(&mut recording("broker").node(&home, &home.join("log"))?)?;
        for (name, args) in TRAINING {
            let mut program = recording(name).program(name);
            program.args(["--bootstrap-server", &format!("127.0.0.1:{port}")]).args(args.split(' '));
            process::run(&mut program, "record\n", TIMEOUT)?.success()?;
        }
        process::terminate(&mut broker, TIMEOUT)?;

        let names = TRAINING.iter().map(|(name, _)| *name).chain(["broker"]);
        let lists = names.map(|name| fs::read_to_string(home.join(name))).collect::<Result<String, _>>()?;
        // Newer JVMs number the classes, and the numbers of different lists would collide.
        let mut classes: Vec<_> = lists.lines().filter_map(|line| line.split(" id: ").next()).collect();
        let mut seen = HashSet::new();
        classes.retain(|class| seen.insert(*class));
        let list = home.join("classes");
        fs::write(&list, classes.join("\n"))?;

        let mut dump = self.java("error");
        dump.args(super::SHORT_LIVED_JVM)
            .args(["-Xshare:dump", &format!("-XX:SharedClassListFile={}", list.display())]);
        dump.arg(format!("-XX:SharedArchiveFile={}", folder.join(ARCHIVE).display()));
        process::run(&mut dump, "", TIMEOUT)?.success()?;
        Ok(fs::remove_dir_all(home)?)
    }
}
