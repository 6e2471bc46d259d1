use std::net::{Ipv6Addr, SocketAddr};

use protocol::types::Uuid;

use super::*;
use crate::{Delta, Image};

/// Reads ACLs such as `allow User:a READ literal orders from 10.0.0.4; deny …`, all of them for topics.
fn image(text: &str) -> Image {
    let mut image = Image::default();
    for (id, acl) in text.split("; ").filter(|acl| *acl != "none").enumerate() {
        let words: Vec<&str> = acl.split(' ').collect();
        let code = |name: &str| Operation::ALL.iter().find(|operation| operation.name() == name).unwrap().code();
        let record = Acl {
            id: Uuid([id as u8 + 1; 16]),
            resource_type: ResourceKind::Topic.code(),
            resource_name: words[4].to_owned().into(),
            pattern_type: if words[3] == "prefixed" {
                PatternType::Prefixed.code()
            } else {
                PatternType::Literal.code()
            },
            principal: words[1].to_owned().into(),
            host: words.get(6).copied().unwrap_or(ANY).to_owned().into(),
            operation: code(words[2]),
            permission_type: if words[0] == "deny" { Permission::Deny.code() } else { Permission::Allow.code() },
        };
        image.replay(record.into(), &mut Delta::default()).unwrap();
    }
    image
}

/// What Apache Kafka 4.3.1 answers: ACLs, asker, operation, topic, and the answers where
/// `allow.everyone.if.no.acl.found` is false and where it is true.
const ANSWERS: &str = "\
none                                                                 |User:a                   |READ            |orders|no |yes
allow User:b READ literal orders                                     |User:a                   |READ            |orders|no |no
allow User:b READ literal *                                          |User:a                   |READ            |orders|no |no
allow User:b READ prefixed ord                                       |User:a                   |READ            |orders|no |no
allow User:b READ prefixed ord                                       |User:a                   |READ            |or    |no |yes
allow User:a READ prefixed ord                                       |User:a                   |READ            |ord   |yes|yes
allow User:a READ literal ord                                        |User:a                   |READ            |orders|no |yes
allow User:a READ prefixed *                                         |User:a                   |READ            |orders|no |yes
allow User:* ALTER literal orders                                    |Team:a                   |ALTER           |orders|yes|yes
allow user:a READ literal orders                                     |User:a                   |READ            |orders|no |no
allow User:a READ literal orders; deny User:* READ literal *         |User:a                   |READ            |orders|no |no
allow User:a ALL literal orders; deny User:a READ prefixed o         |User:a                   |DESCRIBE        |orders|yes|yes
allow User:a ALL literal orders; deny User:a READ prefixed o         |User:a                   |READ            |orders|no |no
allow User:a ALL literal *; deny User:a ALL literal orders           |User:a                   |DESCRIBE        |orders|no |no
allow User:a READ literal orders; deny User:a DESCRIBE literal orders|User:a                   |READ            |orders|yes|yes
allow User:a WRITE literal orders                                    |User:a                   |DESCRIBE        |orders|yes|yes
allow User:a READ literal orders                                     |User:a                   |DESCRIBE        |orders|yes|yes
allow User:a DELETE literal orders                                   |User:a                   |DESCRIBE        |orders|yes|yes
allow User:a ALTER literal orders                                    |User:a                   |DESCRIBE        |orders|yes|yes
allow User:a CREATE literal orders                                   |User:a                   |DESCRIBE        |orders|no |no
allow User:a ALTER_CONFIGS literal orders                            |User:a                   |DESCRIBE_CONFIGS|orders|yes|yes
allow User:a ALTER_CONFIGS literal orders                            |User:a                   |DESCRIBE        |orders|no |no
allow User:a READ literal orders from 10.0.0.4                       |User:a                   |READ            |orders|no |no
allow User:a READ literal orders from 127.0.0.1                      |User:a                   |READ            |orders|yes|yes
allow User:a ALTER literal orders from 10.0.0.4                      |User:a at ::ffff:10.0.0.4|ALTER           |orders|yes|yes
allow User:a ALTER literal orders from 0:0:0:0:0:0:0:1               |User:a at ::1            |ALTER           |orders|yes|yes
allow User:a ALTER literal orders from ::1                           |User:a at ::1            |ALTER           |orders|no |no
allow User:a WRITE prefixed ord                                      |User:a                   |WRITE           |(any) |yes|yes
allow User:a WRITE literal orders; deny User:a WRITE literal orders  |User:a                   |WRITE           |(any) |no |yes
allow User:a WRITE literal orders; deny User:a WRITE prefixed or     |User:a                   |WRITE           |(any) |no |yes
allow User:a WRITE prefixed ord; deny User:a WRITE literal orders    |User:a                   |WRITE           |(any) |yes|yes
none                                                                 |User:a                   |WRITE           |(any) |no |yes
allow User:b WRITE literal orders                                    |User:a                   |WRITE           |(any) |no |yes
allow User:b WRITE literal *                                         |User:a                   |WRITE           |(any) |no |no
allow User:* ALL literal orders                                      |User:a                   |WRITE           |(any) |yes|yes
allow User:a WRITE literal *; deny User:a WRITE literal orders       |User:a                   |WRITE           |(any) |yes|yes
allow User:a WRITE literal orders; deny User:a WRITE literal *       |User:a                   |WRITE           |(any) |no |no
allow User:a READ literal orders                                     |User:a                   |WRITE           |(any) |no |yes
allow User:a WRITE literal orders from 10.0.0.4                      |User:a                   |WRITE           |(any) |no |yes";

#[test]
fn questions_get_the_answers_of_apache_kafka() {
    for line in ANSWERS.lines() {
        let columns: Vec<&str> = line.split('|').map(str::trim).collect();
        let (principal, address) = columns[1].split_once(" at ").unwrap_or((columns[1], "127.0.0.1"));
        let host = host(address.parse().unwrap());
        let (image, asker) = (image(columns[0]), Asker { principal, host: &host });
        let operation = *Operation::ALL.iter().find(|operation| operation.name() == columns[2]).unwrap();
        for (by_default, expected) in [(false, columns[4]), (true, columns[5])] {
            let is_allowed = match columns[3] {
                "(any)" => image.acls.may_write_anywhere(asker, by_default),
                topic => image.acls.decide(asker, operation, Resource::topic(topic), by_default).is_allowed,
            };
            assert_eq!(is_allowed, expected == "yes", "{line}, {by_default}");
        }
    }
}

#[test]
fn an_address_stands_in_acls_as_java_writes_it() {
    assert_eq!(host(SocketAddr::from((Ipv6Addr::LOCALHOST, 1)).ip()), "0:0:0:0:0:0:0:1");
    assert_eq!(host("2001:db8::a0:1".parse().unwrap()), "2001:db8:0:0:0:0:a0:1");
}

#[test]
fn a_range_applies_to_exactly_its_addresses_and_grants_nothing_before_4_4_iv1() {
    for (range, inside, outside) in [
        ("127.0.0.0/24", "127.0.0.0 127.0.0.255 ::ffff:127.0.0.1", "126.255.255.255 127.0.1.0 ::1"),
        ("127.0.0.77/24", "127.0.0.1", "127.0.1.77"),
        ("010.000.0.0/08", "10.1.2.3", "8.0.0.1"),
        ("10.0.0.4/32", "10.0.0.4", "10.0.0.5"),
        ("0.0.0.0/0", "255.255.255.255", "::1"),
        ("::/0", "::1", "127.0.0.1"),
        ("2001:DB8::/32", "2001:db8:ffff::1", "2001:db9::"),
    ] {
        assert!(is_valid_host(range));
        let denying = image(&format!("allow User:a ALL literal t; deny User:* WRITE literal t from {range}")).acls;
        let mut upgraded = image(&format!("allow User:a ALL literal t from {range}"));
        let granting = upgraded.acls.clone();
        let level =
            protocol::stored::metadata::FeatureLevelRecord { name: "metadata.version".into(), feature_level: 32 };
        upgraded.replay(level.into(), &mut crate::Delta::default()).unwrap();
        assert_eq!([&granting, &upgraded.acls].map(|acls| acls.ranges().ignored_grants), [1, 0]);
        for (addresses, is_denied) in [(inside, true), (outside, false)] {
            for address in addresses.split(' ') {
                let asker = Asker { principal: "User:a", host: &host(address.parse().unwrap()) };
                let allows =
                    |acls: &AclsImage| acls.decide(asker, Operation::Write, Resource::topic("t"), true).is_allowed;
                let denials = [
                    !allows(&denying),
                    !denying.may_write_anywhere(asker, false),
                    denying.host_restriction(asker).is_some(),
                ];
                assert_eq!(denials, [is_denied; 3], "{address} and {range}");
                let grants = [allows(&upgraded.acls), upgraded.acls.may_write_anywhere(asker, false)];
                assert_eq!(grants, [is_denied; 2], "{address} and {range}");
                assert!(!allows(&granting) && !granting.may_write_anywhere(asker, false), "{address} and {range}");
            }
        }
    }
}

#[test]
fn malformed_ranges_are_invalid_hosts() {
    let ranges =
        "1.2.3.4/33 1.2.3.4/024 1.2.3/24 1.2.3.4.5/8 256.0.0.0/8 localhost/8 ::ffff:127.0.0.0/120 ::/129 1.2.3.4/ /";
    for host in ranges.split(' ').chain([""]) {
        assert!(!is_valid_host(host), "{host}");
    }
    assert!(["*", "10.0.0.1", "client.example"].into_iter().all(is_valid_host));
}

/// The index must find what a look at all ACLs finds.
#[test]
fn every_prefix_of_a_name_is_found() {
    let names = ["a", "ab", "abc", "abd", "b", "é", "éa", "*", "ba", "aba", "abcabc"];
    for count in 0..1 << names.len() {
        if (count * 7919) % 5 != 0 {
            continue;
        }
        let chosen = names.iter().enumerate().filter(|(bit, _)| count >> bit & 1 == 1).map(|(_, name)| *name);
        let chosen: Vec<&str> = chosen.collect();
        let acls: Vec<String> = chosen.iter().map(|name| format!("allow User:a READ prefixed {name}")).collect();
        let image = image(if acls.is_empty() { "none".to_owned() } else { acls.join("; ") }.as_str());
        for name in names.iter().chain(&["abcd", "c", "éab", "", "abx"]) {
            let mut found = Vec::new();
            image.acls.visit("User:a", Resource::topic(name), &mut |acls| {
                found.extend(acls.values().map(|acl| acl.resource_name.to_string()));
                true
            });
            let mut expected: Vec<&str> = chosen.iter().copied().filter(|prefix| name.starts_with(prefix)).collect();
            expected.sort_by_key(|prefix| std::cmp::Reverse(prefix.len()));
            assert_eq!(found, expected, "{name} in {chosen:?}");
        }
    }
}

#[test]
fn a_removed_acl_leaves_nothing_behind() {
    let mut image =
        image("allow User:a READ literal orders; allow User:a WRITE literal orders; allow User:b ALL prefixed o");
    let ids: Vec<Uuid> = image.acls.iter().map(|acl| acl.id).collect();
    let asker = Asker { principal: "User:a", host: "1.2.3.4" };
    for id in ids {
        let record = protocol::stored::metadata::RemoveAccessControlEntryRecord { id };
        image.replay(record.clone().into(), &mut Delta::default()).unwrap();
        image.replay(record.into(), &mut Delta::default()).unwrap();
    }
    assert!(image.acls.is_empty() && !image.acls.knows("User:a", ResourceKind::Topic));
    let verdict = image.acls.decide(asker, Operation::Read, Resource::topic("orders"), true);
    assert_eq!((verdict.is_allowed, verdict.rule), (true, Rule::NoAcl));
}

#[test]
fn a_question_looks_at_few_of_100_000_acls() {
    let mut image = Image::default();
    let name = |i: u32| {
        if i.is_multiple_of(2) { ("User:a".to_owned(), format!("t{i}")) } else { (format!("User:{i}"), "t".to_owned()) }
    };
    for i in 0..100_000 {
        // Half of them are for one user, and the others about one topic.
        let (principal, topic) = name(i);
        let record = Acl {
            id: Uuid((u128::from(i) + 1).to_be_bytes()),
            resource_type: ResourceKind::Topic.code(),
            resource_name: topic.into(),
            pattern_type: PatternType::Literal.code(),
            principal: principal.into(),
            host: ANY.into(),
            operation: Operation::Read.code(),
            permission_type: Permission::Allow.code(),
        };
        image.replay(record.into(), &mut Delta::default()).unwrap();
    }
    assert_eq!(image.acls.iter().count(), 100_000);
    for i in [0, 1, 50_000, 99_999] {
        let ((principal, topic), mut seen) = (name(i), 0);
        image.acls.visit(&principal, Resource::topic(&topic), &mut |acls| {
            seen += acls.len();
            true
        });
        assert_eq!(seen, 1, "{principal} {topic}");
    }
}
