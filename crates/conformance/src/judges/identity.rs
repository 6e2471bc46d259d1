//! Do Kerberos, OAUTHBEARER and delegation tokens work with real servers and clients, and beside Apache Kafka?
//! `../../identity/questions.py` asks.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result};

use super::{Verdicts, verdicts};
use crate::{clients, process};

const LIMIT: Duration = Duration::from_secs(1800);

/// What pip and npm install.
const PYTHON: &str = "confluent-kafka==2.16.1 ruff==0.17.8";
const NODE: &str = "oidc-provider@9.16.1 typescript@7.0.2 @biomejs/biome@2.6.9";

/// Debian's. The last lets kcat use Kerberos.
const PACKAGES: [&str; 6] =
    ["krb5-kdc", "krb5-admin-server", "krb5-user", "openssl", "kcat", "libsasl2-modules-gssapi-mit"];

const QUESTIONS: [&str; 5] = ["Kerberos", "brief tickets", "OAUTHBEARER", "Strimzi", "beside Apache Kafka"];

/// Asks the programs `milena` and `milena-kerberos`. The inner `Err` says which toolchain is missing.
///
/// # Errors
/// A program cannot be installed, a linter finds something in it, or the judge does not answer.
pub fn judge(milena: &Path, kerberos: &Path, home: &Path) -> Result<Result<Verdicts, String>> {
    let kafka = match clients::java()? {
        Ok(kafka) => kafka,
        Err(missing) => return Ok(Err(missing.to_owned())),
    };
    if let Some(missing) = clients::have_packages(&PACKAGES)? {
        return Ok(Err(missing));
    }
    let Some(python) = clients::python_with("identity-python", PYTHON)? else {
        return Ok(Err(clients::NO_PYTHON.to_owned()));
    };
    let Some(modules) = clients::npm("identity-node", NODE)? else { return Ok(Err(clients::NO_NODE.to_owned())) };
    let mut ruff = Command::new(python.with_file_name("ruff"));
    run(ruff.args(["check", "--no-cache", "--line-length=120", "."]).current_dir(sources()))?;

    // `milena` takes the program beside it, and Node the packages beside its script.
    fs::create_dir_all(home)?;
    fs::copy(milena, home.join("milena"))?;
    symlink(kerberos.canonicalize()?, home.join("milena-kerberos"))?;
    symlink(&modules, home.join("node_modules"))?;
    fs::copy(sources().join("provider.mts"), home.join("provider.mts"))?;
    for (tool, options) in [("biome", "lint --error-on-warnings"), ("tsc", "--noCheck --module node16 --target es2022")]
    {
        let mut command = Command::new(modules.join(".bin").join(tool));
        run(command.args(options.split(' ')).arg("provider.mts").current_dir(home))?;
    }
    let mut questions = Command::new(python);
    questions.arg(sources().join("questions.py")).env("PYTHONDONTWRITEBYTECODE", "1");
    questions.arg(home.join("milena")).arg(home).arg(kafka.class_path()).arg(home.join("provider.mjs"));
    Ok(Ok(verdicts(&process::run(&mut questions, "", LIMIT)?, &QUESTIONS, &home.join("output.txt"))?))
}

fn run(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    process::run(command, "", LIMIT)?.success().context(name)
}

fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("identity")
}
