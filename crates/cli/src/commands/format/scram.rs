//! The users of `--add-scram`, in the syntax of Apache Kafka's `kafka-storage format`.
//!
//! Source: Kafka `ScramParser`; KIP-900.

use anyhow::Result;
use metadata::{
    MetadataRecord,
    controller::scram_users::{self, ROUNDS_MAX},
};
use protocol::types::Str;
use security::{
    Mechanism,
    sasl::scram::{Keys, ROUNDS_MIN},
};

use crate::failure::Usage;

/// The records of these users.
pub(crate) fn records<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Vec<MetadataRecord>> {
    texts.map(|text| record(text).map_err(|reason| Usage(format!("--add-scram: {reason}")).into())).collect()
}

const FIELDS: &str =
    "valid fields are name, password, iterations, salt and saltedpassword; double-quote values that contain a comma";

/// An error repeats nothing of the text: any part of it may belong to the password.
fn record(text: &str) -> Result<MetadataRecord, String> {
    let example = "expected SCRAM-SHA-512=[name=ann,password=…]";
    let (mechanism, rest) = text.split_once('=').ok_or(example)?;
    let hash = match Mechanism::from_name(mechanism.trim()) {
        Some(Mechanism::Scram(hash)) => hash,
        _ => return Err(format!("the mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512; {example}")),
    };
    let fields = rest.trim().strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).ok_or(example)?;
    let (mut name, mut password, mut rounds) = (None, None, ROUNDS_MIN);
    let (mut salt, mut salted) = (None, None);
    for field in fields_of(fields) {
        let (key, value) = field.split_once('=').ok_or(FIELDS)?;
        let value = value.trim();
        let value = value.strip_prefix('"').and_then(|value| value.strip_suffix('"')).unwrap_or(value).to_owned();
        let bytes =
            || tools_common::base64::decode(&value).ok_or_else(|| format!("{} is not valid base64", key.trim()));
        match key.trim() {
            "name" => name = Some(value),
            "password" => password = Some(value),
            "iterations" => rounds = value.parse().map_err(|_| "iterations is not a number")?,
            "salt" => salt = Some(bytes()?),
            "saltedpassword" => salted = Some(bytes()?),
            _ => return Err(FIELDS.to_owned()),
        }
    }
    let name = name.filter(|name| !name.is_empty()).ok_or("name is required")?;
    if !(ROUNDS_MIN..=ROUNDS_MAX).contains(&rounds) {
        return Err(format!("iterations must be from {ROUNDS_MIN} to {ROUNDS_MAX}"));
    }
    let (salt, salted) = match (password, salt, salted) {
        (Some(_), _, Some(_)) => return Err("specify either password or saltedpassword, not both".to_owned()),
        (None, Some(salt), Some(salted)) => (salt, salted),
        (None, ..) => return Err("specify either password, or both salt and saltedpassword".to_owned()),
        (Some(password), salt, None) => {
            let salt = match salt {
                Some(salt) => salt,
                None => tools::user::new_salt().map_err(|error| error.to_string())?,
            };
            (salt.clone(), hash.salt(&password, &salt, rounds))
        }
    };
    Ok(scram_users::record(&Str::from(name), hash, &Keys::new(hash, &salted, salt, rounds)))
}

/// Splits at commas that are not in quotes.
fn fields_of(text: &str) -> Vec<String> {
    let (mut fields, mut is_quoted) = (vec![String::new()], false);
    for c in text.chars() {
        is_quoted ^= c == '"';
        match fields.last_mut() {
            Some(last) if c != ',' || is_quoted => last.push(c),
            _ => fields.push(String::new()),
        }
    }
    fields
}

#[cfg(test)]
mod tests {
    use security::sasl::scram::Hash;

    use super::*;

    #[test]
    fn a_user_is_written_as_for_kafka_storage() {
        let MetadataRecord::UserScramCredential(user) =
            record(r#"SCRAM-SHA-256=[name="ann, b",iterations=8192,salt="c2FsdA==",password="a=b"]"#).unwrap()
        else {
            panic!()
        };
        let expected = Keys::new(Hash::Sha256, &Hash::Sha256.salt("a=b", b"salt", 8192), b"salt".to_vec(), 8192);
        assert_eq!((user.name, user.iterations, &*user.stored_key), ("ann, b".into(), 8192, &*expected.stored_key));
        assert!(record("SCRAM-SHA-512=[name=ann,password=x]").is_ok());
        for (text, reason) in [
            ("ann", "expected SCRAM-SHA-512="),
            ("PLAIN=[name=ann,password=x]", "the mechanism must be"),
            ("SCRAM-SHA-512=[password=x]", "name is required"),
            ("SCRAM-SHA-512=[name=ann]", "specify either password, or both"),
            ("SCRAM-SHA-512=[name=ann,password=x,iterations=5]", "from 4096"),
            ("SCRAM-SHA-512=[name=ann,password=x,colour=red]", "valid fields are name"),
            ("SCRAM-SHA-512=[name=ann,salt=%,saltedpassword=x]", "base64"),
        ] {
            assert!(record(text).unwrap_err().contains(reason), "{text}");
        }
    }
}
