//! What a client says to log in. Only `ann` can, and no message makes the server use much memory.
//!
//! An input has the number of a mechanism, the length of the first message, and two messages.

use std::sync::LazyLock;

use security::sasl::{
    Accounts, Mechanism, Server, Step,
    scram::{Hash, Keys},
};

const PASSWORD: &str = "secret";
const NONCE: &str = "of-server";

/// Knows the password of `ann`.
struct Ann;

fn keys(hash: Hash) -> Keys {
    Keys::new(hash, &hash.salt(PASSWORD, b"salt", 4096), b"salt".to_vec(), 4096)
}

impl Accounts for Ann {
    fn password(&self, user: &str) -> Option<String> {
        (user == "ann").then(|| PASSWORD.to_owned())
    }

    fn keys(&self, hash: Hash, user: &str) -> Option<Keys> {
        self.any_keys(hash).filter(|_| user == "ann")
    }

    fn any_keys(&self, hash: Hash) -> Option<Keys> {
        static KEYS: LazyLock<[Keys; 2]> = LazyLock::new(|| [Hash::Sha256, Hash::Sha512].map(keys));
        Some(KEYS[usize::from(hash == Hash::Sha512)].clone())
    }
}

/// Says the messages of the input to a server.
pub fn run(input: &[u8]) {
    let [which, len, said @ ..] = input else { return };
    let mechanism = Mechanism::ALL[usize::from(*which) % Mechanism::ALL.len()];
    // The keys are not computed on behalf of the first message.
    Ann.any_keys(Hash::Sha256);
    let (first, second) = said.split_at(said.len().min(usize::from(*len)));
    let mut server = Server::new(mechanism, NONCE.to_owned());
    for message in [first, second] {
        match super::decoding("a login", message.len(), || server.step(message, &Ann)) {
            Step::Challenge(answer) => assert!(answer.len() <= message.len() + 100, "{} bytes", answer.len()),
            Step::Done { user, .. } => {
                assert_eq!(user, "ann");
                return;
            }
            Step::Refuse(_) => return,
        }
    }
    // SCRAM takes two messages, and the others one.
    panic!("{mechanism} has not decided");
}

/// A login with each mechanism. That with SCRAM ends with a wrong proof, which the fuzzer cannot correct.
pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |which: u8, first: &str, second: &str| {
        let len = u8::try_from(first.len()).expect("a short message");
        [&[which, len], first.as_bytes(), second.as_bytes()].concat()
    };
    let last = |len| format!("c=biws,r=of-client{NONCE},p={}=", "A".repeat(len));
    vec![
        seed(0, "\0ann\0secret", ""),
        seed(0, "ann\0ann\0wrong", ""),
        seed(1, "n,,n=ann,r=of-client", &last(43)),
        seed(1, "n,a=ann,n=b=2C=3D,r=of-client,x=y", &last(43)),
        seed(2, "n,,n=ann,r=of-client", &format!("{}=", last(86))),
    ]
}
