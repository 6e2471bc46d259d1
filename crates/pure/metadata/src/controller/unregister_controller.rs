//! UnregisterController: removes the registration of a controller that has left the quorum.
//!
//! A controller that is still running registers again.
//!
//! Source: KIP-1312; Kafka `ClusterControlManager.unregisterController`.

use protocol::{ErrorCode, stored::metadata::UnregisterControllerRecord};

use super::{Controller, Outcome};

/// Why a controller stays registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnregisterControllerError {
    #[error("Controller {0} is a voter. Remove it from the quorum first.")]
    Voter(i32),
    #[error("Unregistering a controller requires metadata.version 4.4-IV2.")]
    MetadataVersion,
    #[error("Controller ID {0} is not currently registered.")]
    NotRegistered(i32),
}

impl UnregisterControllerError {
    /// Kafka's code.
    #[must_use]
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Voter(_) => ErrorCode::INVALID_REQUEST,
            Self::MetadataVersion => ErrorCode::UNSUPPORTED_VERSION,
            Self::NotRegistered(_) => ErrorCode::CONTROLLER_ID_NOT_REGISTERED,
        }
    }
}

impl Controller {
    /// Decides on UnregisterController.
    ///
    /// # Errors
    /// See [`UnregisterControllerError`].
    pub fn unregister_controller(&self, id: i32) -> Result<Outcome<()>, UnregisterControllerError> {
        if !self.image().metadata_version().has_controller_unregistration() {
            Err(UnregisterControllerError::MetadataVersion)
        } else if id == self.node_id || self.voters.contains(&id) {
            Err(UnregisterControllerError::Voter(id))
        } else if !self.image().cluster.controllers.contains_key(&id) {
            Err(UnregisterControllerError::NotRegistered(id))
        } else {
            Ok(Outcome::atomic(vec![UnregisterControllerRecord { controller_id: id }.into()], ()))
        }
    }
}
