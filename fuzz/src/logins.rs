//! What a client says to log in. Only `ann` has a password, and no message makes the server use much memory.
//!
//! An input has the number of a mechanism, the length of the first message, and two messages.

use std::sync::{Arc, LazyLock};

use protocol::types::Timestamp;
use security::{
    jaas::Module,
    jwt,
    kerberos::Acceptor,
    oauth::Validation,
    sasl::{
        Accounts, Admitted, Mechanism, Question, Server, Step, Validator,
        scram::{Hash, Keys},
    },
    settings::Settings,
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

    fn delegation_token(&self, _: Hash, _: &str) -> Result<(Keys, Admitted), String> {
        Err("there is none".to_owned())
    }
}

/// For OAUTHBEARER and GSSAPI.
fn validators() -> [Arc<Validator>; 2] {
    let configs = |name: &str| match name {
        "sasl.oauthbearer.jwks.endpoint.url" => Some("file:/keys"),
        "sasl.kerberos.principal.to.local.rules" => Some("RULE:[2:$1@$0](a.*)s/@.*//L,DEFAULT"),
        _ => None,
    };
    let module = &Module::new("", [("useKeyTab", "true"), ("principal", "kafka")]);
    let settings = Settings { configs: &configs, module, jvm: &<_>::default() };
    let (tokens, tickets) = (Validation::read(settings).expect("valid"), Acceptor::read(settings).expect("valid"));
    [Validator::Tokens(tokens.into()), Validator::Tickets(tickets)].map(Arc::new)
}

/// Says the messages of the input to a server. Each signature counts as right, and a ticket is what Kerberos replies.
pub fn run(input: &[u8]) {
    static VALIDATORS: LazyLock<[Arc<Validator>; 2]> = LazyLock::new(validators);
    const NOW: Timestamp = Timestamp(1000);
    let [which, len, said @ ..] = input else { return };
    let mechanism = Mechanism::ALL[usize::from(*which) % Mechanism::ALL.len()];
    // The keys are not computed on behalf of the first message.
    Ann.any_keys(Hash::Sha256);
    let (first, second) = said.split_at(said.len().min(usize::from(*len)));
    let mut server = match mechanism.has_passwords() {
        true => Server::new(mechanism, NONCE.to_owned()),
        false => Server::of(Arc::clone(&VALIDATORS[usize::from(mechanism == Mechanism::Gssapi)])),
    };
    for message in [first, second, &[1, 0, 0, 0]] {
        let mut step = super::decoding("a login", message.len(), || server.step(message, &Ann, NOW));
        while let Step::Ask(question) = step {
            step = server.resume(Ok(if let Question::Kerberos(_, data) = question { data } else { Vec::new() }), NOW);
        }
        match step {
            Step::Challenge(answer) => assert!(answer.len() <= message.len() + 100, "{} bytes", answer.len()),
            Step::Done(Admitted { user, ends_at, .. }) => {
                assert!(user == "ann" || !mechanism.has_passwords() && !user.is_empty(), "{user}");
                assert!(mechanism != Mechanism::OauthBearer || ends_at > Some(NOW));
                return;
            }
            _ => return,
        }
    }
    panic!("{mechanism} has not decided");
}

/// A login with each mechanism. That with SCRAM ends with a wrong proof, which the fuzzer cannot correct.
pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |which: u8, first: &str, second: &str| {
        let len = u8::try_from(first.len()).expect("a short message");
        [&[which, len], first.as_bytes(), second.as_bytes()].concat()
    };
    let last = |len| format!("c=biws,r=of-client{NONCE},p={}=", "A".repeat(len));
    let token =
        [r#"{"alg":"RS256"}"#, r#"{"sub":"ann","iat":0,"exp":9}"#, "x"].map(|part| jwt::encode(part.as_bytes()));
    vec![
        seed(0, "\0ann\0secret", ""),
        seed(0, "ann\0ann\0wrong", ""),
        seed(1, "n,,n=ann,r=of-client", &last(43)),
        seed(1, "n,a=ann,n=b=2C=3D,r=of-client,x=y", &last(43)),
        seed(3, &format!("n,a=ann,\x01auth=Bearer {}\x01a=b\x01\x01", token.join(".")), ""),
        seed(4, "ann/host@A.ORG\nA.ORG\nproof", ""),
        seed(4, "ann@A.ORG\nA.ORG\n", "\x01\0\0\0"),
        seed(2, "n,,n=ann,r=of-client", &format!("{}=", last(86))),
    ]
}
