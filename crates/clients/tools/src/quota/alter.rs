//! The plan that sets and removes quotas.

use std::{convert::Infallible, fmt};

use client::Admin;
use metadata::{
    authorizer::Operation::{AlterConfigs, DescribeConfigs},
    image::QuotasImage,
};
use serde_json::json;
use tools_common::{
    Change, Error, Guard, Plan, Progress, RequiredAcl, ResultExt as _, ToJson, Value, failure::is_denied,
};

use super::{Entity, IP, QuotaType, amount, entity_json, format_limit, image};

#[derive(Debug, thiserror::Error)]
pub enum QuotaGuard {
    #[error("{0} has no such quota; see `milena quota list`")]
    NotSet(Entity),
}

impl Guard for QuotaGuard {}

/// A quota type and its new limit. `None` removes the quota.
pub type QuotaEdit = (QuotaType, Option<f64>);

/// Changes some quotas of one entity atomically, and leaves its other quotas alone.
#[derive(Debug)]
pub struct AlterQuotas {
    entity: Entity,
    edits: Vec<QuotaEdit>,
    /// The limit that each edit replaces, if the plan has read them.
    previous: Option<Vec<Option<f64>>>,
}

impl AlterQuotas {
    /// Overwrites the limits whatever they are, which needs no permission to describe them.
    pub fn new(entity: Entity, edits: Vec<QuotaEdit>) -> Result<Self, Error> {
        if edits.iter().any(|(of, _)| (*of == QuotaType::Connection) != entity.part(IP).is_some()) {
            return Err(Error::usage("--connections requires --ip or --default-ip, which support no other quota"));
        }
        Ok(Self { entity, edits, previous: None })
    }

    /// Shows the current limits in the plan and makes it depend on them, if the user may describe them.
    pub async fn with_current_limits(self, admin: &Admin) -> Result<Self, Error> {
        match image(admin).await {
            Ok(image) => Ok(self.based_on(&image)),
            Err(error) if is_denied(&error) => Ok(self),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes those of `types` that the entity has.
    pub async fn remove(admin: &Admin, entity: Entity, types: &[QuotaType]) -> Result<Self, Error> {
        let image = image(admin).await.requires(required_acls(true))?;
        let existing = types.iter().filter(|of| image.get(&entity, of.key()).is_some());
        let edits = existing.map(|of| (*of, None)).collect::<Vec<_>>();
        if edits.is_empty() {
            return Err(QuotaGuard::NotSet(entity).into());
        }
        Ok(Self { entity, edits, previous: None }.based_on(&image))
    }

    fn based_on(self, image: &QuotasImage) -> Self {
        let limits = self.edits.iter().map(|(of, _)| image.get(&self.entity, of.key())).collect();
        Self { previous: Some(limits), ..self }
    }
}

fn required_acls(reads_limits: bool) -> impl Iterator<Item = RequiredAcl> {
    reads_limits.then_some(DescribeConfigs).into_iter().chain([AlterConfigs]).map(RequiredAcl::cluster)
}

impl Plan for AlterQuotas {
    type Warning = Infallible;
    type Event = Infallible;
    type Outcome = AlteredQuotas;

    fn changes(&self) -> Vec<Change> {
        let changes = self.edits.iter().enumerate().map(|(index, &(of, new))| {
            let value = |limit: Option<f64>| limit.map_or(Value::None, |limit| Value::Text(format_limit(of, limit)));
            let old = self.previous.as_ref().map_or(Value::Unknown, |previous| value(previous[index]));
            Change::new(of.key(), old, value(new))
        });
        changes.collect()
    }

    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<AlteredQuotas, Error> {
        let Self { entity, edits, previous } = self;
        let values = edits.iter().map(|(of, limit)| (of.key(), *limit)).collect::<Vec<_>>();
        let result = admin.alter_quotas(&entity.parts().collect::<Vec<_>>(), &values).await;
        result.prefixed(entity.to_string()).requires(required_acls(previous.is_some()))?;
        Ok(AlteredQuotas { entity, edits })
    }
}

#[derive(Debug)]
pub struct AlteredQuotas {
    entity: Entity,
    edits: Vec<QuotaEdit>,
}

impl fmt::Display for AlteredQuotas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let edits = self.edits.iter().map(|(of, limit)| match limit {
            Some(limit) => format!("{} = {}", of.key(), amount(*of, *limit)),
            None => format!("{} removed", of.key()),
        });
        write!(f, "Changed {}: {}", self.entity, edits.collect::<Vec<_>>().join(", "))
    }
}

impl ToJson for AlteredQuotas {
    fn to_json(&self) -> serde_json::Value {
        let changes = self.edits.iter().map(|(of, limit)| (of.key(), *limit)).collect::<serde_json::Value>();
        json!({ "entity": entity_json(&self.entity), "changes": changes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::USER;

    #[test]
    fn a_plan_depends_on_exactly_the_limits_that_it_replaces() {
        const LIMIT: f64 = 1e9;
        let user = |name: &str| Entity::new([(USER, Some(name))]);
        let plan = || AlterQuotas::new(user("ann"), vec![(QuotaType::Produce, Some(1.0))]).unwrap();
        let after = |name: &str, of: QuotaType, limit| {
            let mut image = QuotasImage::default();
            image.set(user("ann"), QuotaType::Produce.key(), Some(LIMIT));
            image.set(user(name), of.key(), limit);
            plan().based_on(&image).fingerprint()
        };
        let shown = after("ann", QuotaType::Produce, Some(LIMIT));
        assert_eq!(shown, after("ann", QuotaType::Fetch, Some(5.0)));
        assert_eq!(shown, after("ann ", QuotaType::Produce, Some(5.0)));
        assert_ne!(shown, after("ann", QuotaType::Produce, Some(LIMIT + 1.0)));
        assert_ne!(shown, after("ann", QuotaType::Produce, None));
        assert!(matches!(plan().changes()[0].old, Value::Unknown));
    }
}
