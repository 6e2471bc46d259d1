//! How a status travels in DescribeConfigs. Admin clients and relaying brokers both use this.

use super::{Sections, StatusReport, legacy, tagged::Value};
use crate::{
    DecodeError, Reader, Writer,
    messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResult},
    types::BrokerId,
};

const BROKER_RESOURCE: i8 = 4;

impl StatusReport {
    /// The request to send to `node`. It also names the legacy configs, so one round trip works with every release.
    #[must_use]
    pub fn request(node: BrokerId, sections: Sections) -> DescribeConfigsRequest<'static> {
        let resource = DescribeConfigsResource {
            resource_type: BROKER_RESOURCE,
            resource_name: node.to_string().into(),
            configuration_keys: Some(legacy::config_names(sections).map(Into::into).collect()),
        };
        DescribeConfigsRequest { resources: vec![resource], status_sections: sections.0, ..Default::default() }
    }

    /// Reads the successful result of a [request](Self::request). For Apache Kafka, everything is unknown.
    ///
    /// # Errors
    /// The status is malformed.
    pub fn from_result(
        node: BrokerId,
        sections: Sections,
        result: &DescribeConfigsResult<'_>,
    ) -> Result<Self, DecodeError> {
        if result.node_status.is_empty() {
            return Ok(legacy::from_configs(node, sections, &result.configs));
        }
        Self::read(&mut Reader::new(&result.node_status))
    }

    /// The value of [`DescribeConfigsResult::node_status`].
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        self.write(&mut writer);
        writer.into_bytes()
    }
}
