//! The quotas of clients, and which of them counts for a client.
//!
//! Source: KIP-13, KIP-55, KIP-124, KIP-599, KIP-612; Kafka `ClientQuotasImage`, `ClientQuotaManager`.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr},
};

use protocol::{
    stored::metadata::{ClientQuotaEntityData, ClientQuotaRecord},
    types::Str,
};
use rpds::RedBlackTreeSetSync;

use super::PersistentMap;
use crate::MetadataRecord;

/// The types of the parts of an [`Entity`].
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaType {
    /// The bytes of Produce requests in a second.
    Produce,
    /// The bytes of the answers to consumers in a second.
    Fetch,
    /// The time in handlers; 100 is one thread.
    Request,
    /// The partitions that are created or deleted in a second.
    Mutation,
    /// The connections from an address in a second.
    Connection,
}

impl QuotaType {
    pub const ALL: [Self; 5] = [Self::Produce, Self::Fetch, Self::Request, Self::Mutation, Self::Connection];

    /// Its name in requests and records.
    #[must_use]
    pub const fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::Request => "request_percentage",
            Self::Mutation => "controller_mutation_rate",
            Self::Connection => "connection_creation_rate",
        }
    }

    #[must_use]
    pub fn from_key(key: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|of| of.key() == key)
    }
}

/// Whom a quota is for: the type and the name of each part, sorted. `None` is the default for all names.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entity(Vec<(String, Option<String>)>);

impl Entity {
    pub fn new<T: Into<String>, N: Into<String>>(parts: impl IntoIterator<Item = (T, Option<N>)>) -> Self {
        let mut parts = parts.into_iter().map(|(of, name)| (of.into(), name.map(N::into))).collect::<Vec<_>>();
        // The user comes first.
        parts.sort_by(|one, other| other.cmp(one));
        Self(parts)
    }

    /// The entity that a message or a record names.
    pub fn of<'a, 's: 'a>(parts: impl Iterator<Item = (&'a Str<'s>, &'a Option<Str<'s>>)>) -> Self {
        Self::new(parts.map(|(of, name)| (of.to_text(), name.as_ref().map(Str::to_text))))
    }

    pub fn parts(&self) -> impl ExactSizeIterator<Item = (&str, Option<&str>)> {
        self.0.iter().map(|(of, name)| (&**of, name.as_deref()))
    }

    /// The parts, for a message or a record.
    pub fn list<P>(&self, part: impl Fn(Str<'static>, Option<Str<'static>>) -> P) -> Vec<P> {
        self.0.iter().map(|(of, name)| part(of.clone().into(), name.clone().map(Str::from))).collect()
    }

    /// The name in the part of a type, if it has that part.
    #[must_use]
    pub fn part(&self, of: &str) -> Option<Option<&str>> {
        self.parts().find_map(|(own, name)| (own == of).then_some(name))
    }

    /// The entities whose quotas may count for a client, the strongest first.
    #[must_use]
    pub fn levels(user: &str, client_id: &str) -> [Self; 8] {
        let (named, default) = ((USER, Some(user)), (USER, None));
        let (client, any) = ((CLIENT_ID, Some(client_id)), (CLIENT_ID, None));
        [
            Self::new([named, client]),
            Self::new([named, any]),
            Self::new([named]),
            Self::new([default, client]),
            Self::new([default, any]),
            Self::new([default]),
            Self::new([client]),
            Self::new([any]),
        ]
    }

    /// The address in it. Apache Kafka also looks up host names; Milena knows only `localhost`.
    #[must_use]
    pub fn address(&self) -> Option<IpAddr> {
        match self.part(IP)?? {
            "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
            name => name.parse().ok().map(|address: IpAddr| address.to_canonical()),
        }
    }

    /// The record that sets a quota of this entity, or removes it.
    #[must_use]
    pub fn record(&self, key: &str, value: Option<f64>) -> MetadataRecord {
        let entity = self.list(|entity_type, entity_name| ClientQuotaEntityData { entity_type, entity_name });
        let (value, remove) = (value.unwrap_or(0.0), value.is_none());
        ClientQuotaRecord { entity, key: key.to_owned().into(), value, remove }.into()
    }
}

/// Such as `user etl with the default client id`.
impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (of, name)) in self.parts().enumerate() {
            let of = match of {
                CLIENT_ID => "client id",
                IP => "address",
                other => other,
            };
            f.write_str(if at > 0 { " with " } else { "" })?;
            match name {
                Some(name) => write!(f, "{of} {name}")?,
                None => write!(f, "the default {of}")?,
            }
        }
        Ok(())
    }
}

/// All quotas.
#[derive(Clone, Debug, Default)]
pub struct QuotasImage {
    values: PersistentMap<(Entity, String), f64>,
    /// An address has many spellings.
    addresses: RedBlackTreeSetSync<(IpAddr, Entity)>,
}

impl PartialEq for QuotasImage {
    fn eq(&self, other: &Self) -> bool {
        self.values == other.values
    }
}

impl QuotasImage {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Whether both are copies of one image. Others may be equal, too.
    #[must_use]
    pub fn is_copy_of(&self, other: &Self) -> bool {
        self.values.ptr_eq(&other.values)
    }

    /// Each quota, with its key. Those of an entity follow each other.
    pub fn iter(&self) -> impl Iterator<Item = (&Entity, &str, f64)> {
        self.values.iter().map(|((entity, key), value)| (entity, &**key, *value))
    }

    #[must_use]
    pub fn get(&self, entity: &Entity, key: &str) -> Option<f64> {
        self.values.get(&(entity.clone(), key.to_owned())).copied()
    }

    /// The quota that counts for a client, and whose it is.
    #[must_use]
    pub fn find(&self, of: QuotaType, user: &str, client_id: &str) -> Option<(Entity, f64)> {
        self.first(of, Entity::levels(user, client_id))
    }

    /// The same for the connections from an address.
    #[must_use]
    pub fn find_for_address(&self, address: IpAddr) -> Option<(Entity, f64)> {
        self.first(QuotaType::Connection, self.levels_of_address(address))
    }

    /// The entities whose quotas may count for an address, the strongest first.
    #[must_use]
    pub fn levels_of_address(&self, address: IpAddr) -> Vec<Entity> {
        let address = address.to_canonical();
        let named = self.addresses.range((address, Entity::default())..).take_while(|(own, _)| *own == address);
        named.map(|(_, entity)| entity.clone()).chain([Entity::new([(IP, None::<&str>)])]).collect()
    }

    fn first(&self, of: QuotaType, levels: impl IntoIterator<Item = Entity>) -> Option<(Entity, f64)> {
        levels.into_iter().find_map(|entity| self.get(&entity, of.key()).map(|limit| (entity, limit)))
    }

    /// Sets a quota, or removes it.
    pub fn set(&mut self, entity: Entity, key: &str, value: Option<f64>) {
        if let Some(address) = entity.address().filter(|_| key == QuotaType::Connection.key()) {
            match value {
                Some(_) => self.addresses.insert_mut((address, entity.clone())),
                None => _ = self.addresses.remove_mut(&(address, entity.clone())),
            }
        }
        match value {
            Some(value) => self.values.insert((entity, key.to_owned()), value),
            None => _ = self.values.remove(&(entity, key.to_owned())),
        }
    }

    pub(super) fn replay(&mut self, record: &ClientQuotaRecord<'_>) {
        let entity = Entity::of(record.entity.iter().map(|part| (&part.entity_type, &part.entity_name)));
        self.set(entity, &record.key.to_text(), (!record.remove).then_some(record.value));
    }

    pub(super) fn write(&self, records: &mut Vec<MetadataRecord>) {
        records.extend(self.iter().map(|(entity, key, value)| entity.record(key, Some(value))));
    }
}
