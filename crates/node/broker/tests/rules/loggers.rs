//! Log levels at run time. The tests of the command line show what they do to the log.

use protocol::{
    ErrorCode,
    messages::{
        describe_configs::{DescribeConfigsRequest, DescribeConfigsResource},
        incremental_alter_configs::IncrementalAlterConfigsRequest,
    },
};

use crate::{
    cluster::{Cluster, is_agreed},
    node::TestNode,
    requests::set_configs,
};

const LOGGER: &str = "kafka.request.logger";

fn describe(id: &'static str) -> DescribeConfigsRequest<'static> {
    let configuration_keys = Some(vec![LOGGER.into()]);
    let resource = DescribeConfigsResource { resource_type: 8, resource_name: id.into(), configuration_keys };
    DescribeConfigsRequest { resources: vec![resource], ..<_>::default() }
}

#[test]
fn a_wrong_change_of_levels_changes_none() {
    let node = TestNode::new();
    let level = || node.ask(4, &describe("1")).results.remove(0).configs.remove(0).value;
    let before = level();
    let mut append = set_configs(8, "1", &[(LOGGER, "DEBUG")]);
    append.resources[0].configs[0].config_operation = 2;
    for (request, error) in [
        (set_configs(8, "1", &[(LOGGER, "DEBUG"), ("kafka.nobody", "INFO")]), 40),
        (set_configs(8, "1", &[(LOGGER, "DEBUG"), ("root", "LOUD")]), 40),
        (set_configs(8, "1", &[(LOGGER, "DEBUG"), ("root", "")]), 42),
        (set_configs(8, "2", &[(LOGGER, "DEBUG")]), 42),
        (append, 42),
        (IncrementalAlterConfigsRequest { validate_only: true, ..set_configs(8, "1", &[(LOGGER, "DEBUG")]) }, 0),
    ] {
        assert_eq!((node.ask(1, &request).responses[0].error_code.0, level()), (error, before.clone()), "{request:?}");
    }
    assert_eq!(node.ask(4, &describe("2")).results[0].error_code, ErrorCode::INVALID_REQUEST);
}

#[test]
fn a_broker_changes_its_own_levels_and_forwards_the_rest_of_the_request() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    let at = (cluster.controller().expect("there is one") + 1) % 3;
    let id = ["1", "2", "3"][at];
    let mut request = set_configs(8, id, &[(LOGGER, "DEBUG")]);
    request.resources.extend(set_configs(4, "", &[("log.retention.ms", "no number")]).resources);
    let results = cluster.ask(at, 1, &request).responses;
    let results = results.iter().map(|result| (result.resource_type, result.error_code.is_none()));
    assert_eq!(results.collect::<Vec<_>>(), [(8, true), (4, false)]);
    for (other, id) in ["1", "2", "3"].into_iter().enumerate() {
        let level = cluster.ask(other, 4, &describe(id)).results.remove(0).configs.remove(0).value;
        assert_eq!(level == Some("DEBUG".into()), other == at);
    }
}
