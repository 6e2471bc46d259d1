//! What is known about the cluster's topics and their configs.
//!
//! Only the administrator changes them, one change at a time. So each is known, or in doubt between two states.

use protocol::{sorted::SortedMap, types::Uuid};

/// What is known about a topic name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TopicFact {
    /// There is no such topic.
    Absent,
    /// The topic exists. Contains its id, if a response has named it.
    Present(Option<Uuid>),
    /// The result of a creation or deletion is unknown.
    Doubtful,
    /// A mirror creates it, at a time that no client knows.
    Mirrored,
}

/// What is known about the cluster.
#[derive(Debug, Default)]
pub(crate) struct Facts {
    /// By name. Topics that are not listed do not exist.
    pub(crate) topics: SortedMap<String, TopicFact>,
    /// By topic: the possible values of `max.message.bytes`. There are several while a change is in doubt.
    pub(crate) max_message_bytes: SortedMap<String, Vec<i64>>,
    /// By topic: values in requests that were lost on their way. A paused broker may still have such a request, and
    /// forward it to the controller after later ones.
    late: SortedMap<String, Vec<i64>>,
    /// Likewise, the topics in lost requests to create one. Each may create it once, also after it was deleted.
    pub(crate) late_creations: Vec<String>,
    /// Likewise, to delete one. Each may delete one topic of that name, also one that was created later.
    pub(crate) late_deletions: Vec<String>,
    /// The ids of topics whose creation was acknowledged. A late request makes none of these.
    pub(crate) created: Vec<Uuid>,
}

impl Facts {
    /// Compares the topics with those that a node lists. `ended`: no change is in progress any more.
    ///
    /// # Errors
    /// A contradiction.
    pub(crate) fn compare_topics(&mut self, there: &SortedMap<String, Uuid>, ended: bool) -> Result<(), String> {
        for (name, fact) in &mut self.topics {
            let found = there.get(name).copied();
            match (&*fact, found) {
                (TopicFact::Absent, Some(id)) => {
                    let late = self.late_creations.iter().position(|late| late == name);
                    let Some(late) = late.filter(|_| !self.created.contains(&id)) else {
                        return Err(format!("topic {name} was deleted and is there, id {id}"));
                    };
                    self.late_creations.swap_remove(late);
                    *fact = TopicFact::Present(Some(id));
                }
                (TopicFact::Present(known), None) => {
                    return Err(format!("topic {name} (id {known:?}) was acknowledged and is not there"));
                }
                (TopicFact::Present(Some(known)), Some(id)) if *known != id => {
                    return Err(format!("topic {name} has the id {id}, and had {known}"));
                }
                (TopicFact::Present(None), found) => *fact = TopicFact::Present(found),
                (TopicFact::Doubtful, found) if ended => {
                    *fact = found.map_or(TopicFact::Absent, |id| TopicFact::Present(Some(id)));
                }
                _ => {}
            }
        }
        let is_foreign = |name: &str| name.starts_with("__") || crate::mirrors::is_application_topic(name);
        match there.keys().find(|name| !is_foreign(name) && !self.topics.contains_key(*name)) {
            Some(name) => Err(format!("nobody made the topic {name}")),
            None => Ok(()),
        }
    }

    /// Notes that a request to set `max.message.bytes` was lost, and may still be carried out at any time.
    pub(crate) fn setting_is_late(&mut self, topic: &str, value: i64) {
        self.late.entry(topic.to_owned()).or_default().push(value);
    }

    /// Notes that a change of `max.message.bytes` was acknowledged.
    pub(crate) fn setting_is(&mut self, topic: String, value: i64) {
        let late = self.late.get(&topic).into_iter().flatten().copied();
        let possible = std::iter::once(value).chain(late).collect();
        self.max_message_bytes.insert(topic, possible);
    }

    /// Compares a config with the value that a node returns. `ended`: as in [`compare_topics`](Self::compare_topics).
    ///
    /// # Errors
    /// A contradiction.
    pub(crate) fn compare_setting(&mut self, topic: &str, value: i64, ended: bool) -> Result<(), String> {
        let Some(possible) = self.max_message_bytes.get_mut(topic) else { return Ok(()) };
        if !possible.contains(&value) {
            return Err(format!("max.message.bytes of {topic} is {value} and should be {possible:?}"));
        }
        if ended {
            *possible = vec![value];
        }
        Ok(())
    }
}
