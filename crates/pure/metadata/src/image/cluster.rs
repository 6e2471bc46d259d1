//! The registered brokers and controllers.
//!
//! Source: Kafka `ClusterImage`, `BrokerRegistration`, `ControllerRegistration`.

use std::{ops::RangeInclusive, sync::Arc};

use protocol::{
    sorted::SortedMap,
    stored::metadata::*,
    types::{BrokerId, Str, Uuid},
};

use super::{Delta, PartitionImage, ReplayError, directory};
use crate::{MetadataRecord, MetadataVersion};

/// An address of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The name, as in `listeners`.
    pub name: String,
    /// The advertised host, verbatim.
    pub host: String,
    /// The advertised port.
    pub port: u16,
    /// Kafka's code: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
    pub security_protocol: i16,
}

/// The levels of each feature that a node supports, by name.
pub type SupportedFeatures = SortedMap<String, RangeInclusive<i16>>;

/// The last registration of a broker, with later changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerRegistration {
    /// `node.id`.
    pub id: BrokerId,
    /// The offset of its registration in the metadata log; increases with every incarnation.
    pub epoch: i64,
    /// A random id of the process.
    pub incarnation_id: Uuid,
    /// In the order in which the broker sent them.
    pub listeners: Vec<Listener>,
    /// The features it supports.
    pub features: SupportedFeatures,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Whether it is fenced: it leads nothing, and clients do not see it.
    pub fenced: bool,
    /// Whether it is shutting down and handing over its partitions.
    pub in_controlled_shutdown: bool,
    /// Whether it came from a cluster with ZooKeeper. Not used.
    pub is_migrating_zk_broker: bool,
    /// The ids of its log directories that are online; empty before metadata.version 17.
    pub log_dirs: Vec<Uuid>,
    /// Log directories that get no new partitions; `None` until the broker has reported them.
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
}

impl BrokerRegistration {
    /// Whether it can lead partitions and be in their ISR.
    #[must_use]
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether it can get a new partition.
    #[must_use]
    pub fn has_uncordoned_dirs(&self) -> bool {
        match &self.cordoned_log_dirs {
            Some(cordoned) if !self.log_dirs.is_empty() => self.log_dirs.iter().any(|dir| !cordoned.contains(dir)),
            _ => true,
        }
    }

    /// Whether the log directory with its replica of a partition is online, as far as we know.
    ///
    /// Source: Kafka `BrokerRegistration.hasOnlineDir`, `DirectoryId`.
    #[must_use]
    pub fn holds_online(&self, partition: &PartitionImage) -> bool {
        match partition.directory(self.id) {
            None | Some(directory::MIGRATING | directory::UNASSIGNED) => true,
            Some(directory::LOST) => false,
            Some(directory) => self.log_dirs.is_empty() || self.log_dirs.contains(&directory),
        }
    }

    /// Whether it lacks one of the log directories that it had `before`.
    #[must_use]
    pub fn has_lost_log_dir(&self, before: &[Uuid]) -> bool {
        before.iter().any(|dir| !self.log_dirs.contains(dir))
    }

    /// Whether it has one of these log directories.
    #[must_use]
    pub fn shares_log_dir(&self, log_dirs: &[Uuid]) -> bool {
        self.log_dirs.iter().any(|dir| log_dirs.contains(dir))
    }

    /// The listener with this name.
    #[must_use]
    pub fn listener(&self, name: &str) -> Option<&Listener> {
        self.listeners.iter().find(|listener| listener.name == name)
    }

    fn from_record(record: RegisterBrokerRecord<'_>) -> Self {
        Self {
            id: record.broker_id,
            epoch: record.broker_epoch,
            incarnation_id: record.incarnation_id,
            listeners: record
                .end_points
                .iter()
                .map(|e| Listener {
                    name: text(&e.name),
                    host: text(&e.host),
                    port: e.port,
                    security_protocol: e.security_protocol,
                })
                .collect(),
            features: record
                .features
                .iter()
                .map(|f| (text(&f.name), f.min_supported_version..=f.max_supported_version))
                .collect(),
            rack: record.rack.as_ref().map(text),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            is_migrating_zk_broker: record.is_migrating_zk_broker,
            log_dirs: record.log_dirs,
            cordoned_log_dirs: record.cordoned_log_dirs,
        }
    }

    /// The record for this registration, as far as the level supports its fields.
    #[must_use]
    pub fn to_record(&self, level: MetadataVersion) -> RegisterBrokerRecord<'static> {
        RegisterBrokerRecord {
            broker_id: self.id,
            is_migrating_zk_broker: self.is_migrating_zk_broker,
            incarnation_id: self.incarnation_id,
            broker_epoch: self.epoch,
            end_points: self
                .listeners
                .iter()
                .map(|l| RegisterBrokerBrokerEndpoint {
                    name: l.name.clone().into(),
                    host: l.host.clone().into(),
                    port: l.port,
                    security_protocol: l.security_protocol,
                })
                .collect(),
            features: self
                .features
                .iter()
                .map(|(name, levels)| RegisterBrokerBrokerFeature {
                    name: name.clone().into(),
                    min_supported_version: *levels.start(),
                    max_supported_version: *levels.end(),
                })
                .collect(),
            rack: self.rack.clone().map(Str::from),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            log_dirs: if level.has_directories() { self.log_dirs.clone() } else { Vec::new() },
            cordoned_log_dirs: self.cordoned_log_dirs.clone().filter(|_| level.has_cordoned_dirs()),
        }
    }
}

/// The last registration of a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerRegistration {
    /// `node.id`.
    pub id: i32,
    /// A random id of the process.
    pub incarnation_id: Uuid,
    /// Not used.
    pub zk_migration_ready: bool,
    /// Its addresses.
    pub listeners: Vec<Listener>,
    /// The features it supports.
    pub features: SupportedFeatures,
}

impl ControllerRegistration {
    fn from_record(record: &RegisterControllerRecord<'_>) -> Self {
        Self {
            id: record.controller_id,
            incarnation_id: record.incarnation_id,
            zk_migration_ready: record.zk_migration_ready,
            listeners: record
                .end_points
                .iter()
                .map(|e| Listener {
                    name: text(&e.name),
                    host: text(&e.host),
                    port: e.port,
                    security_protocol: e.security_protocol,
                })
                .collect(),
            features: record
                .features
                .iter()
                .map(|f| (text(&f.name), f.min_supported_version..=f.max_supported_version))
                .collect(),
        }
    }

    /// The record for this registration.
    #[must_use]
    pub fn to_record(&self) -> RegisterControllerRecord<'static> {
        RegisterControllerRecord {
            controller_id: self.id,
            incarnation_id: self.incarnation_id,
            zk_migration_ready: self.zk_migration_ready,
            end_points: self
                .listeners
                .iter()
                .map(|l| RegisterControllerControllerEndpoint {
                    name: l.name.clone().into(),
                    host: l.host.clone().into(),
                    port: l.port,
                    security_protocol: l.security_protocol,
                })
                .collect(),
            features: self
                .features
                .iter()
                .map(|(name, levels)| RegisterControllerControllerFeature {
                    name: name.clone().into(),
                    min_supported_version: *levels.start(),
                    max_supported_version: *levels.end(),
                })
                .collect(),
        }
    }
}

fn text(name: &Str<'_>) -> String {
    name.to_text().into_owned()
}

/// All brokers and controllers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterImage {
    /// By id.
    pub brokers: SortedMap<BrokerId, Arc<BrokerRegistration>>,
    /// By id.
    pub controllers: SortedMap<i32, Arc<ControllerRegistration>>,
}

impl ClusterImage {
    /// The registration of a broker.
    #[must_use]
    pub fn broker(&self, id: BrokerId) -> Option<&Arc<BrokerRegistration>> {
        self.brokers.get(&id)
    }

    /// Whether a broker is registered, not fenced and not shutting down.
    #[must_use]
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| broker.is_active())
    }

    /// The brokers that clients of a listener can reach, and where each listens. One that is shutting down is among
    /// them: it leads its partitions until others do.
    pub fn reachable<'a>(&'a self, listener: &'a str) -> impl Iterator<Item = (&'a BrokerRegistration, &'a Listener)> {
        let alive = self.brokers.values().filter(|broker| !broker.fenced);
        alive.filter_map(move |broker| Some((&**broker, broker.listener(listener)?)))
    }

    /// Where clients of a listener reach a broker, unless it is fenced or has no such listener.
    #[must_use]
    pub fn endpoint(&self, id: BrokerId, listener: &str) -> Option<&Listener> {
        self.broker(id).filter(|broker| !broker.fenced)?.listener(listener)
    }

    /// Whether the replica of a partition on a broker is available: the broker is active and the log directory online.
    #[must_use]
    pub fn is_online(&self, id: BrokerId, partition: &PartitionImage) -> bool {
        self.broker(id).is_some_and(|broker| broker.is_active() && broker.holds_online(partition))
    }

    /// Whether clients of a listener can use the replica of a partition on a broker: the broker is not fenced and has
    /// that listener, and the log directory is online.
    #[must_use]
    pub fn is_reachable(&self, id: BrokerId, partition: &PartitionImage, listener: &str) -> bool {
        self.endpoint(id, listener).is_some() && self.broker(id).is_some_and(|broker| broker.holds_online(partition))
    }

    /// Whether the broker shuts down, and waits until the others know that it leads nothing.
    #[must_use]
    pub fn is_leaving(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| broker.in_controlled_shutdown && !broker.fenced)
    }

    /// The directory of a new replica: [`directory::UNASSIGNED`] unless the broker has only one, because otherwise the
    /// broker chooses.
    #[must_use]
    pub fn directory_of_new_replica(&self, id: BrokerId) -> Uuid {
        match self.broker(id).map(|broker| &broker.log_dirs[..]) {
            Some([only]) => *only,
            Some([]) => directory::MIGRATING,
            _ => directory::UNASSIGNED,
        }
    }

    pub(super) fn replay_register(&mut self, record: RegisterBrokerRecord<'_>, delta: &mut Delta) {
        let broker = BrokerRegistration::from_record(record);
        delta.brokers_changed.insert(broker.id);
        self.brokers.insert(broker.id, Arc::new(broker));
    }

    pub(super) fn replay_unregister(
        &mut self,
        record: &UnregisterBrokerRecord,
        delta: &mut Delta,
    ) -> Result<(), ReplayError> {
        self.broker_mut(record.broker_id, record.broker_epoch, delta)?;
        self.brokers.remove(&record.broker_id);
        Ok(())
    }

    pub(super) fn replay_change(
        &mut self,
        record: BrokerRegistrationChangeRecord,
        delta: &mut Delta,
    ) -> Result<(), ReplayError> {
        let broker = self.broker_mut(record.broker_id, record.broker_epoch, delta)?;
        match record.fenced {
            0 => {}
            1 => broker.fenced = true,
            -1 => broker.fenced = false,
            code => return Err(ReplayError::Value { field: "Fenced", value: i64::from(code) }),
        }
        match record.in_controlled_shutdown {
            0 => {}
            1 => broker.in_controlled_shutdown = true,
            code => return Err(ReplayError::Value { field: "InControlledShutdown", value: i64::from(code) }),
        }
        if !record.log_dirs.is_empty() {
            broker.log_dirs = record.log_dirs;
        }
        if record.cordoned_log_dirs.is_some() {
            broker.cordoned_log_dirs = record.cordoned_log_dirs;
        }
        Ok(())
    }

    pub(super) fn replay_fenced(
        &mut self,
        id: BrokerId,
        epoch: i64,
        fenced: bool,
        delta: &mut Delta,
    ) -> Result<(), ReplayError> {
        self.broker_mut(id, epoch, delta)?.fenced = fenced;
        Ok(())
    }

    pub(super) fn replay_controller(&mut self, record: &RegisterControllerRecord<'_>) {
        let controller = ControllerRegistration::from_record(record);
        self.controllers.insert(controller.id, Arc::new(controller));
    }

    fn broker_mut(
        &mut self,
        id: BrokerId,
        epoch: i64,
        delta: &mut Delta,
    ) -> Result<&mut BrokerRegistration, ReplayError> {
        let broker = self.brokers.get_mut(&id).ok_or(ReplayError::UnknownBroker { id })?;
        if broker.epoch != epoch {
            return Err(ReplayError::BrokerEpoch { id, epoch, registered: broker.epoch });
        }
        delta.brokers_changed.insert(id);
        Ok(Arc::make_mut(broker))
    }

    pub(super) fn write(&self, level: MetadataVersion, records: &mut Vec<MetadataRecord>) {
        records.extend(self.brokers.values().map(|broker| broker.to_record(level).into()));
        records.extend(self.controllers.values().map(|controller| controller.to_record().into()));
    }
}
