//! The requests to the controller. They are messages of the protocol, so it makes no difference which node sends them.
//!
//! A request decides on records ([`Decide::decide`]). Once they are appended, it may note facts that are not in the log
//! ([`Decide::note`]). [`Refuse::refuse`] answers a request that is refused as a whole.

use protocol::{
    ErrorCode,
    messages::{
        allocate_producer_ids::{AllocateProducerIdsRequest, AllocateProducerIdsResponse},
        alter_configs::AlterConfigsRequest,
        alter_partition::AlterPartitionRequest,
        alter_partition_reassignments::AlterPartitionReassignmentsRequest,
        assign_replicas_to_dirs::AssignReplicasToDirsRequest,
        broker_heartbeat::BrokerHeartbeatRequest,
        broker_registration::{BrokerRegistrationRequest, BrokerRegistrationResponse},
        controller_registration::{ControllerRegistrationRequest, ControllerRegistrationResponse},
        create_partitions::CreatePartitionsRequest,
        create_topics::CreateTopicsRequest,
        delete_topics::DeleteTopicsRequest,
        elect_leaders::ElectLeadersRequest,
        incremental_alter_configs::IncrementalAlterConfigsRequest,
        unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse},
        unregister_controller::{UnregisterControllerRequest, UnregisterControllerResponse},
        update_features::UpdateFeaturesRequest,
    },
    types::{Monotonic, Offset, ProducerId, Uuid},
};

use super::{
    Controller, Mutations, Outcome, Refuse,
    brokers::{self, Former},
    sessions::Sessions,
};
use crate::image::{ControllerRegistration, Listener};

/// What a decision may depend on beside the metadata.
pub struct Circumstances<'a> {
    /// Generates a new id: never zero, and never the same one twice.
    pub ids: &'a mut dyn FnMut() -> Uuid,
    /// The offset that the next record will have.
    pub log_end: Offset,
    /// The present time.
    pub now: Monotonic,
    /// The id of the process that decides.
    pub incarnation_id: Uuid,
    /// The brokers that have sent a heartbeat lately.
    pub sessions: &'a Sessions,
    /// How many partitions the client may create or delete. The decision notes how many it does.
    pub mutations: &'a mut Mutations,
}

/// A request that the controller decides on.
pub trait Decide: Refuse {
    /// The records to write, and the response to send once they are committed.
    fn decide(&self, controller: &Controller, around: Circumstances<'_>) -> Outcome<Self::Response>;

    /// Notes which brokers the controller has heard from, after the decision was appended. `log_end` is the offset that
    /// the next record will have then.
    fn note(&self, _response: &Self::Response, _log_end: Offset, _now: Monotonic, _sessions: &mut Sessions) {}
}

impl Decide for CreateTopicsRequest<'_> {
    fn decide(&self, controller: &Controller, around: Circumstances<'_>) -> Outcome<Self::Response> {
        controller.create_topics(self, around.ids, around.mutations)
    }
}

impl Decide for DeleteTopicsRequest<'_> {
    fn decide(&self, controller: &Controller, around: Circumstances<'_>) -> Outcome<Self::Response> {
        controller.delete_topics(self, around.mutations)
    }
}

impl Decide for CreatePartitionsRequest<'_> {
    fn decide(&self, controller: &Controller, around: Circumstances<'_>) -> Outcome<Self::Response> {
        controller.create_partitions(self, around.mutations)
    }
}

impl Decide for AlterConfigsRequest<'_> {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        controller.alter_configs(self)
    }
}

impl Decide for IncrementalAlterConfigsRequest<'_> {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        controller.incremental_alter_configs(self)
    }
}

impl Decide for AlterPartitionReassignmentsRequest<'_> {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        controller.alter_partition_reassignments(self)
    }
}

impl Decide for ElectLeadersRequest<'_> {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        let decided = controller.elect_leaders(self);
        decided.unwrap_or_else(|error| self.refused(ErrorCode::INVALID_REQUEST, &error.to_string()))
    }
}

impl Decide for UpdateFeaturesRequest<'_> {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        controller.update_features(self).unwrap_or_else(|error| Outcome::atomic(Vec::new(), error.answer()))
    }
}

impl Decide for UnregisterBrokerRequest {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        match controller.unregister_broker(self.broker_id) {
            Ok(outcome) => outcome.map(|()| UnregisterBrokerResponse { error_message: None, ..Default::default() }),
            Err(error) => self.refused(error.code(), &error.to_string()),
        }
    }

    fn note(&self, response: &Self::Response, _: Offset, _: Monotonic, sessions: &mut Sessions) {
        if response.error_code == ErrorCode::NONE {
            sessions.left(self.broker_id);
        }
    }
}

impl Decide for UnregisterControllerRequest {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        match controller.unregister_controller(self.controller_id) {
            Ok(outcome) => outcome.map(|()| UnregisterControllerResponse { error_message: None, ..Default::default() }),
            Err(error) => self.refused(error.code(), &error.to_string()),
        }
    }
}

impl Decide for ControllerRegistrationRequest<'_> {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        if !controller.image().metadata_version().has_controllers() {
            return self.refused(
                ErrorCode::UNSUPPORTED_VERSION,
                "The cluster's metadata.version does not support controller registration.",
            );
        }
        let listeners = self.listeners.iter().map(|listener| Listener {
            name: listener.name.to_text().into_owned(),
            host: listener.host.to_text().into_owned(),
            port: listener.port,
            security_protocol: listener.security_protocol,
        });
        let features = self.features.iter().map(|feature| {
            (feature.name.to_text().into_owned(), feature.min_supported_version..=feature.max_supported_version)
        });
        let registration = ControllerRegistration {
            id: self.controller_id,
            incarnation_id: self.incarnation_id,
            // Since Kafka 4.0 there is no migration from ZooKeeper.
            zk_migration_ready: false,
            listeners: listeners.collect(),
            features: features.collect(),
        };
        let outcome = controller.register_controller(&registration);
        outcome.map(|()| ControllerRegistrationResponse { error_message: None, ..Default::default() })
    }
}

impl Decide for BrokerRegistrationRequest<'_> {
    fn decide(&self, controller: &Controller, around: Circumstances<'_>) -> Outcome<Self::Response> {
        if self.is_migrating_zk_broker {
            let message = "Migrating brokers from ZooKeeper is not supported since Kafka 4.0.";
            return self.refused(ErrorCode::BROKER_ID_NOT_REGISTERED, message);
        }
        // A broker in this process has the log directory to itself. Another process with its id may have a copy.
        let former = match self.incarnation_id == around.incarnation_id {
            true => Former::Gone,
            false => around.sessions.former(controller.image(), self.broker_id, around.now),
        };
        match controller.register_broker(&registration(self), former, around.log_end) {
            Ok(outcome) => {
                outcome.map(|broker_epoch| BrokerRegistrationResponse { broker_epoch, ..Default::default() })
            }
            Err(error) => self.refused(error.code(), &error.to_string()),
        }
    }

    fn note(&self, response: &Self::Response, _: Offset, now: Monotonic, sessions: &mut Sessions) {
        if response.error_code == ErrorCode::NONE {
            sessions.registered(self.broker_id, response.broker_epoch, now);
        }
    }
}

impl Decide for BrokerHeartbeatRequest {
    fn decide(&self, controller: &Controller, around: Circumstances<'_>) -> Outcome<Self::Response> {
        let decided = controller.broker_heartbeat(self, around.sessions);
        decided.unwrap_or_else(|error| self.refused(error.code(), &error.to_string()))
    }

    fn note(&self, response: &Self::Response, log_end: Offset, now: Monotonic, sessions: &mut Sessions) {
        if response.error_code != ErrorCode::NONE {
            return;
        }
        if response.should_shut_down {
            sessions.left(self.broker_id);
            return;
        }
        sessions.heard(self.broker_id, self.broker_epoch, self.current_metadata_offset, log_end, now);
        if self.want_shut_down {
            sessions.leaving(self.broker_id, Offset(log_end.0 - 1));
        }
    }
}

impl Decide for AlterPartitionRequest {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        controller.alter_partition(self).unwrap_or_else(|error| self.refused(error.code(), &error.to_string()))
    }
}

impl Decide for AllocateProducerIdsRequest {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        match controller.allocate_producer_ids(self.broker_id, self.broker_epoch) {
            Ok(outcome) => outcome.map(|ids| AllocateProducerIdsResponse {
                producer_id_start: ProducerId(ids.start),
                producer_id_len: i32::try_from(ids.end - ids.start).expect("a block is small"),
                ..AllocateProducerIdsResponse::default()
            }),
            Err(error) => self.refused(error.code(), &error.to_string()),
        }
    }
}

impl Decide for AssignReplicasToDirsRequest {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        if !controller.image().metadata_version().has_directories() {
            return self.refused(
                ErrorCode::UNSUPPORTED_VERSION,
                "The cluster's metadata.version does not support log directory assignment.",
            );
        }
        controller.assign_replicas_to_dirs(self).unwrap_or_else(|error| self.refused(error.code(), &error.to_string()))
    }
}

/// Converts the message in which a broker registers.
fn registration(request: &BrokerRegistrationRequest<'_>) -> brokers::BrokerRegistrationRequest {
    let listeners = request.listeners.iter().map(|listener| Listener {
        name: listener.name.to_text().into_owned(),
        host: listener.host.to_text().into_owned(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    });
    let features = request.features.iter().map(|feature| {
        (feature.name.to_text().into_owned(), feature.min_supported_version..=feature.max_supported_version)
    });
    brokers::BrokerRegistrationRequest {
        id: request.broker_id,
        incarnation_id: request.incarnation_id,
        listeners: listeners.collect(),
        features: features.collect(),
        rack: request.rack.as_ref().map(|rack| rack.to_text().into_owned()),
        log_dirs: request.log_dirs.clone(),
        previous_epoch: request.previous_broker_epoch,
    }
}
