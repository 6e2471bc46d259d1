//! Registers this controller in the metadata. A controller that becomes active writes its registration itself. It has
//! to ask itself only if the level of the cluster had no such registrations then.
//!
//! Source: Kafka `ControllerRegistrationManager`.

use metadata::{Image, config::ServerConfig, controller::features, image::ControllerRegistration};
use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    messages::controller_registration::{self, ControllerRegistrationRequest},
    types::{Monotonic, Uuid},
};
use server_common::{ControllerChannel, RequestSlot};

const LOG_TARGET: &str = "milena_broker::controller::registrar";

/// See the [module](self).
#[derive(Debug)]
pub struct RegistrationManager {
    own: ControllerRegistration,
    slot: Mutex<RequestSlot>,
}

impl RegistrationManager {
    #[must_use]
    pub fn new(own: ControllerRegistration) -> Self {
        Self { own, slot: Mutex::default() }
    }

    fn request(&self) -> ControllerRegistrationRequest<'static> {
        let own = self.own.clone();
        let listeners = own.listeners.into_iter().map(|listener| controller_registration::Listener {
            name: listener.name.into(),
            host: listener.host.into(),
            port: listener.port,
            security_protocol: listener.security_protocol,
        });
        let features = own.features.into_iter().map(|(name, levels)| controller_registration::Feature {
            name: name.into(),
            min_supported_version: *levels.start(),
            max_supported_version: *levels.end(),
        });
        ControllerRegistrationRequest {
            controller_id: own.id,
            incarnation_id: own.incarnation_id,
            zk_migration_ready: own.zk_migration_ready,
            listeners: listeners.collect(),
            features: features.collect(),
        }
    }

    /// Asks the active controller for the registration, unless the metadata have it. Returns whether a response has
    /// arrived.
    pub fn step(&self, channel: ControllerChannel<'_>, image: &Image) -> bool {
        let slot = &mut *self.slot.lock();
        let response = channel.poll_response(slot);
        let has_response = response.is_some();
        if let Some((response, ())) = response {
            let code =
                response.and_then(|response| Ok(response.read::<ControllerRegistrationRequest<'_>>()?.error_code));
            if code != Ok(ErrorCode::NONE) {
                tracing::debug!(
                    target: LOG_TARGET, ?code,
                    "failed to register this controller with the active controller"
                );
            }
            // The metadata show the registration a little later.
            slot.back_off(channel.now());
        }
        let known = image.cluster.controllers.get(&self.own.id);
        if slot.is_ready(channel.now())
            && known.is_none_or(|known| known.incarnation_id != self.own.incarnation_id)
            && image.metadata_version().has_controllers()
            && let Some(pending) = channel.send(self.request())
        {
            slot.send(pending, ());
        }
        has_response
    }

    /// When to call [`step`](Self::step), if nothing happens earlier.
    pub fn retry_at(&self, now: Monotonic) -> Option<Monotonic> {
        let slot = self.slot.lock();
        slot.next_deadline(!slot.is_ready(now))
    }
}

/// The registration of this node's controller.
pub fn controller_registration(config: &ServerConfig, incarnation_id: Uuid) -> ControllerRegistration {
    let listeners = config.advertised_controller_listeners.iter().map(|listener| metadata::image::Listener {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
        security_protocol: listener.protocol.code(),
    });
    ControllerRegistration {
        id: config.node_id,
        incarnation_id,
        zk_migration_ready: false,
        listeners: listeners.collect(),
        features: features::registered(config.unstable_feature_versions),
    }
}
