//! Lists of revoked certificates.

use std::path::PathBuf;

use milena_tls::{self as tls, TlsError};
use security::ssl::{CRL, SslConfig};

use crate::{Ends, config, fits, make::*};

const REVOKED: &str = "the certificate is revoked by a CRL in milena.ssl.crl.location";

fn root() -> Draft {
    ca("CN=Root CA", &[])
}

fn middle() -> Draft {
    Draft { serial: 2, ..ca("CN=Middle CA", &[]) }
}

fn app(serial: u32) -> Draft {
    Draft { serial, ..draft("CN=app", &[]) }
}

/// The chain of a client with this serial number.
fn of(serial: u32) -> Chain {
    chain(&[root(), middle(), app(serial)])
}

fn list(ca: &Draft, serials: &[u32], extensions: &[Der]) -> Der {
    ca.list(&serials.iter().map(|serial| entry(*serial, &[])).collect::<Vec<_>>(), extensions, NEVER)
}

fn as_pem(lists: &[Der]) -> String {
    lists.iter().map(|list| pem("X509 CRL", list)).collect()
}

/// The lists of both CAs, of which the lower one has revoked these.
fn both(serials: &[u32]) -> [Der; 2] {
    [list(&root(), &[], &[]), list(&middle(), serials, &[])]
}

/// A file of lists.
struct File(tempfile::TempDir);

impl File {
    fn new(content: impl AsRef<[u8]>) -> Self {
        let file = Self(tempfile::tempdir().unwrap());
        file.replace(content);
        file
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("lists")
    }

    fn replace(&self, content: impl AsRef<[u8]>) {
        let new = self.0.path().join("new");
        std::fs::write(&new, content).unwrap();
        std::fs::rename(new, self.path()).unwrap();
    }

    fn ends(&self, chain: &Chain) -> Result<Ends, TlsError> {
        Ends::new(&config(chain, &[(CRL, self.path().to_str().unwrap())]))
    }
}

/// Both ends refuse the chain with these words, or admit it if there are none.
#[track_caller]
fn expect(ends: &Ends, chain: &Chain, words: &str) {
    for refusal in ends.refusals(chain) {
        assert!(fits(refusal.as_deref(), words), "{refusal:?}, and not {words:?}");
    }
}

#[track_caller]
fn judged(lists: &[Der], chain: &Chain, words: &str) {
    expect(&File::new(as_pem(lists)).ends(chain).unwrap(), chain, words);
}

#[test]
fn the_lists_of_openssl_count() {
    let config = |own: &str, lists: &str| {
        let path = |file| format!("{}/tests/lists/{file}.pem", env!("CARGO_MANIFEST_DIR"));
        let (own, ca, lists) = (path(own), path("ca"), path(lists));
        SslConfig::read(|name| match name {
            "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM"),
            "ssl.keystore.location" => Some(own.as_str()),
            "ssl.truststore.location" => Some(ca.as_str()),
            "ssl.client.auth" => Some("requested"),
            CRL => Some(lists.as_str()),
            _ => None,
        })
        .unwrap()
    };
    for lists in ["version-1", "version-2"] {
        let [good, revoked] = ["good", "revoked"].map(|own| Ends::new(&config(own, lists)).unwrap());
        assert_eq!(tls::trial(&good.0, &good.1, None), Ok(()));
        let why = |server, client| tls::trial(server, client, None).unwrap_err().to_string();
        assert_eq!(why(&good.0, &revoked.1), format!("the server rejected the client: {REVOKED}"));
        assert_eq!(why(&revoked.0, &good.1), format!("the client rejected the server: {REVOKED}"));
    }
    let error = tls::client(&config("good", "sha-1")).unwrap_err().to_string();
    assert!(error.contains("the CRL from CN=List CA has a weak signature"), "{error}");
}

#[test]
fn each_form_of_the_file_is_read() {
    let lists = both(&[7]);
    let text = as_pem(&lists);
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    for content in [
        text.trim_end().as_bytes().to_vec(),
        // Vault ends without a line break, so `cat` joins the lines.
        text.replace("-\n-", "--").into_bytes(),
        format!("0 entries:\n{}{text}", pem("CERTIFICATE", &root().by(&root()))).into_bytes(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.into_bytes(),
        lists.concat(),
    ] {
        let ends = File::new(content).ends(&of(7)).unwrap();
        expect(&ends, &of(7), REVOKED);
        expect(&ends, &of(8), "");
    }
}

#[test]
fn each_certificate_of_a_path_is_checked() {
    let lists = [list(&root(), &[2], &[]), list(&middle(), &[], &[])];
    let revoked = "the CA CN=Middle CA is revoked";
    judged(&lists, &of(7), revoked);
    // A serial number only counts for its own CA.
    judged(&[list(&root(), &[7, 1], &[]), list(&middle(), &[2], &[])], &of(7), "");

    let trusting = |trusted: &[Der]| Chain { trusted: trusted.to_vec(), ..of(7) };
    let (own, above) = (app(7).by(&middle()), middle().by(&root()));
    judged(&lists, &trusting(&[above.clone(), root().by(&root())]), revoked);
    judged(&lists, &trusting(std::slice::from_ref(&above)), revoked);
    judged(&both(&[])[1..], &trusting(&[above]), "");
    judged(&both(&[7]), &trusting(std::slice::from_ref(&own)), REVOKED);
    judged(&both(&[7])[..1], &trusting(&[own]), "");
}

#[test]
fn nobody_gets_in_for_want_of_a_list() {
    let [upper, lower] = both(&[]);
    judged(std::slice::from_ref(&upper), &of(7), "has no CRL from the CA CN=Middle CA that covers CN=app");
    judged(std::slice::from_ref(&lower), &of(7), "has no CRL from the CA CN=Root CA that covers CN=Middle CA");
    let forged = list(&Draft { key: "other".into(), ..middle() }, &[], &[]);
    judged(&[upper.clone(), lower.clone(), forged], &of(7), "is not signed by that CA");
    let limited = chain(&[root(), ca("CN=Middle CA", &[usage(0x04)]), app(7)]);
    judged(&[upper, lower], &limited, "lacks cRLSign");
}

#[test]
fn a_ca_with_a_new_key_has_a_list_for_each() {
    let with = |key: &str| Draft { key: key.into(), ..ca("CN=Root CA", &[extension("2.5.29.14", der(4, key))]) };
    let of_key = |key: &str, serial| list(&with(key), &[serial], &[extension("2.5.29.35", der(0x30, der(0x80, key)))]);
    let lists = [of_key("old", 7), of_key("new", 8)];
    judged(&lists, &chain(&[with("new"), app(7)]), "");
    judged(&lists, &chain(&[with("new"), app(8)]), REVOKED);
    judged(&lists[..1], &chain(&[with("new"), app(8)]), "has no CRL");
}

#[test]
fn a_ca_with_a_new_key_needs_no_key_identifiers() {
    let with = |key: &str| Draft { key: key.into(), ..root() };
    let of = |key: &str, serial| Chain {
        trusted: ["old", "new"].map(|key| with(key).by(&with(key))).into(),
        ..chain(&[with(key), app(serial)])
    };
    let lists = [list(&with("old"), &[7], &[]), list(&with("new"), &[8], &[])];
    for (key, good, revoked) in [("old", 8, 7), ("new", 7, 8)] {
        judged(&lists, &of(key, good), "");
        judged(&lists, &of(key, revoked), REVOKED);
    }
    judged(&lists[..1], &of("new", 8), "has no CRL");
}

#[test]
fn a_delta_list_adds_to_its_complete_list() {
    let number = |number| extension("2.5.29.20", integer(number));
    let released = |serial| entry(serial, &[extension("2.5.29.21", der(0x0a, [8]))]);
    let delta =
        |base| root().list(&[entry(8, &[]), released(7), released(9)], &[critical("2.5.29.27", integer(base))], NEVER);
    let complete = list(&root(), &[7], &[number(256)]);
    for (serial, words) in [(7, REVOKED), (8, REVOKED), (9, "")] {
        judged(&[delta(255), complete.clone()], &chain(&[root(), app(serial)]), words);
    }
    for lists in [vec![delta(256)], vec![complete, delta(257)]] {
        let error = File::new(as_pem(&lists)).ends(&of(7)).err().unwrap().to_string();
        assert!(error.contains("refers to a missing base CRL"), "{error}");
    }
}

#[test]
fn a_partitioned_list_covers_only_its_part() {
    let point = |url: &str| der(0xa0, der(0xa0, der(0x86, url)));
    let part = |serials: &[u32], scope: Der| list(&root(), serials, &[critical("2.5.29.28", der(0x30, scope))]);
    let at = |url: &str, serial| {
        let points = extension("2.5.29.31", der(0x30, der(0x30, point(url))));
        chain(&[root(), Draft { extensions: vec![points], ..app(serial) }])
    };
    let first = [part(&[7], point("http://ca.example/1"))];
    judged(&first, &at("http://ca.example/1", 7), REVOKED);
    judged(&first, &at("http://ca.example/1", 8), "");
    judged(&first, &at("http://ca.example/2", 8), "has no CRL");
    judged(&first, &chain(&[root(), app(8)]), "has no CRL");

    let [users, authorities] = [0x81, 0x82].map(|only| [part(&[], der(only, [0xff])), list(&middle(), &[], &[])]);
    judged(&users, &chain(&[root(), app(8)]), "");
    judged(&users, &of(8), "has no CRL");
    judged(&authorities, &chain(&[root(), app(8)]), "has no CRL");
    judged(&authorities, &of(8), "");
}

#[test]
fn a_list_past_its_next_update_stays_in_force_with_a_warning() {
    let ends = File::new(root().list(&[entry(7, &[])], &[], PAST)).ends(&of(7)).unwrap();
    expect(&ends, &chain(&[root(), app(7)]), REVOKED);
    expect(&ends, &chain(&[root(), app(8)]), "");
    let (file, due_ms) = (ends.0.lists().unwrap(), 978_307_200_000);
    assert_eq!(file.outdated(due_ms), None);
    assert!(file.outdated(due_ms + 1000).unwrap().contains("the CRL from CN=Root CA is past its nextUpdate"));
}

#[test]
fn a_file_that_cannot_be_used_is_named() {
    let [upper, lower] = both(&[7]);
    let text = as_pem(&both(&[7]));
    let scoped = |scope| list(&root(), &[], &[critical("2.5.29.28", der(0x30, scope))]);
    let unknown = [critical("1.2.3.4", der(5, []))];
    for (content, words) in [
        (Vec::new(), "no CRL found"),
        (pem("CERTIFICATE", &root().by(&root())).into_bytes(), "no CRL found"),
        (root().by(&root()), "corrupt"),
        (lower[..lower.len() - 1].to_vec(), "corrupt"),
        (text.as_bytes()[..text.len() - 30].to_vec(), "corrupt"),
        (text.replacen("BEGIN", "BEGUN", 1).into_bytes(), "corrupt"),
        ([as_pem(&[upper]).into_bytes(), lower].concat(), "corrupt"),
        (list(&Draft { key: "other".into(), ..root() }, &[], &[]), "is not signed by that CA"),
        (scoped(der(0x84, [0xff])), "is indirect"),
        (scoped(der(0x83, [6, 0x40])), "only some revocation reasons"),
        (list(&root(), &[], &unknown), "critical extension 1.2.3.4"),
        (root().list(&[entry(7, &unknown)], &[], NEVER), "critical extension 1.2.3.4"),
    ] {
        let file = File::new(&content);
        let error = file.ends(&of(7)).err().expect(words).to_string();
        assert!(error.starts_with(&format!("{CRL}={}: ", file.path().display())) && error.contains(words), "{error}");
    }
    let file = File::new("");
    std::fs::File::create(file.path()).unwrap().set_len((256 << 20) + 1).unwrap();
    assert!(file.ends(&of(7)).err().unwrap().to_string().contains("larger than 256 MiB"));
    std::fs::remove_file(file.path()).unwrap();
    assert!(file.ends(&of(7)).err().unwrap().to_string().ends_with("cannot read the file: entity not found"));
}

#[test]
fn no_damage_to_a_list_or_a_chain_lets_the_revoked_in() {
    let (revoked, [upper, lower]) = (of(7), both(&[7]));
    let flipped = |der: &Der, at: usize| [&der[..at], &[der[at] ^ 1], &der[at + 1..]].concat();
    for at in 0..lower.len() {
        if let Ok(ends) = File::new([upper.clone(), flipped(&lower, at)].concat()).ends(&revoked) {
            assert!(ends.refusals(&revoked).iter().all(Option::is_some), "byte {at}");
        }
    }
    let ends = File::new([upper, lower].concat()).ends(&revoked).unwrap();
    for at in 0..revoked.sent[0].len() {
        let damaged = Chain { sent: vec![flipped(&revoked.sent[0], at), revoked.sent[1].clone()], ..revoked.clone() };
        assert!(ends.refusals(&damaged).iter().all(Option::is_some), "byte {at}");
    }
}

#[test]
fn the_file_is_read_again_and_a_bad_one_changes_nothing() {
    let file = File::new(as_pem(&both(&[7])));
    let ends = file.ends(&of(7)).unwrap();
    let renew = || [ends.0.lists(), ends.1.lists()].map(|lists| lists.unwrap().renew().ok());
    let has_revoked = |chain: Chain| {
        let sent: Vec<_> = chain.sent.into_iter().map(Into::into).collect();
        assert_eq!(ends.0.has_revoked(&sent), ends.1.has_revoked(&sent));
        ends.0.has_revoked(&sent)
    };
    assert_eq!(renew(), [Some(false); 2]);
    assert!(!has_revoked(of(8)));

    file.replace(as_pem(&both(&[8])));
    assert_eq!(renew(), [Some(true); 2]);
    expect(&ends, &of(7), "");
    expect(&ends, &of(8), REVOKED);
    assert!(has_revoked(of(8)) && has_revoked(chain(&[root(), middle(), Draft { valid: [PAST, PAST], ..app(8) }])));
    let of_removed_root = chain(&[ca("CN=Removed CA", &[]), middle(), app(8)]);
    assert!(has_revoked(of_removed_root));

    file.replace("");
    assert_eq!([renew(), renew()], [[None; 2]; 2]);
    std::fs::remove_file(file.path()).unwrap();
    assert_eq!(renew(), [None; 2]);
    expect(&ends, &of(7), "");
    expect(&ends, &of(8), REVOKED);

    file.replace(as_pem(&both(&[])));
    assert_eq!(renew(), [Some(true); 2]);
    expect(&ends, &of(8), "");
}

#[test]
fn entries_are_found_in_a_long_list() {
    // In no order, of all lengths, and all even.
    let serials: Vec<_> =
        (1..20_000_u32).map(|number| number.wrapping_mul(0x9e37_79b9) >> (number % 24) << 1).collect();
    let ends = File::new(both(&serials).concat()).ends(&of(7)).unwrap();
    let has_revoked = |serial| ends.0.has_revoked(&of(serial).sent.into_iter().map(Into::into).collect::<Vec<_>>());
    for serial in serials.into_iter().step_by(499) {
        assert!(has_revoked(serial) && !has_revoked(serial + 1), "{serial}");
    }
}
