//! JAAS texts: the value of a config, or a whole file. Reading one stays within the [budget](super::decoding).

use security::jaas::{JaasFile, Module};

/// Reads the input both ways.
pub fn run(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let module = super::decoding("a module", text.len(), || Module::parse(&text));
    let file = super::decoding("a file", text.len(), || JaasFile::parse(&text, &|name| Some(name.to_owned())));
    assert!(module.is_err() || file.is_err(), "a module is no section");
}

/// A module and a file with all that the format has.
pub fn seeds() -> Vec<Vec<u8>> {
    let module = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
        username=node password="a \"b\"; \\ \101" /* the next one */ user_node='n1' // and a last one
        user_app="a${b.c}1";"#;
    let file =
        format!("KafkaServer {{\n{module}\n}};\r\n\"a.KafkaServer\" {{ a.Module optional x=y; b.C sufficient; }};");
    vec![module.into(), file.into()]
}
