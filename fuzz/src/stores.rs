//! Key stores in any format, with the keys and certificates in them. Reading one stays within the
//! [budget](super::decoding).

/// Reads the input as a store, with and without a password.
pub fn run(input: &[u8]) {
    for password in [None, Some("store-secret")] {
        let _ = super::decoding("a store", input.len(), || tls::examine(input, password));
    }
}

/// A store in each format.
pub fn seeds() -> Vec<Vec<u8>> {
    let stores: [&[u8]; 3] = [
        include_bytes!("../../crates/io/tls/tests/stores/one.jks"),
        include_bytes!("../../crates/io/tls/tests/stores/open.p12"),
        include_bytes!("../../crates/io/tls/tests/stores/app.pem"),
    ];
    stores.map(<[u8]>::to_vec).to_vec()
}
