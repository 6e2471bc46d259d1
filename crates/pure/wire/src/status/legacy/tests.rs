//! Golden tests of the legacy formats. Released programs depend on these values, so never edit them.

use proptest::{prelude::*, sample::Index};

use super::*;
use crate::status::*;

type Entries<'a> = &'a [(&'a str, Option<&'a str>)];

/// Recorded from a broker that predates the typed status, with shortened paths. Node 2 is a dedicated controller. The
/// broker's key store was overwritten, and both a local and a remote segment were deleted.
const RECORDED: Entries<'static> = &[
    (
        "milena.remote.storage.failure",
        Some("/0.log is missing or cut short: check that all nodes have the same remote store"),
    ),
    ("milena.remote.storage.failure.ms", Some("8210")),
    ("milena.remote.storage.disks.last.ms", None),
    (
        "milena.remote.storage.unreadable",
        Some("tiered\t0\t1\ttrue\t/0.log is missing or cut short: check that all nodes have the same remote store\n"),
    ),
    (
        "milena.certificates",
        Some(
            "stores\t1\t3959\tlistener SSL cannot use TLS: /one.pem: there is no private key in it; if another file \
             has the key, name that in milena.ssl.key.location\tcorrect that, or put the old stores back\t\n\
             findings\t1\t1000\tdeleted orders 0\n\
             findings\t2\t5006\n\
             1\t4731437687000\tat\tSSL\tCN=Test CA,O=Milena\t/trust.pem\n\
             1\t4731437827000\tc\tSSL\tCN=one.example,O=Milena\t/one.pem\n",
        ),
    ),
    ("milena.retention.grace.ms", Some("1000")),
    ("milena.connections", Some("1")),
    ("milena.connections", Some("2\tUser:ANONYMOUS\t127.0.0.1\tPLAINTEXT\t\tmilena\t0.2.0")),
    ("milena.controllers", Some("1")),
    ("milena.controllers", Some("2\tCONTROLLER://127.0.0.1:19713")),
    ("milena.quotas", Some("1")),
    ("milena.quotas", Some("producer_byte_rate\t1048576\t20.92695320043643\t0\t\t=milena-cli\t\t\t*\t")),
];

/// Written by hand, to cover the kinds of fields that the recording lacks.
pub(crate) const ALL_KINDS: Entries<'static> = &[
    ("milena.remote.storage.failure", Some("timed out")),
    ("milena.remote.storage.failure.ms", Some("5")),
    ("milena.remote.storage.disks.last.ms", Some("60000")),
    ("milena.remote.storage.unreadable", Some("t\t1\t9\tfalse\ttimed out\n")),
    (
        "milena.certificates",
        Some(
            "stores\t1\t7\t\t\tA=1000,B=2000\n\
             findings\t1\t9\tlost /disk a\tobstacle /b/x: Permission denied (os error 13)\tinodes 3 /disk c\
             \tdamaged t 0 5 9\tcopied t 1 5 9\tmissing t 2 5 9\tskipped t 3 5 9\tstored t 4 5 9\tdeleted t 5\
             \tdeleted t 6 7\tunusable t 7\tflawed 4\tunchecked logs\
             \tbroker 2 tls A the certificate is for DNS:one, and not for two\
             \tbroker 3 tls A the certificate is for another purpose\
             \tbroker 4 login A Cannot contact any KDC\
             \tcontroller 5 login B https://idp gives no token: timed out\
             \tcontroller 6 network B ticket.example:9093: timed out\n\
             stores\t5\t8\twhy\twhat to do\t\n\
             1\t1000\tcn\tA,B\tCN=one\t/one.p12\n\
             2\t2000\tacn\tA\tCN=ca\tthe value of ssl.keystore.certificate.chain\n",
        ),
    ),
    ("milena.remote.storage.forgotten", Some("t\t0\t3\nu\t1\t1\n")),
    ("milena.log.cleaner.without.space", Some("t\t0\nu\t1\n")),
    ("milena.retention.grace.ms", Some("0")),
    ("milena.connections", Some("7000")),
    ("milena.connections", Some("3\tUser:ann\t::1\tA\tapp\tlibrdkafka\t2.3")),
    ("milena.controllers", Some("1")),
    ("milena.controllers", Some("5\tB://[::1]:9093")),
    ("milena.quotas", Some("2")),
    ("milena.quotas", Some("request_percentage\t12.5\t13\t0.25\t=ann\t=\t\t*\t=*\t")),
    ("milena.quotas", Some("connection_creation_rate\t5\t1\t0\t\t\t=::1\t\t\t*")),
];

pub(crate) fn parse(entries: Entries<'_>) -> StatusReport {
    let configs = entries.iter().map(|&(name, value)| DescribeConfigsResourceResult {
        name: name.into(),
        value: value.map(Into::into),
        ..Default::default()
    });
    from_configs(BrokerId(1), Sections(-1), &configs.collect::<Vec<_>>())
}

pub(crate) fn format(report: &StatusReport) -> Vec<(&'static str, Option<String>)> {
    let entries = |name: &'static str| config_values(report, name).into_iter().map(move |value| (name, value));
    config_names(Sections(-1)).flat_map(entries).collect()
}

fn round_trip(report: &StatusReport) -> StatusReport {
    parse(&format(report).iter().map(|(name, value)| (*name, value.as_deref())).collect::<Vec<_>>())
}

fn checks_value(report: &StatusReport) -> String {
    config_values(report, CHECKS).remove(0).unwrap()
}

#[test]
fn old_output_is_reproduced_byte_for_byte() {
    for golden in [RECORDED, ALL_KINDS] {
        let formatted = format(&parse(golden));
        assert_eq!(formatted.iter().map(|(name, value)| (*name, value.as_deref())).collect::<Vec<_>>(), golden);
    }
}

#[test]
fn recorded_output_is_converted_to_types() {
    let StatusReport { node, relayed } = parse(RECORDED);
    let flags = |one: &CertificateStatus| [one.is_authority, one.is_in_trust_store, one.is_checked, one.is_for_nodes];
    assert_eq!(flags(&node.certificates[0]), [true, true, false, false]);
    assert_eq!(flags(&node.certificates[1]), [false, false, true, false]);
    assert_eq!(node.certificates[1].location, "/one.pem");
    assert_eq!(node.key_stores.unwrap().fault.unwrap().remedy, "correct that, or put the old stores back");
    let deleted = LogFault {
        topic: "orders".to_owned(),
        partition: 0,
        kind: LogFaultKind::Deleted { open_from: None },
        repair: None,
    };
    assert_eq!(node.logs, Some(LogCheck { faults: vec![deleted].into(), is_complete: true, ..LogCheck::default() }));
    assert_eq!(node.peer_failures, Some(Vec::new()));
    assert_eq!((node.recurring_failures, node.stalled_followers), (None, None), "an old node cannot know");

    let failure = node.storage.unwrap().remote_failure.unwrap();
    assert_eq!((failure.duration_ms, failure.disk_full_in_ms, failure.unreadable[0].is_lost), (8210, None, true));
    let client = node.connections.unwrap().items.remove(0);
    assert_eq!((client.count, client.client_id, client.software_name.as_deref()), (2, None, Some("milena")));
    let usage = node.quota_usage.unwrap().items.remove(0);
    assert_eq!(usage.entity, [QuotaEntityPart { entity_type: "client-id".to_owned(), name: None }]);

    let [controller] = &relayed[..] else { panic!("{relayed:?}") };
    assert_eq!(controller.node_id, BrokerId(2));
    assert_eq!(controller.directories, Some(DirectoryCheck { age_ms: Some(5006), faults: Vec::new() }));
}

#[test]
fn the_causes_of_peer_failures_are_recovered_from_old_messages() {
    use ConnectCause::{HostnameMismatch, Kerberos, OAuthToken};
    let causes: Vec<_> = parse(ALL_KINDS).node.peer_failures.unwrap().iter().map(|failure| failure.cause).collect();
    assert_eq!(causes, [Some(HostnameMismatch), None, Some(Kerberos), Some(OAuthToken), None]);
}

#[test]
fn everything_is_unknown_on_apache_kafka() {
    assert_eq!(parse(&[]), StatusReport { node: NodeStatus::new(BrokerId(1)), relayed: Vec::new() });
}

#[test]
fn unknown_lines_and_fields_are_skipped() {
    let report = parse(&[(CHECKS, Some("later\t1\nfindings\t1\t0\tlater kind\tinodes 3 /data\tdamaged t\n"))]);
    assert_eq!(checks_value(&report), "findings\t1\t0\tinodes 3 /data\n");
}

#[test]
fn an_old_client_does_not_take_unchecked_or_unknown_for_healthy() {
    let fault = LogFault { topic: "t".to_owned(), partition: 0, kind: LogFaultKind::Unknown, repair: None };
    let mut report = parse(&[]);
    report.node.directories = Some(DirectoryCheck::default());
    report.node.logs = Some(LogCheck { faults: vec![fault].into(), ..LogCheck::default() });
    assert_eq!(checks_value(&report), "findings\t1\t20000\tflawed 1\tunchecked logs\n");
}

#[test]
fn a_short_line_counts_the_log_faults_that_it_omits() {
    let mut report = parse(ALL_KINDS);
    let logs = report.node.logs.as_mut().unwrap();
    let all: Vec<_> = logs.faults.items.iter().cycle().take(10_000).cloned().collect();
    logs.faults = all.clone().into();
    assert!(checks_value(&report).len() < 8 << 10);
    // Twice, as when an old broker relays it.
    let logs = round_trip(&round_trip(&report)).node.logs.unwrap();
    assert_eq!(logs.faults.items[..100], all[..100]);
    assert_eq!((logs.faults.total(), logs.is_complete), (10_000, false));
}

#[test]
fn a_short_line_has_all_peer_failures_of_a_large_cluster() {
    let failure = |id: i32| PeerFailure {
        peer: BrokerId(id),
        is_controller: id >= 995,
        listener: "NODES".to_owned(),
        stage: if id % 2 == 0 { ConnectStage::Authentication } else { ConnectStage::Network },
        cause: None,
        reason: format!("{id:300}"),
    };
    let mut report = parse(&[(CHECKS, Some("findings\t1\t0\n"))]);
    report.node.peer_failures = Some((0..1000).map(failure).collect());
    assert!(checks_value(&report).len() < 8 << 10);
    let mut parsed = round_trip(&round_trip(&report)).node.peer_failures.unwrap();
    parsed.sort_by_key(|one| one.peer);
    assert_eq!(parsed[0], failure(0));
    let bare = |one: PeerFailure| PeerFailure { reason: String::new(), ..one };
    assert!(parsed.into_iter().map(bare).eq((0..1000).map(failure).map(bare)));
}

#[test]
fn a_value_is_cut_after_the_last_line_that_fits() {
    let mut report = parse(RECORDED);
    report.node.certificates = vec![report.node.certificates[0].clone(); 1000];
    let value = checks_value(&report);
    assert!((32_000..=VALUE_BYTES_MAX).contains(&value.len()) && value.ends_with("/trust.pem\n"));
}

#[test]
fn text_cannot_forge_another_field_or_line() {
    let with = |text: &str| {
        let mut report = parse(ALL_KINDS);
        let node = &mut report.node;
        node.certificates[0].location = text.to_owned();
        node.certificates[0].subject = text.to_owned();
        node.key_stores.as_mut().unwrap().fault = Some(KeyStoreFault { reason: text.into(), remedy: text.into() });
        node.directories.as_mut().unwrap().faults = vec![DirectoryFault::MetaPropertiesMissing { dir: text.into() }];
        node.peer_failures.as_mut().unwrap()[4].reason = text.to_owned();
        report
    };
    assert_eq!(round_trip(&with("a\tb\n3")), with("a\u{fffd}b\u{fffd}3"));
}

#[test]
fn fencing_times_are_lines_of_the_error_message() {
    let broker =
        |id, at| DescribeClusterBroker { broker_id: BrokerId(id), fenced_at: Timestamp(at), ..Default::default() };
    let message = format_fenced_at(&[broker(1, -1), broker(2, 5000), broker(12, 6000)]);
    assert_eq!(message, "2\t5000\n12\t6000\n");
    assert_eq!([1, 12].map(|id| parse_fenced_at(&message, BrokerId(id))), [None, Some(Timestamp(6000))]);
}

proptest! {
    #[test]
    fn malformed_values_never_panic(entry: Index, at: Index, tail in "[\t\n ,=0-9a-z]{0,30}") {
        let mut entries = ALL_KINDS.to_vec();
        let entry = entry.index(entries.len());
        let value = entries[entry].1.unwrap();
        let value = value[..at.index(value.len())].to_owned() + &tail;
        entries[entry].1 = Some(&value);
        format(&parse(&entries));
    }
}
