//! A table of chains, with the verdicts of Java 25. The ignored test asks Java whether the table is right.

use std::process::Command;

use base64::{Engine, engine::general_purpose::STANDARD};

use crate::{Ends, config, fits, make::*};

/// What happens to a chain. The words are from Milena's reason.
#[derive(Clone, Copy)]
pub(crate) enum Verdict {
    Admitted,
    Refused(&'static str),
    OnlyClient(&'static str),
    OnlyServer(&'static str),
    /// Java admits it, and Milena does not: `docs/reference/kafka-differences.md` has these.
    Stricter(&'static str),
}
use Verdict::{Admitted, OnlyClient, OnlyServer, Refused, Stricter};

pub(crate) type Row = (&'static str, Chain, Verdict);

fn root() -> Draft {
    ca("CN=Root CA", &[])
}

fn middle(extensions: &[Der]) -> Draft {
    ca("CN=Middle CA", extensions)
}

fn lower(extensions: &[Der]) -> Draft {
    ca("CN=Lower CA", extensions)
}

fn app(extensions: &[Der]) -> Draft {
    draft("CN=app", extensions)
}

fn under_root(own: Draft) -> Chain {
    chain(&[root(), own])
}

fn under(middle: Draft, own: Draft) -> Chain {
    chain(&[root(), middle, own])
}

fn purposes(ids: &[&str]) -> Der {
    extension("2.5.29.37", sequence(&ids.iter().map(|id| oid(id)).collect::<Vec<_>>()))
}

fn names(names: &[Der]) -> Der {
    extension("2.5.29.17", sequence(names))
}

const SERVER: &str = "1.3.6.1.5.5.7.3.1";
const CLIENT: &str = "1.3.6.1.5.5.7.3.2";
const NETSCAPE: &str = "2.16.840.1.113730.1.1";
const DAMAGED: Verdict = Refused("corrupt");

fn uses() -> Vec<Row> {
    let own = |extension| under_root(app(&[extension]));
    let marked = |extension| under_root(app(&[authority(None), extension]));
    let netscape = |first| extension(NETSCAPE, bits(first));
    let (no_signature, purpose) = (Refused("digitalSignature"), "another purpose");
    let unknown = Refused("critical extension");
    let point = sequence(&[sequence(&[der(0xa0, der(0xa0, der(0x86, "http://ca.example/list")))])]);
    vec![
        ("no extensions", under_root(app(&[])), Admitted),
        ("digitalSignature", own(usage(0x80)), Admitted),
        ("only keyEncipherment", own(usage(0x20)), no_signature),
        ("only nonRepudiation", own(usage(0x40)), no_signature),
        ("only keyAgreement, not critical", own(extension("2.5.29.15", bits(0x08))), no_signature),
        ("no key usage at all", own(critical("2.5.29.15", der(3, [0]))), no_signature),
        ("a CA that may only sign certificates", marked(usage(0x06)), no_signature),
        ("nsCertType=server", own(netscape(0x40)), OnlyServer("nsCertType")),
        ("nsCertType=client", own(netscape(0x80)), OnlyClient("nsCertType")),
        ("nsCertType=client,server", own(netscape(0xc0)), Admitted),
        ("nsCertType=sslCA in a CA", marked(netscape(0x04)), Refused("nsCertType")),
        ("nsCertType, critical", own(critical(NETSCAPE, bits(0xc0))), unknown),
        ("nsCertType=email above", under(middle(&[netscape(0x20)]), app(&[])), Admitted),
        ("serverAuth", own(purposes(&[SERVER])), OnlyServer(purpose)),
        ("clientAuth", own(purposes(&[CLIENT])), OnlyClient(purpose)),
        ("codeSigning", own(purposes(&["1.3.6.1.5.5.7.3.3"])), Refused(purpose)),
        ("no purpose", own(purposes(&[])), Refused(purpose)),
        ("anyExtendedKeyUsage", own(purposes(&["2.5.29.37.0"])), Admitted),
        ("serverAuth above", under(middle(&[purposes(&[SERVER])]), app(&[])), Admitted),
        ("an unknown extension", own(extension("1.2.3.4", der(5, []))), Admitted),
        ("an unknown critical extension", own(critical("1.2.3.4", der(5, []))), unknown),
        ("the same above", under(middle(&[critical("1.2.3.4", der(5, []))]), app(&[])), unknown),
        ("the same in the root", chain(&[ca("CN=Root CA", &[critical("1.2.3.4", der(5, []))]), app(&[])]), Admitted),
        ("critical distribution points", own(critical("2.5.29.31", point)), unknown),
        ("a critical key identifier", own(critical("2.5.29.14", der(4, [1]))), unknown),
    ]
}

fn forms() -> Vec<Row> {
    let own = |extensions: &[Der]| under_root(app(extensions));
    let with_name = |name| own(&[critical("2.5.29.17", sequence(&[name]))]);
    let nameless = |extension| under_root(draft("", &[extension]));
    let host = [der(0x82, "app.example")];
    let key = |key| under_root(Draft { public_key: Some(key), ..app(&[]) });
    let rsa = |bits: usize| {
        let numbers = sequence(&[der(2, [vec![0], vec![0xc5; bits / 8]].concat()), integer(65537)]);
        key(public_key(&[oid("1.2.840.113549.1.1.1"), der(5, [])], &numbers))
    };
    let curve = |id, bytes: usize| key(public_key(&[oid("1.2.840.10045.2.1"), oid(id)], &vec![4; 1 + 2 * bytes]));
    let signed = |algorithms| under_root(Draft { algorithms, ..app(&[]) });
    let valid = |valid| Draft { valid, ..app(&[]) };
    let mut with_garbage = under_root(app(&[]));
    with_garbage.sent.push(sequence(&[integer(1)]));
    vec![
        ("version 1", under_root(Draft { version: 1, ..app(&[]) }), Admitted),
        ("version 1 under an intermediate", under(middle(&[]), Draft { version: 1, ..app(&[]) }), Admitted),
        ("version 1 with extensions", under_root(Draft { version: 1, ..app(&[usage(0x80)]) }), DAMAGED),
        ("version 2 with extensions", under_root(Draft { version: 2, ..app(&[usage(0x80)]) }), DAMAGED),
        ("version 4", under_root(Draft { version: 4, ..app(&[authority(None)]) }), DAMAGED),
        ("an extension twice", own(&[authority(None), usage(0x80), usage(0x20)]), DAMAGED),
        ("an unknown extension twice", own(&vec![extension("1.2.3.4", der(5, [])); 2]), DAMAGED),
        ("no extension among the extensions", own(&[authority(None), integer(1), usage(0x20)]), DAMAGED),
        ("a corrupt key usage", own(&[critical("2.5.29.15", integer(1))]), DAMAGED),
        ("corrupt basic constraints", own(&[critical("2.5.29.19", integer(1))]), DAMAGED),
        ("corrupt name constraints", own(&[critical("2.5.29.30", integer(1))]), DAMAGED),
        ("corrupt critical policies", own(&[critical("2.5.29.32", integer(1))]), DAMAGED),
        ("corrupt policies", own(&[extension("2.5.29.32", integer(1))]), Admitted),
        ("corrupt purposes", own(&[extension("2.5.29.37", integer(1))]), Refused("corrupt")),
        ("a corrupt key usage, not critical", own(&[extension("2.5.29.15", integer(1))]), Stricter("corrupt")),
        ("a critical URI", with_name(der(0x86, "spiffe://example.com/app")), Admitted),
        ("a critical URI without a scheme", with_name(der(0x86, "example.com")), DAMAGED),
        ("a critical URI with a blank", with_name(der(0x86, "urn:an app")), DAMAGED),
        ("a critical address of 5 bytes", with_name(der(0x87, [1; 5])), DAMAGED),
        ("a critical e-mail address without a host", with_name(der(0x81, "app@")), DAMAGED),
        ("a URI without a scheme", own(&[names(&[der(0x86, "example.com")])]), Admitted),
        ("no subject, critical names", nameless(critical("2.5.29.17", sequence(&host))), Admitted),
        ("no subject, other names", nameless(names(&host)), DAMAGED),
        ("no subject, no names", nameless(usage(0x80)), DAMAGED),
        ("a corrupt subject", under_root(Draft { subject: sequence(&[integer(1)]), ..app(&[]) }), DAMAGED),
        ("something else after the chain", with_garbage, DAMAGED),
        ("two algorithms", signed(["1.3.101.113", ED25519]), DAMAGED),
        ("MD5", signed(["1.2.840.113549.1.1.4"; 2]), Refused("weak signature")),
        ("an unknown algorithm", signed(["1.2.3.4"; 2]), Refused("unsupported algorithm")),
        ("RSA with 512 bits", rsa(512), Refused("RSA with 512 bits")),
        ("RSA with 1024 bits", rsa(1024), Stricter("RSA with 1024 bits")),
        ("P-192", curve("1.2.840.10045.3.1.1", 24), Refused("unsupported curve")),
        ("expired", under_root(valid([PAST, PAST])), Refused("the certificate has expired")),
        ("not valid yet", under_root(valid([NEVER, NEVER])), Refused("not valid yet")),
        ("the 32nd day", under_root(Draft { version: 1, ..valid([PAST, "99990132000000Z"]) }), DAMAGED),
    ]
}

fn paths() -> Vec<Row> {
    let limited = |most| draft("CN=Middle CA", &[authority(Some(most))]);
    let issued = |issuer| under_root(Draft { issuer: Some(issuer), ..app(&[]) });
    let (no_ca, unknown) = (Refused("is not a CA"), Refused("not signed by any CA in the truststore"));
    let changed = |change: &dyn Fn(&mut Chain)| {
        let mut chain = chain(&[root(), middle(&[]), lower(&[]), app(&[])]);
        change(&mut chain);
        chain
    };
    let expired = Draft { valid: [PAST, PAST], ..middle(&[]) };
    let identified = ca("CN=Root CA", &[extension("2.5.29.14", der(4, [1]))]);
    let naming = |fields: &[Der]| app(&[extension("2.5.29.35", sequence(fields))]);
    let serial = |serial| naming(&[der(0xa1, der(0xa4, name("CN=Root CA"))), der(0x82, [serial])]);
    let pinned = |own: Draft| {
        let sent = vec![own.by(&root())];
        Chain { key: own.private_key(), trusted: sent.clone(), sent }
    };
    let many = (0..12).map(|number| ca(&format!("CN=CA {number}"), &[]));
    vec![
        ("two intermediates", changed(&|_| ()), Admitted),
        ("with the root", changed(&|chain| chain.sent.push(root().by(&root()))), Admitted),
        ("in another order", changed(&|chain| chain.sent.swap(1, 2)), Admitted),
        ("one is missing", changed(&|chain| chain.sent.truncate(2)), unknown),
        ("an expired copy comes first", changed(&|chain| chain.sent.insert(2, expired.by(&root()))), Admitted),
        ("only an intermediate is trusted", changed(&|chain| chain.trusted = vec![chain.sent[2].clone()]), Admitted),
        ("another root", changed(&|chain| chain.trusted = vec![app(&[]).by(&app(&[]))]), unknown),
        (
            "a root with the same name",
            changed(&|chain| chain.trusted = vec![Draft { key: "other".into(), ..root() }.by(&root())]),
            Refused("signature"),
        ),
        (
            "an intermediate with the same name",
            changed(&|chain| chain.sent[1] = Draft { key: "other".into(), ..lower(&[]) }.by(&middle(&[]))),
            Refused("signature"),
        ),
        ("a circle", changed(&|chain| chain.sent[2] = middle(&[]).by(&lower(&[]))), unknown),
        ("eleven intermediates", chain(&many.chain([app(&[])]).collect::<Vec<_>>()), Stricter("too long")),
        ("marked as a CA, under an intermediate", under(middle(&[]), app(&[authority(None)])), Admitted),
        ("an intermediate without keyCertSign", under(middle(&[usage(0x82)]), app(&[])), Refused("keyCertSign")),
        ("an intermediate with keyCertSign", under(middle(&[usage(0x04)]), app(&[])), Admitted),
        ("an intermediate that is not a CA", under(draft("CN=other", &[usage(0x84)]), app(&[])), no_ca),
        ("an intermediate of version 1", under(Draft { version: 1, ..draft("CN=other", &[]) }, app(&[])), no_ca),
        ("an expired intermediate", under(expired.clone(), app(&[])), Refused("CN=Middle CA has expired")),
        ("an expired root", chain(&[expired.clone(), app(&[])]), Admitted),
        ("a root that is not a CA", chain(&[draft("CN=other", &[usage(0x84)]), app(&[])]), no_ca),
        ("a root without keyCertSign", chain(&[middle(&[usage(0x82)]), app(&[])]), Refused("keyCertSign")),
        ("a root of version 1", chain(&[Draft { version: 1, ..draft("CN=other", &[]) }, app(&[])]), Admitted),
        (
            "a trusted one of version 1 that is not self-signed",
            chain(&[Draft { version: 1, issuer: Some(name("CN=Root CA")), ..draft("CN=other", &[]) }, app(&[])]),
            Stricter("is not a CA"),
        ),
        ("no CA may follow, and none does", under(limited(0), app(&[authority(None)])), Admitted),
        ("no CA may follow", chain(&[root(), limited(0), lower(&[]), app(&[])]), Refused("path length constraint")),
        ("one CA may follow", chain(&[root(), limited(1), lower(&[]), app(&[])]), Admitted),
        (
            "a new key of the same CA does not count",
            chain(&[root(), limited(0), Draft { key: "new".into(), ..middle(&[]) }, app(&[])]),
            Admitted,
        ),
        ("the limit of the root does not count", chain(&[limited(0), lower(&[]), app(&[])]), Admitted),
        ("the issuer in other letters", issued(name_as(0x13, "CN= ROOT  ca")), Admitted),
        ("the issuer as T61String", issued(name_as(0x14, "CN=Root CA")), unknown),
        ("the key identifier of the root", chain(&[identified.clone(), naming(&[der(0x80, [1])])]), Admitted),
        ("another key identifier", chain(&[identified, naming(&[der(0x80, [2])])]), Refused("authority key")),
        ("the serial number of the root", under_root(serial(1)), Admitted),
        ("another serial number", under_root(serial(2)), Refused("authority key")),
        ("another serial number than the intermediate's", under(middle(&[]), serial(2)), Admitted),
        ("itself trusted", pinned(Draft { valid: [PAST, PAST], ..app(&[usage(0x20)]) }), Admitted),
    ]
}

fn constraints(permitted: &[Der], excluded: &[Der]) -> Der {
    let trees = |tag, names: &[Der]| match names {
        [] => Vec::new(),
        _ => der(tag, names.iter().flat_map(|name| der(0x30, name)).collect::<Der>()),
    };
    critical("2.5.29.30", sequence(&[trees(0xa0, permitted), trees(0xa1, excluded)]))
}

fn name_constraints() -> Vec<Row> {
    let (mail, dns) = (|text: &str| der(0x81, text), |text: &str| der(0x82, text));
    let (uri, directory) = (|text: &str| der(0x86, text), |text: &str| der(0xa4, name(text)));
    let other = || der(0xa0, [oid("1.3.6.1.4.1.311.20.2.3"), der(0xa0, der(0x0c, "app"))].concat());
    let only = |base, own| under(middle(&[constraints(&[base], &[])]), own);
    let never = |base, own| under(middle(&[constraints(&[], &[base])]), own);
    let (subject, with) = (|text: &str| draft(text, &[]), |name| draft("O=Team", &[names(&[name])]));
    let (team, net) = (|| dns("team.example"), || der(0x87, [10, 0, 0, 0, 255, 0, 0, 0]));
    let both = |own| {
        let wide = lower(&[constraints(&[dns("example")], &[])]);
        chain(&[root(), middle(&[constraints(&[team()], &[])]), wide, own])
    };
    let in_root = |own| chain(&[middle(&[constraints(&[team()], &[])]), own]);
    let wide: Der = "a.prod".bytes().flat_map(|byte| [0, 0, 0, byte]).collect();
    let universal = sequence(&[der(0x31, sequence(&[oid("2.5.4.3"), der(0x1c, wide)]))]);
    let no = Refused("may not sign");
    vec![
        ("DNS: the same", only(team(), with(dns("TEAM.example"))), Admitted),
        ("DNS: below", only(team(), with(dns("a.b.team.example"))), Admitted),
        ("DNS: a star below", only(team(), with(dns("*.team.example"))), Admitted),
        ("DNS: the same end", only(team(), with(dns("steam.example"))), no),
        ("DNS: one of two", only(team(), draft("O=Team", &[names(&[team(), dns("prod.example")])])), no),
        ("DNS: excluded", never(team(), with(dns("a.team.example"))), no),
        ("DNS: not excluded", never(team(), with(dns("steam.example"))), Admitted),
        ("DNS: a star over what is excluded", never(team(), with(dns("*.example"))), Stricter("may not sign")),
        ("DNS: a dot first, the same", only(dns(".team.example"), with(team())), no),
        ("DNS: a dot first, below", only(dns(".team.example"), with(dns("a.team.example"))), Admitted),
        ("DNS: the empty name is permitted", only(dns(""), with(team())), no),
        ("DNS: within two CAs", both(with(dns("a.team.example"))), Admitted),
        ("DNS: a CA cannot widen", both(with(dns("prod.example"))), no),
        ("DNS: other kinds are free", only(team(), with(mail("a@prod.example"))), Admitted),
        ("DNS: constraints of the root", in_root(with(dns("prod.example"))), Stricter("may not sign")),
        ("CN: constraints of the root", in_root(app(&[])), Admitted),
        ("CN: below", only(team(), subject("CN=a.team.example")), Admitted),
        ("CN: outside", only(team(), subject("CN=broker1.prod.example.com")), no),
        ("CN: one word", only(team(), subject("CN=admin")), no),
        ("CN: version 1", only(team(), Draft { version: 1, ..subject("CN=admin") }), no),
        ("CN: excluded", never(team(), subject("CN=a.team.example")), no),
        ("CN: no host", only(team(), subject("CN=An App")), Admitted),
        ("CN: the last counts", only(team(), subject("CN=a.team.example,CN=admin")), no),
        ("CN: the first does not", only(team(), subject("CN=admin,CN=a.team.example")), Admitted),
        ("CN: a UniversalString", only(team(), Draft { subject: universal, ..app(&[]) }), no),
        ("CN: beside a DNS name", only(team(), app(&[names(&[team()])])), Admitted),
        ("CN: beside an e-mail address", only(team(), app(&[names(&[mail("a@team.example")])])), no),
        ("CN: beside names that Java cannot read", only(team(), app(&[names(&[team(), uri("a")])])), no),
        (
            "CN: of a CA",
            chain(&[root(), middle(&[constraints(&[team()], &[])]), ca("CN=lower", &[]), with(team())]),
            no,
        ),
        ("CN: an address within", only(net(), subject("CN=10.1.2.3")), Admitted),
        ("CN: an address outside", only(net(), subject("CN=11.1.2.3")), no),
        ("CN: a short address", never(net(), subject("CN=10.1")), no),
        ("CN: an address of IPv6", only(net(), subject("CN=::1")), no),
        ("CN: an address is no host", only(team(), subject("CN=10.1.2.3")), Admitted),
        ("CN: a number is no host", only(team(), subject("CN=4711")), Admitted),
        ("CN: a large number is one", only(team(), subject("CN=47114711471")), no),
        ("IP: within", only(net(), with(der(0x87, [10, 1, 2, 3]))), Admitted),
        ("IP: outside", only(net(), with(der(0x87, [11, 1, 2, 3]))), no),
        ("IP: excluded", never(net(), with(der(0x87, [10, 1, 2, 3]))), no),
        ("IP: another version", only(net(), with(der(0x87, [0x20; 16]))), no),
        ("IP: another version is not excluded", never(net(), with(der(0x87, [0x20; 16]))), Admitted),
        ("IP: a net in what is excluded", never(net(), with(der(0x87, [10, 1, 0, 0, 255, 255, 0, 0]))), no),
        ("e-mail: at the host", only(mail("team.example"), with(mail("a@Team.example"))), Admitted),
        ("e-mail: below the host", only(mail("team.example"), with(mail("a@b.team.example"))), no),
        ("e-mail: in the domain", only(mail(".team.example"), with(mail("a@b.team.example"))), Admitted),
        ("e-mail: at the domain", only(mail(".team.example"), with(mail("a@team.example"))), no),
        ("e-mail: another mailbox", only(mail("a@team.example"), with(mail("aa@team.example"))), no),
        ("e-mail: excluded", never(mail("a@team.example"), with(mail("A@team.example"))), no),
        ("e-mail: in the subject", only(mail("team.example"), subject("E=a@prod.example")), no),
        ("e-mail: beside other names", only(mail("a.example"), draft("E=a@b.example", &[names(&[team()])])), Admitted),
        ("URI: at the host", only(uri("team.example"), with(uri("spiffe://a@team.example:1/b"))), Admitted),
        ("URI: the host as a user", only(uri("team.example"), with(uri("spiffe://team.example@prod.example"))), no),
        ("URI: below the host", only(uri("team.example"), with(uri("spiffe://a.team.example"))), no),
        ("URI: in the domain", only(uri(".team.example"), with(uri("spiffe://a.team.example"))), Admitted),
        ("URI: at the domain", only(uri(".team.example"), with(uri("spiffe://team.example"))), no),
        ("URI: excluded", never(uri("team.example"), with(uri("spiffe://team.example?a"))), no),
        ("URI: without a host", never(uri("team.example"), with(uri("urn:app"))), no),
        ("URI: with no valid host", only(uri(".team.example"), with(uri("spiffe://a_b.team.example"))), no),
        ("URI: a constraint with a scheme", only(uri("spiffe://team.example"), with(team())), DAMAGED),
        ("directory: within", only(directory("O=Team"), subject("O=TEAM,CN=app")), Admitted),
        ("directory: outside", only(directory("O=Team"), subject("CN=app,O=Team")), no),
        ("directory: another name outside", only(directory("O=Team"), with(directory("O=Prod"))), no),
        ("directory: excluded", never(directory("O=Prod"), subject("O= prod,CN=app")), no),
        ("directory: not excluded", never(directory("O=Prod"), subject("O=Team,CN=app")), Admitted),
        ("directory: excluded in other characters", never(directory("O=Prod"), subject("O=\u{ff30}rod")), no),
        ("another kind of name", only(other(), with(other())), no),
        ("another kind of name that it lacks", only(other(), with(team())), Admitted),
        ("a distance", only([team(), der(0x81, [1])].concat(), with(team())), no),
    ]
}

fn policies() -> Vec<Row> {
    const ANY: &str = "2.5.29.32.0";
    let (one, two) = ("1.2.3.1", "1.2.3.2");
    let has = |id| extension("2.5.29.32", sequence(&[sequence(&[oid(id)])]));
    let require = |after: u8| extension("2.5.29.36", sequence(&[der(0x80, [after])]));
    let no_mapping = critical("2.5.29.36", sequence(&[der(0x80, [0]), der(0x81, [0])]));
    let no_any = |after| critical("2.5.29.54", integer(after));
    let maps = |from, to| extension("2.5.29.33", sequence(&[sequence(&[oid(from), oid(to)])]));
    let qualifier = sequence(&[sequence(&[oid("1.3.6.1.5.5.7.2.1"), der(0x16, "http://ca.example")])]);
    let qualified = sequence(&[sequence(&[oid(one), qualifier])]);
    let path = |above: &[Der], own: &[Der]| under(middle(above), app(own));
    let long = |above: &[Der], between: &[Der], own: &[Der]| chain(&[root(), middle(above), lower(between), app(own)]);
    let no = Refused("policy");
    vec![
        ("another policy", path(&[has(one)], &[has(two)]), Admitted),
        ("critical", under_root(app(&[critical("2.5.29.32", sequence(&[sequence(&[oid(one)])]))])), Admitted),
        ("with a qualifier", under_root(app(&[extension("2.5.29.32", qualified.clone())])), Admitted),
        ("critical with a qualifier", under_root(app(&[critical("2.5.29.32", qualified.clone())])), no),
        ("the same where policies have ended", path(&[], &[critical("2.5.29.32", qualified)]), Admitted),
        ("required, and none", path(&[has(one), require(0)], &[]), no),
        ("required, and another", path(&[has(one), require(0)], &[has(two)]), no),
        ("required, and there", path(&[has(one), require(0)], &[has(one)]), Admitted),
        ("required, and none above", path(&[require(0)], &[has(one)]), no),
        ("required after one", path(&[has(one), require(1)], &[]), no),
        ("required after two", path(&[has(one), require(2)], &[]), Admitted),
        ("required after two, of two", long(&[has(one), require(2)], &[], &[]), no),
        ("required by itself", under_root(app(&[require(0)])), no),
        ("required by the root", chain(&[middle(&[require(0)]), app(&[])]), Admitted),
        ("any above", path(&[has(ANY), require(0)], &[has(two)]), Admitted),
        ("any below", path(&[has(one), require(0)], &[has(ANY)]), Admitted),
        ("any is inhibited", path(&[has(one), require(0), no_any(0)], &[has(ANY)]), no),
        ("any is inhibited later", path(&[has(one), require(0), no_any(1)], &[has(ANY)]), Admitted),
        ("any is inhibited by now", long(&[has(one), require(0), no_any(1)], &[has(ANY)], &[has(ANY)]), no),
        ("mapped", path(&[has(one), require(0), maps(one, two)], &[has(two)]), Admitted),
        ("mapped away", path(&[has(one), require(0), maps(one, two)], &[has(one)]), no),
        ("mapped from what is not there", path(&[has(one), require(0), maps("1.2.3.3", two)], &[has(two)]), no),
        ("mapping is inhibited", long(&[has(one), no_mapping], &[has(one), maps(one, two)], &[has(two)]), no),
        ("mapped to any", path(&[has(one), maps(one, ANY)], &[]), no),
        ("mapped from any", path(&[has(one), maps(ANY, one)], &[]), no),
    ]
}

fn table() -> Vec<Row> {
    [uses(), forms(), paths(), name_constraints(), policies(), crate::algorithms::rows()].concat()
}

#[test]
fn what_java_refuses_is_refused_with_the_reason() {
    let mut wrong = Vec::new();
    for (what, chain, verdict) in table() {
        let expected = match verdict {
            Admitted => ["", ""],
            Refused(words) | Stricter(words) => [words, words],
            OnlyClient(words) => ["", words],
            OnlyServer(words) => [words, ""],
        };
        for version in ["TLSv1.2", "TLSv1.3"] {
            let ends = Ends::new(&config(&chain, &[("ssl.enabled.protocols", version)])).unwrap();
            let refusals = ends.refusals(&chain);
            if !refusals.iter().zip(expected).all(|(refusal, words)| fits(refusal.as_deref(), words)) {
                wrong.push(format!("{what}, {version}: {refusals:?}, and not {expected:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
#[ignore = "needs Java, so the check certificate-chains runs it"]
fn the_table_has_the_verdicts_of_java() {
    let list = |all: &[Der]| all.iter().map(|der| STANDARD.encode(der)).collect::<Vec<_>>().join(",");
    let (table, file) = (table(), tempfile::NamedTempFile::new().unwrap());
    let lines = table.iter().map(|(_, chain, _)| [list(&chain.trusted), list(&chain.sent)].join(" "));
    std::fs::write(&file, lines.collect::<Vec<_>>().join("\n")).unwrap();
    let validator = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/chains/ValidateChains.java");
    let output = Command::new("java").arg(validator).arg(file.path()).output().unwrap();
    let verdicts = String::from_utf8(output.stdout).unwrap();
    assert_eq!(verdicts.lines().count(), table.len(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut wrong = Vec::new();
    for ((what, _, verdict), line) in table.iter().zip(verdicts.lines()) {
        println!("{what}: {line}");
        let expected = match verdict {
            Admitted | Stricter(_) => [true, true],
            Refused(_) => [false, false],
            OnlyClient(_) => [true, false],
            OnlyServer(_) => [false, true],
        };
        if !line.split('\t').map(|verdict| verdict == "admitted").eq(expected) {
            wrong.push(format!("{what}: {line}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Certificates that all sign each other have more orders than can be tried.
#[test]
fn the_search_for_a_path_ends() {
    let mut chain = under(middle(&[]), app(&[]));
    let copy = |serial| Draft { serial, key: format!("key {serial}"), ..middle(&[]) };
    chain.sent.splice(1.., (0..40).map(|serial| copy(serial).by(&middle(&[]))));
    for refusal in Ends::new(&config(&chain, &[])).unwrap().refusals(&chain) {
        assert!(fits(refusal.as_deref(), "too long"), "{refusal:?}");
    }
}
