//! Finds versions by the ids in records.
//!
//! If a topic's records carry the ids of other subjects, a later schema in another context can change how they decode.
//! So can a restore from an export, which does not record permanently deleted ids.

use std::sync::Arc;

use protocol::records::schema_ids::{SchemaId, SubjectNameStrategy as Strategy};

use super::{Guid, State, Version, first_place};
use crate::subject;

impl State {
    /// The versions with an id, also the soft-deleted ones.
    pub(crate) fn with_id<'a>(&'a self, context: &str, id: i32) -> impl Iterator<Item = &'a Arc<Version>> + use<'a> {
        self.with_id_from(context, id, "")
    }

    /// The same from a subject on.
    fn with_id_from<'a>(
        &'a self,
        context: &str,
        id: i32,
        subject: &str,
    ) -> impl Iterator<Item = &'a Arc<Version>> + use<'a> {
        let id = (Arc::<str>::from(context), id);
        let all = self.by_id.range((id.clone(), (Arc::from(subject), i32::MIN))..);
        all.take_while(move |((other, _), _)| *other == id).map(|(_, version)| version)
    }

    /// The versions of all contexts whose digest or GUID this is.
    pub(crate) fn with_hash(&self, hash: Guid) -> impl Iterator<Item = &Arc<Version>> {
        let all = self.by_hash.range((hash, (Arc::default(), i32::MIN), first_place())..);
        all.take_while(move |((other, ..), _)| *other == hash).map(|(_, version)| version)
    }

    pub(crate) fn with_guid(&self, guid: Guid) -> impl Iterator<Item = &Arc<Version>> {
        self.with_hash(guid).filter(move |version| version.content.guid == guid)
    }

    /// The context of an id, as a reader of this subject means it. A subject without a context is in the first one in
    /// which it has the id or has had it: old records would otherwise be read with a stranger's schema.
    fn context_of<'a>(&'a self, id: i32, subject: &'a str) -> &'a str {
        let (context, name) = subject::split(subject);
        let is_meant = |context: &&str| {
            self.of_subject(context, id, name).is_some()
                || self.former_ids.contains(&(subject::join(context, name), id))
        };
        let is_open = context.is_empty() && !name.is_empty();
        // The default context is the first.
        is_open.then(|| self.contexts().find(is_meant)).flatten().unwrap_or(context)
    }

    fn of_subject(&self, context: &str, id: i32, name: &str) -> Option<&Arc<Version>> {
        let subject = subject::join(context, name);
        self.with_id_from(context, id, &subject).next().filter(|version| *version.subject == subject)
    }

    /// A version with an id, as a reader of this subject means it.
    pub(crate) fn find_id(&self, id: i32, subject: &str) -> Option<&Arc<Version>> {
        let context = self.context_of(id, subject);
        self.of_subject(context, id, subject::split(subject).1).or_else(|| self.with_id(context, id).next())
    }

    /// An id that records of a subject may have, and that would mean another schema, or none, if the subject stood for
    /// `new`.
    pub(super) fn id_changed_by_alias(&self, subject: &str, new: &str) -> Option<i32> {
        let old = self.aliased(subject);
        let names = [subject, &old].map(subject::split).into_iter().flat_map(|(context, name)| {
            let contexts = self.contexts().filter(move |one| context.is_empty() || *one == context);
            contexts.map(move |context| subject::join(context, name))
        });
        let names = names.collect::<Vec<_>>();
        let live = names.iter().flat_map(|name| self.versions_of(name, true)).map(|version| version.id);
        let former = self.former_ids.iter().filter(|(own, _)| names.contains(own)).map(|(_, id)| *id);
        let meant = |id, subject| self.find_id(id, subject).map(|version| version.content.guid);
        live.chain(former).find(|id| match (meant(*id, &old), meant(*id, new)) {
            // An id without a schema may get one in the other context.
            (None, None) => self.context_of(*id, &old) != self.context_of(*id, new),
            (old, new) => old != new,
        })
    }

    /// Whether the keys or values of a topic may have an id. Nothing is parsed here, so a subject counts as the name of
    /// a record if it looks like one.
    pub(crate) fn admits(&self, topic: &str, is_key: bool, strategy: Strategy, id: SchemaId) -> bool {
        let start = match strategy {
            Strategy::TopicName => self.aliased(&subject::of_topic(topic, is_key)),
            Strategy::RecordName => String::new(),
            Strategy::TopicRecordName => format!("{topic}-"),
        };
        let fits = |version: &Arc<Version>| match (strategy, version.subject.strip_prefix(&start)) {
            (_, None) => false,
            (Strategy::TopicName, Some(rest)) => rest.is_empty(),
            (Strategy::RecordName, Some(name)) => !name.ends_with("-key") && !name.ends_with("-value"),
            (Strategy::TopicRecordName, Some(name)) => !name.contains('-') && !["key", "value"].contains(&name),
        };
        match id {
            SchemaId::Id(id) => {
                self.with_id_from("", id, &start).take_while(|one| one.subject.starts_with(&start)).any(fits)
            }
            SchemaId::Guid(guid) => self.with_guid(Guid(guid)).any(fits),
        }
    }
}
