//! How brokers and controllers register, send heartbeats and leave.
//!
//! ```text
//!            register            heartbeat                 heartbeat, wants to leave
//! (unknown) ─────────▶ FENCED ─────────────▶ UNFENCED ─────────────────────────────▶ CONTROLLED_SHUTDOWN
//!                        ▲      has caught up   │ wants to be fenced, or leads nothing    │ all know that it leads
//!                        nothing └──────────────────────┴─────────────────────────────────────────┘
//! ```
//!
//! A broker that returns names the incarnation that wrote its clean-shutdown marker. If that is the registered one, its
//! logs are complete. Otherwise it may have lost their ends, and is removed from ISRs and eligible replicas before it
//! is registered again. The registration is the last record, so that everything starts over if the controller dies in
//! between.
//!
//! Source: KIP-631, KIP-966; Kafka `ClusterControlManager`, `BrokerHeartbeatManager`, `ReplicationControlManager`.

use protocol::{
    ErrorCode, bugs,
    messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse},
    stored::metadata::BrokerRegistrationChangeRecord,
    types::{BrokerId, Offset, Uuid},
};

use super::{Controller, Outcome, Sessions, leader_and_isr::Event};
use crate::{
    MetadataRecord, MetadataVersion,
    gate::{self, OutdatedNode},
    image::{BrokerRegistration, ControllerRegistration, Listener, SupportedFeatures},
};

/// Directory ids below this are reserved.
const RESERVED_DIRECTORIES: u128 = 100;

/// The previous epoch of a broker that has not stopped cleanly, and whose disk may be a new one with the id of the old.
/// To Apache Kafka, this is an unclean stop like any other.
pub const EMPTY_DISK_EPOCH: i64 = -2;

/// What a broker sends when it starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerRegistrationRequest {
    /// `node.id`.
    pub id: BrokerId,
    /// A random id of the process.
    pub incarnation_id: Uuid,
    /// The addresses for clients and brokers.
    pub listeners: Vec<Listener>,
    /// The features it supports, including `metadata.version`.
    pub features: SupportedFeatures,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The ids of its log directories that are online, ascending.
    pub log_dirs: Vec<Uuid>,
    /// The epoch of the last incarnation that stopped cleanly, from `.kafka_cleanshutdown`; -1 or
    /// [`EMPTY_DISK_EPOCH`] after an unclean stop.
    pub previous_epoch: i64,
}

/// Whether the previous incarnation of a broker may still be running, as far as its session says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Former {
    /// It is not: its session has expired, or it was allowed to stop.
    Gone,
    /// It may be running, fenced or not.
    Unknown,
}

/// Why a broker is not registered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegisterBrokerError {
    /// Another incarnation may still be running.
    #[error("another broker is registered with ID {id}")]
    Duplicate {
        /// The broker.
        id: BrokerId,
    },
    /// It has no log directory.
    #[error("the broker did not specify a log directory")]
    NoDirectories,
    /// A log directory has a reserved id.
    #[error("directory ID {directory} is reserved")]
    ReservedDirectory {
        /// The id.
        directory: Uuid,
    },
    /// Two log directories have the same id.
    #[error("two log directories have the ID {directory}")]
    DuplicateDirectory {
        /// The id.
        directory: Uuid,
    },
    /// A log directory has the same id as one of another broker.
    #[error("broker {broker} already registered log directory {directory}")]
    ForeignDirectory {
        /// The id.
        directory: Uuid,
        /// The other broker.
        broker: BrokerId,
    },
    /// It does not say which levels of `metadata.version` it supports.
    #[error("the broker did not report which levels of {} it supports", MetadataVersion::FEATURE)]
    NoMetadataVersion,
    /// It does not support a finalized level.
    #[error("the broker does not support the finalized level {level} of {feature}")]
    Feature {
        /// The feature.
        feature: String,
        /// The finalized level.
        level: i16,
    },
    /// It would ignore a config.
    #[error("{0}")]
    Outdated(OutdatedNode),
}

impl RegisterBrokerError {
    /// Kafka's code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Duplicate { .. } => ErrorCode::DUPLICATE_BROKER_REGISTRATION,
            Self::Feature { .. } | Self::Outdated(_) => ErrorCode::UNSUPPORTED_VERSION,
            _ => ErrorCode::INVALID_REGISTRATION,
        }
    }
}

/// The broker is not registered with this epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "broker {id} is {}",
    .registered.map_or("not registered".to_owned(), |own| format!("registered with epoch {own}, not {epoch}"))
)]
pub struct StaleBrokerEpoch {
    /// The broker.
    pub id: BrokerId,
    /// The epoch in its request.
    pub epoch: i64,
    /// The registered one; `None` if it is not registered.
    pub registered: Option<i64>,
}

impl StaleBrokerEpoch {
    /// Kafka's code.
    #[must_use]
    pub fn code(self) -> ErrorCode {
        ErrorCode::STALE_BROKER_EPOCH
    }
}

/// The state of a broker in the picture above.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutdownNow,
}

impl Controller {
    /// Decides on the registration of a broker. `log_end` is the offset of the next record. The offset of the
    /// registration becomes the broker's epoch.
    ///
    /// # Errors
    /// The previous incarnation may still be running, or the directories or features are not valid.
    pub fn register_broker(
        &self,
        request: &BrokerRegistrationRequest,
        former: Former,
        log_end: Offset,
    ) -> Result<Outcome<i64>, RegisterBrokerError> {
        let id = request.id;
        let existing = self.image().cluster.broker(id);
        let amends = existing.is_some_and(|existing| existing.incarnation_id == request.incarnation_id);
        // If it has a directory of the former incarnation, either that process is dead, or the directory is a copy.
        // Whether the old address still answers shows which.
        let is_dead = self.is_thought_dead(id);
        let took_over = |existing: &BrokerRegistration| is_dead && existing.shares_log_dir(&request.log_dirs);
        if existing.is_some_and(|existing| !took_over(existing)) && !amends && former == Former::Unknown {
            return Err(RegisterBrokerError::Duplicate { id });
        }
        self.check_directories(request)?;
        self.check_features(request)?;
        // These come first, because the broker stays fenced until it has replayed its registration.
        let mut records = Vec::new();
        if !amends && request.previous_epoch != EMPTY_DISK_EPOCH {
            records = self.restated_configs(existing.map(|old| &old.features), &request.features);
        }
        if !amends || existing.is_some_and(|existing| existing.rack != request.rack) {
            // A broker that was unregistered may still be an eligible leader. It is unknown how it stopped.
            let clean = existing.is_some_and(|existing| existing.epoch == request.previous_epoch);
            let is_clean = clean || amends || bugs::on("unclean-stop-is-clean");
            let event = match request.previous_epoch {
                _ if is_clean => Event::Leaves(id),
                EMPTY_DISK_EPOCH if !bugs::on("last-leader-empties-others") => Event::ReturnsEmpty(id),
                _ => Event::Died(id),
            };
            self.partition_changes_with_rack(event, id, request.rack.as_deref(), &mut records);
        }
        let amended = existing.filter(|_| amends);
        let registration = BrokerRegistration {
            id,
            epoch: amended.map_or(log_end.0 + records.len() as i64, |existing| existing.epoch),
            incarnation_id: request.incarnation_id,
            listeners: request.listeners.clone(),
            features: request.features.clone(),
            rack: request.rack.clone(),
            fenced: amended.is_none_or(|existing| existing.fenced),
            in_controlled_shutdown: amended.is_some_and(|existing| existing.in_controlled_shutdown),
            is_migrating_zk_broker: false,
            log_dirs: request.log_dirs.clone(),
            cordoned_log_dirs: None,
        };
        records.push(registration.to_record(self.image().metadata_version()).into());
        Ok(Outcome { atomic: false, ..Outcome::atomic(records, registration.epoch) })
    }

    fn check_directories(&self, request: &BrokerRegistrationRequest) -> Result<(), RegisterBrokerError> {
        if !self.image().metadata_version().has_directories() {
            return Ok(());
        }
        if request.log_dirs.is_empty() {
            return Err(RegisterBrokerError::NoDirectories);
        }
        for (i, &directory) in request.log_dirs.iter().enumerate() {
            if u128::from_be_bytes(directory.0) < RESERVED_DIRECTORIES {
                return Err(RegisterBrokerError::ReservedDirectory { directory });
            }
            if request.log_dirs[..i].contains(&directory) {
                return Err(RegisterBrokerError::DuplicateDirectory { directory });
            }
            let others = self.image().cluster.brokers.values().filter(|broker| broker.id != request.id);
            if let Some(other) = others.into_iter().find(|broker| broker.log_dirs.contains(&directory)) {
                return Err(RegisterBrokerError::ForeignDirectory { directory, broker: other.id });
            }
        }
        Ok(())
    }

    fn check_features(&self, request: &BrokerRegistrationRequest) -> Result<(), RegisterBrokerError> {
        if !request.features.contains_key(MetadataVersion::FEATURE) {
            return Err(RegisterBrokerError::NoMetadataVersion);
        }
        for (feature, level) in self.image().features.iter() {
            if !request.features.get(feature).is_some_and(|levels| levels.contains(&level)) {
                return Err(RegisterBrokerError::Feature { feature: feature.to_owned(), level });
            }
        }
        gate::admit(self.image(), &request.features).map_err(RegisterBrokerError::Outdated)
    }

    /// Decides on the registration of a controller. Every controller sends one when it starts, and when the cluster
    /// reaches a level that has such registrations.
    pub fn register_controller(&self, registration: &ControllerRegistration) -> Outcome<()> {
        let known = self.image().cluster.controllers.get(&registration.id);
        let is_news = known.is_none_or(|known| **known != *registration);
        let is_kept = self.image().metadata_version().has_controllers();
        let mut records = Vec::new();
        if is_news && is_kept {
            records = self.restated_configs(known.map(|old| &old.features), &registration.features);
            records.push(registration.to_record().into());
        }
        Outcome { atomic: false, ..Outcome::atomic(records, ()) }
    }

    /// Decides on a heartbeat: the next state of the broker, and the changes to its partitions.
    ///
    /// # Errors
    /// The broker is not registered with this epoch.
    pub fn broker_heartbeat(
        &self,
        request: &BrokerHeartbeatRequest,
        sessions: &Sessions,
    ) -> Result<Outcome<BrokerHeartbeatResponse>, StaleBrokerEpoch> {
        let id = request.broker_id;
        let broker = self.check_epoch(id, request.broker_epoch)?;
        let registered_at = self.registered_at.get(&id).copied().unwrap_or(Offset::ZERO);
        let is_caught_up = request.current_metadata_offset >= registered_at;
        let (want_fence, want_shut_down) = (request.want_fence, request.want_shut_down);
        let state = match (broker.fenced, broker.in_controlled_shutdown) {
            (true, _) => State::Fenced,
            (false, true) => State::ControlledShutdown,
            (false, false) => State::Unfenced,
        };
        // Both decisions rest on the same metadata, and partitions in a failed directory would get this broker as
        // leader.
        let loses_directory = broker.log_dirs.iter().any(|dir| request.offline_log_dirs.contains(dir));
        let next = match state {
            State::Fenced if want_shut_down => State::ShutdownNow,
            State::Fenced if !want_fence && is_caught_up && !loses_directory => State::Unfenced,
            State::Unfenced if want_fence && want_shut_down => State::ShutdownNow,
            State::Unfenced if want_fence => State::Fenced,
            State::Unfenced if want_shut_down && self.leads_anything(id) => State::ControlledShutdown,
            State::Unfenced if want_shut_down => State::ShutdownNow,
            State::ControlledShutdown
                if !self.leads_anything(id) && sessions.may_leave(self.image(), &self.doubted, id) =>
            {
                State::ShutdownNow
            }
            state => state,
        };
        let mut records = Vec::new();
        if next != state {
            match next {
                State::Unfenced => self.unfence(broker, &mut records),
                State::Fenced | State::ShutdownNow => self.fence(broker, &mut records),
                State::ControlledShutdown => self.begin_controlled_shutdown(broker, &mut records),
            }
        }
        self.directories_offline(broker, &request.offline_log_dirs, &mut records);
        if let Some(cordoned) = &request.cordoned_log_dirs
            && self.image().metadata_version().has_cordoned_dirs()
            && !same_set(broker.cordoned_log_dirs.as_deref(), cordoned)
        {
            records.push(
                BrokerRegistrationChangeRecord { cordoned_log_dirs: Some(cordoned.clone()), ..unchanged(broker) }
                    .into(),
            );
        }
        let response = BrokerHeartbeatResponse {
            is_caught_up,
            is_fenced: matches!(next, State::Fenced | State::ShutdownNow),
            should_shut_down: next == State::ShutdownNow,
            is_unreachable: self.is_unreachable(id),
            ..BrokerHeartbeatResponse::default()
        };
        Ok(Outcome { atomic: false, ..Outcome::atomic(records, response) })
    }

    /// The broker, if it is registered with this epoch.
    pub(super) fn check_epoch(&self, id: BrokerId, epoch: i64) -> Result<&BrokerRegistration, StaleBrokerEpoch> {
        match self.image().cluster.broker(id) {
            Some(broker) if broker.epoch == epoch => Ok(broker),
            other => Err(StaleBrokerEpoch { id, epoch, registered: other.map(|broker| broker.epoch) }),
        }
    }

    fn leads_anything(&self, id: BrokerId) -> bool {
        self.partitions_of(id).any(|(_, _, partition)| partition.leader == Some(id))
    }

    fn unfence(&self, broker: &BrokerRegistration, records: &mut Vec<MetadataRecord>) {
        records.push(BrokerRegistrationChangeRecord { fenced: -1, ..unchanged(broker) }.into());
        self.partition_changes(Event::Joins(broker.id), records);
    }

    pub(super) fn fence(&self, broker: &BrokerRegistration, records: &mut Vec<MetadataRecord>) {
        if broker.fenced {
            return;
        }
        self.partition_changes(Event::Leaves(broker.id), records);
        records.push(BrokerRegistrationChangeRecord { fenced: 1, ..unchanged(broker) }.into());
    }

    fn begin_controlled_shutdown(&self, broker: &BrokerRegistration, records: &mut Vec<MetadataRecord>) {
        records.push(BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..unchanged(broker) }.into());
        self.partition_changes(Event::Leaves(broker.id), records);
    }
}

pub(super) fn unchanged(broker: &BrokerRegistration) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord { broker_id: broker.id, broker_epoch: broker.epoch, ..Default::default() }
}

fn same_set(known: Option<&[Uuid]>, told: &[Uuid]) -> bool {
    known.is_some_and(|known| known.iter().all(|dir| told.contains(dir)) && told.iter().all(|dir| known.contains(dir)))
}
