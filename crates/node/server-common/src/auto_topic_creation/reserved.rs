//! Topic names that automatic creation leaves to mirrors. A mirror never takes over an existing topic.

use std::sync::Arc;

use metadata::{
    Image,
    image::Configs,
    mirror::{MirrorConfig, Phase},
};
use parking_lot::Mutex;

/// The compiled patterns of the mirrors that are not stopped, and the cluster defaults that they come from.
#[derive(Default)]
pub struct ReservedNames(Mutex<(Arc<Configs>, Vec<MirrorConfig>)>);

impl ReservedNames {
    /// The mirror that will create `topic` if its source has one.
    pub fn mirror_of(&self, image: &Image, topic: &str) -> Option<Arc<str>> {
        let defaults = MirrorConfig::defaults(image)?;
        let (compiled_from, mirrors) = &mut *self.0.lock();
        if !Arc::ptr_eq(compiled_from, defaults) {
            (*compiled_from, *mirrors) = (Arc::clone(defaults), MirrorConfig::all(image));
            mirrors.retain(|mirror| mirror.phase != Phase::Stopped);
        }
        mirrors.iter().find(|mirror| mirror.owns(topic)).map(|mirror| Arc::clone(&mirror.name))
    }
}
