//! A node with a second listener, which has SASL.

use std::{
    fs::{self, File},
    path::Path,
    process::{Child, Command},
};

use anyhow::{Result, ensure};
use conformance::node::{Product, free_port, wait_ready};

use crate::wire::Target;

pub(crate) const SECURITY: &str = "org.apache.kafka.common.security";

pub(crate) struct Secured {
    /// The listener without logins.
    pub(crate) target: Target,
    /// The address of the listener `SASL`.
    pub(crate) address: String,
    pub(crate) process: Child,
}

impl Drop for Secured {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

/// Runs a program, and returns what it prints.
pub(crate) fn output(command: &mut Command) -> Result<Vec<u8>> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}

impl Secured {
    /// `milena` formats the directory. `jvm` has options for Apache Kafka.
    pub(crate) fn start((product, milena): (&Product, &Path), home: &Path, lines: &str, jvm: &str) -> Result<Self> {
        let [plain, address, controller] =
            [free_port()?, free_port()?, free_port()?].map(|it| format!("127.0.0.1:{it}"));
        let (file, log) = (home.join("server.properties"), home.join("node.log"));
        fs::create_dir_all(home)?;
        let usual = format!(
            "node.id=1\nprocess.roles=broker,controller\nlog.dirs={}/data\ncontroller.quorum.voters=1@{controller}\n\
             listeners=PLAINTEXT://{plain},SASL://{address},CONTROLLER://{controller}\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\n\
             controller.listener.names=CONTROLLER\noffsets.topic.replication.factor=1\n",
            home.display()
        );
        fs::write(&file, usual + lines)?;
        output(Command::new(milena).args(["format", "--cluster-id", "4L6g3nShT-eMCtK--X86sw", "--config"]).arg(&file))?;
        let mut process = match product {
            Product::Kafka(kafka) => kafka.node(home, &log)?.env("JAVA_TOOL_OPTIONS", jvm).spawn()?,
            Product::Milena(binary) => {
                let log = File::create(&log)?;
                Command::new(binary)
                    .arg("server")
                    .arg("--config")
                    .arg(file)
                    .stdout(log.try_clone()?)
                    .stderr(log)
                    .spawn()?
            }
        };
        wait_ready(&plain, None, None, &mut process, &log)?;
        Ok(Self { target: Target::ask(&plain, None)?, address, process })
    }
}
