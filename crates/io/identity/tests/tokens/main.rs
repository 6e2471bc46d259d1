//! Which tokens a listener accepts. The ignored test asks Apache Kafka whether the table of cases is right.

use std::{fs, path::Path, process::Command, time::SystemTime};

use milena_identity::KeySet;
use security::{
    jaas::{Module, OAUTH},
    jwt::{Jwt, Timestamp},
    oauth::{self, Validation},
    settings::{Jvm, Settings},
};
use serde_json::json;
use testkit::kafka::Kafka;

mod cases;
mod make;

use cases::{Case, Verdict};

fn now() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() as i64
}

/// Writes the case's key set to a file, and returns the listener's configs.
fn configs(case: &Case, file: &Path) -> Vec<String> {
    fs::write(file, json!({ "keys": case.keys }).to_string()).unwrap();
    let keys = format!("jwks.endpoint.url=file:{}", file.display());
    case.configs.split(' ').chain([&*keys]).map(|config| format!("sasl.oauthbearer.{config}")).collect()
}

async fn user(token: &str, configs: &[String]) -> Result<String, String> {
    let get = |name: &str| configs.iter().find_map(|config| config.strip_prefix(name)?.strip_prefix('='));
    let (module, jvm) = (Module::new(OAUTH, []), Jvm::default());
    let Validation { key_set, rules } =
        Validation::read(Settings { configs: &get, module: &module, jvm: &jvm }).unwrap();
    let Jwt { payload, signed } = Jwt::parse(token)?;
    let keys = KeySet::new(&oauth::KeySet { pause_ms: 0, ..key_set.unwrap() });
    keys.check_anew(&signed.ok_or("not signed")?).await.map_err(|failure| failure.to_string())?;
    Ok(rules.check(&payload.claims()?, Timestamp(now() * 1000))?.0)
}

#[tokio::test]
async fn each_token_gets_its_user_or_its_reason() {
    let (folder, mut wrong) = (tempfile::tempdir().unwrap(), Vec::new());
    for (index, case) in cases::all().iter().enumerate() {
        let found = user(&case.token, &configs(case, &folder.path().join(index.to_string()))).await;
        let is_expected = match (case.verdict, &found) {
            (Verdict::Admitted(expected) | Verdict::Laxer(expected), Ok(user)) => user == expected,
            (Verdict::Rejected(words) | Verdict::Stricter(words), Err(reason)) => reason.contains(words),
            _ => false,
        };
        wrong.extend((!is_expected).then(|| format!("{}: {found:?}", case.what)));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
#[ignore = "needs Apache Kafka, so the check jwt-validation runs it"]
fn the_table_has_the_verdicts_of_kafka() {
    let (folder, cases) = (tempfile::tempdir().unwrap(), cases::all());
    let line = |(index, case): (usize, &Case)| {
        format!("{}\t{}\n", case.token, configs(case, &folder.path().join(index.to_string())).join("\t"))
    };
    let file = folder.path().join("cases");
    let validator = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tokens/ValidateTokens.java");
    fs::write(&file, cases.iter().enumerate().map(line).collect::<String>()).unwrap();
    let kafka = Kafka::fetch().unwrap();
    let output = Command::new("java").args(["-cp", kafka.class_path(), validator]).arg(file).output().unwrap();
    let verdicts = String::from_utf8(output.stdout).unwrap();
    assert_eq!(verdicts.lines().count(), cases.len(), "{verdicts}{}", String::from_utf8_lossy(&output.stderr));
    let mut wrong = Vec::new();
    for (case, line) in cases.iter().zip(verdicts.lines()) {
        let is_expected = match (case.verdict, line.strip_prefix("admitted ")) {
            (Verdict::Admitted(expected), Some(user)) => user == expected,
            (Verdict::Stricter(_), Some(_)) | (Verdict::Rejected(_) | Verdict::Laxer(_), None) => true,
            _ => false,
        };
        wrong.extend((!is_expected).then(|| format!("{}: {line}", case.what)));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
