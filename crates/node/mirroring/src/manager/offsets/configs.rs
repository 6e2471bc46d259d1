//! Copies the configs of groups, such as `share.auto.offset.reset`.
//!
//! Only changes at the source are copied, so two mirrors in opposite directions do not undo each other.

use std::{
    collections::VecDeque,
    sync::Arc,
    task::{Poll, ready},
};

use metadata::{
    config::{ResourceType, describe::Source},
    image::{ConfigResource, Configs},
};
use protocol::{
    messages::{
        describe_configs::{DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResult},
        incremental_alter_configs::AlterConfigsResource,
    },
    sorted::{SortedMap, SortedSet},
    status::{MirrorFault, MirrorFaultKind, Omission},
};

use crate::{
    manager::{
        MirrorContext,
        controller::{BATCH_MAX, ControllerCall, change_configs},
        fault, omission, omission_of,
        requests::Requests,
        rounds::Scope,
    },
    source_client::{self, Target},
};

/// The source's dynamic configs as of the last copy, by group.
pub(super) type SeenConfigs = SortedMap<Arc<str>, Configs>;

pub(in crate::manager) struct ConfigCopier {
    requests: Requests<()>,
    /// What is seen once its write has succeeded.
    unwritten: SeenConfigs,
    calls: VecDeque<ControllerCall>,
}

impl ConfigCopier {
    pub(super) fn new(
        cx: &MirrorContext<'_>,
        scope: &mut Scope,
        groups: &SortedSet<Arc<str>>,
        seen: &mut SeenConfigs,
    ) -> Self {
        seen.retain(|group, _| groups.contains(group));
        let resource = |group: &Arc<str>| DescribeConfigsResource {
            resource_type: ResourceType::Group.code(),
            resource_name: group.to_string().into(),
            configuration_keys: None,
        };
        let mut requests = Requests::default();
        for batch in groups.iter().map(resource).collect::<Vec<_>>().chunks(BATCH_MAX) {
            let request = DescribeConfigsRequest { resources: batch.to_vec(), ..Default::default() };
            requests.send(cx, &mut scope.client, Target::Any, (), request);
        }
        Self { requests, unwritten: SeenConfigs::new(), calls: VecDeque::new() }
    }

    pub(super) fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope, seen: &mut SeenConfigs) -> Poll<()> {
        while let Some(((), response)) = ready!(self.requests.poll(cx, &mut scope.client)) {
            let described =
                response.as_ref().map_err(Clone::clone).and_then(source_client::decode::<DescribeConfigsRequest<'_>>);
            let results = described.map_err(|fault| scope.omissions.push(omission(fault))).map(|it| it.results);
            let changes = results.iter().flatten().filter_map(|result| self.change(cx, scope, result, seen));
            let changes = changes.collect::<Vec<_>>();
            self.calls.extend(ControllerCall::alter_configs(&changes));
        }
        while let Some(call) = self.calls.front_mut() {
            let results = ready!(call.poll(cx)).map_err(|fault| scope.omissions.push(omission(fault)));
            for written in results.unwrap_or_default() {
                match written.fault() {
                    Some(fault) => scope.omissions.push(not_copied(&written.resource, fault)),
                    None => seen.extend(self.unwritten.remove_entry(&*written.resource)),
                }
            }
            self.calls.pop_front();
        }
        Poll::Ready(())
    }

    fn change(
        &mut self,
        cx: &MirrorContext<'_>,
        scope: &mut Scope,
        result: &DescribeConfigsResult<'_>,
        seen: &mut SeenConfigs,
    ) -> Option<AlterConfigsResource<'static>> {
        let group = Arc::<str>::from(result.resource_name.to_text());
        if result.error_code.is_error() {
            scope.omissions.push(not_copied(&group, source_client::rejected("DescribeConfigs", result.error_code)));
            return None;
        }
        let dynamic = result.configs.iter().filter(|config| config.config_source == Source::Group.code());
        let source =
            dynamic.filter_map(|it| Some((it.name.to_text().into_owned(), it.value.as_ref()?.to_text().into_owned())));
        let (source, none) = (source.collect::<Configs>(), Configs::new());
        let before = seen.get(&group).unwrap_or(&none);
        let here = cx.image.configs.get(&ConfigResource::new(ResourceType::Group, &*group)).map_or(&none, |it| &**it);
        let keys = source.keys().chain(before.keys()).collect::<SortedSet<_>>().into_iter();
        let changed = keys.filter(|key| source.get(*key) != before.get(*key) && source.get(*key) != here.get(*key));
        let changes = changed.map(|key| (key.clone(), source.get(key).cloned())).collect::<Vec<_>>();
        let change = (!changes.is_empty()).then(|| change_configs(ResourceType::Group, &group, changes));
        if change.is_some() { &mut self.unwritten } else { seen }.insert(group, source);
        change
    }
}

/// A group works with this cluster's defaults, so a lasting failure does not block a stop.
fn not_copied(group: &str, cause: MirrorFault) -> Omission {
    let kind = if cause.kind.needs_operator() { MirrorFaultKind::Differs } else { cause.kind };
    omission_of(group, fault(kind, format!("its configs are not copied: {}", cause.detail)))
}
