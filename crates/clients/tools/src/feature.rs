//! Shows and changes the levels of features, as Kafka's `FeatureCommand` does.

use std::{convert::Infallible, str::FromStr};

use client::{
    Admin,
    admin::{AclEntry, AdminError},
    connection::Feature,
};
use metadata::MetadataVersion;
pub use metadata::controller::update_features::KRAFT_VERSION;
use protocol::ErrorCode;
use serde_json::{Value, json};
use tools_common::{
    AclExt, Change, Error, Guard, List, Operation, Plan, Progress, RequiredAcl, ResultExt as _, ToJson,
    Value as PlanValue, stale,
};

const ELR_VERSION: &str = "eligible.leader.replicas.version";

/// The features that a broker supports, with the levels of the cluster.
pub async fn list(admin: &Admin) -> Result<List<Feature>, AdminError> {
    Ok(List::new("features", admin.features().await?))
}

/// The lowest level if the cluster reports none, as with ZooKeeper.
pub(crate) async fn metadata_version(admin: &Admin) -> Result<MetadataVersion, AdminError> {
    let feature = admin.features().await?.into_iter().find(|feature| feature.name == MetadataVersion::FEATURE);
    Ok(feature.map_or(MetadataVersion::MIN, |feature| MetadataVersion(feature.level)))
}

/// The stored ACLs that allow an address range.
async fn range_grants(admin: &Admin) -> Result<Vec<AclEntry>, Error> {
    let acls = match admin.acls(None).await {
        Err(AdminError::Refused(refusal)) if refusal.code == ErrorCode::SECURITY_DISABLED => Vec::new(),
        acls => acls.requires([RequiredAcl::cluster(Operation::Describe)])?,
    };
    Ok(acls.into_iter().filter(|acl| acl.is_allow() && crate::acl::has_range(acl)).collect())
}

/// A level for people. Those of `metadata.version` also have the name of their release.
#[must_use]
pub fn show_level(feature: &str, level: i16) -> String {
    if feature == MetadataVersion::FEATURE { MetadataVersion(level).to_string() } else { level.to_string() }
}

/// A feature that a user has named, as `NAME=LEVEL` or `NAME`.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub name: String,
    pub level: Option<i16>,
}

impl FromStr for Wanted {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let Some((name, level)) = text.split_once('=') else {
            return Ok(Self { name: text.trim().to_owned(), level: None });
        };
        let (name, level) = (name.trim(), level.trim());
        let of_release = || MetadataVersion::of_release(level).filter(|_| name == MetadataVersion::FEATURE);
        let level = level.parse().ok().filter(|level| *level >= 0).or_else(|| Some(of_release()?.0));
        let level = level.ok_or("specify a level, as in share.version=1, or a release, as in metadata.version=4.3")?;
        Ok(Self { name: name.to_owned(), level: Some(level) })
    }
}

/// The new level of a feature.
#[derive(Debug)]
pub struct Update {
    pub name: String,
    pub from: i16,
    pub to: i16,
}

impl Update {
    fn enables_range_grants(&self) -> bool {
        self.name == MetadataVersion::FEATURE && (self.from + 1..=self.to).contains(&MetadataVersion::ACL_RANGES.0)
    }

    /// What a user has to know before.
    #[must_use]
    pub fn consequence(&self) -> Option<&'static str> {
        let is_upgrade = self.to > self.from;
        match &*self.name {
            KRAFT_VERSION if is_upgrade => Some(
                "kraft.version cannot be downgraded. After the upgrade, replace controller.quorum.voters with \
                 controller.quorum.bootstrap.servers on all nodes.",
            ),
            MetadataVersion::FEATURE if MetadataVersion(self.from).loses_metadata_of(MetadataVersion(self.to)) => Some(
                "This metadata.version upgrade cannot be undone, and nodes that do not support the new level \
                     cannot join.",
            ),
            ELR_VERSION if is_upgrade => {
                Some("min.insync.replicas becomes a cluster-wide config: per-broker values no longer apply.")
            }
            "group.version" if self.to == 0 => Some("Consumers with group.protocol=consumer can no longer join."),
            "share.version" if self.to == 0 => Some("Share groups stop working."),
            "share.version" if self.to == 1 && !is_upgrade => Some("Share groups stop writing dead letters."),
            "streams.version" if self.to == 0 => Some("Applications with group.protocol=streams can no longer join."),
            _ => None,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum FeatureGuard {
    #[error("unknown feature '{0}'; see `milena feature list`")]
    Unknown(String),
    #[error("{0} is specified twice")]
    Duplicate(String),
    #[error("{name} is at level {}; use `milena feature upgrade {name}={to}`", show_level(name, *from))]
    NotADowngrade { name: String, from: i16, to: i16 },
    #[error(
        "{name} is at level {}; `milena feature downgrade {name}={to}` lowers it, unless that is unsafe",
        show_level(name, *from)
    )]
    NotAnUpgrade { name: String, from: i16, to: i16 },
}

impl Guard for FeatureGuard {}

/// New levels that the controller would accept.
#[derive(Debug)]
pub struct FeaturePlan {
    pub updates: Vec<Update>,
    pub is_downgrade: bool,
    /// The ACLs that have had no effect, and grant access at the new `metadata.version`.
    pub activated_acls: Vec<AclEntry>,
    /// Whether the plan is for all features, and leaves out `kraft.version`, which needs changes of the nodes' files.
    pub leaves_kraft_version: bool,
    pub is_applied: bool,
}

impl FeaturePlan {
    /// A feature without a level gets the highest one, or 0 in a downgrade. An upgrade that names none is for all.
    pub async fn new(admin: &Admin, wanted: &[Wanted], is_downgrade: bool) -> Result<Self, Error> {
        let features = admin.features().await?;
        let (mut updates, mut leaves_kraft_version) = (Vec::new(), false);
        for (place, Wanted { name, level }) in wanted.iter().enumerate() {
            let Some(feature) = features.iter().find(|feature| feature.name == *name) else {
                return Err(FeatureGuard::Unknown(name.clone()).into());
            };
            let (from, to) = (feature.level, level.unwrap_or(if is_downgrade { 0 } else { feature.supported_max }));
            if wanted[..place].iter().any(|other| other.name == *name) {
                return Err(FeatureGuard::Duplicate(name.clone()).into());
            }
            if to != from && (to < from) != is_downgrade {
                let name = name.clone();
                return Err(match is_downgrade {
                    true => FeatureGuard::NotADowngrade { name, from, to }.into(),
                    false => FeatureGuard::NotAnUpgrade { name, from, to }.into(),
                });
            }
            updates.push(Update { name: name.clone(), from, to });
        }
        if wanted.is_empty() && !is_downgrade {
            for Feature { name, level, supported_max, .. } in features.into_iter().filter(|f| f.level < f.supported_max)
            {
                if name == KRAFT_VERSION {
                    leaves_kraft_version = true;
                } else {
                    updates.push(Update { name, from: level, to: supported_max });
                }
            }
        }
        updates.retain(|update| update.from != update.to);
        let activated_acls =
            if updates.iter().any(Update::enables_range_grants) { range_grants(admin).await? } else { Vec::new() };
        let plan = Self { updates, is_downgrade, activated_acls, leaves_kraft_version, is_applied: false };
        plan.ask(admin, true).await?;
        Ok(plan)
    }

    async fn ask(&self, admin: &Admin, validate_only: bool) -> Result<(), Error> {
        let levels = self.updates.iter().map(|update| (&*update.name, update.to)).collect::<Vec<_>>();
        if levels.is_empty() {
            return Ok(());
        }
        admin
            .repeating(async || admin.update_features(&levels, self.is_downgrade, validate_only).await)
            .await
            .requires([RequiredAcl::cluster(Operation::Alter)])
    }

    /// Fails if someone has set a different level since the plan was made.
    pub async fn verify(&self, admin: &Admin) -> Result<(), Error> {
        let now = admin.repeating(async || admin.features().await).await?;
        for Update { name, from, to } in &self.updates {
            if now.iter().any(|feature| feature.name == *name && ![*from, *to].contains(&feature.level)) {
                return Err(stale(format!("the level of {name}")));
            }
        }
        Ok(())
    }
}

impl Plan for &mut FeaturePlan {
    type Warning = &'static str;
    type Event = Infallible;
    type Outcome = ();

    fn changes(&self) -> Vec<Change> {
        let level = |level: i16| PlanValue::Count(level.into());
        self.updates.iter().map(|update| Change::new(&update.name, level(update.from), level(update.to))).collect()
    }

    fn warnings(&self) -> Vec<&'static str> {
        self.updates.iter().filter_map(Update::consequence).collect()
    }

    /// Waits until the broker reports the new levels, so that the next command sees them too.
    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<(), Error> {
        self.is_applied = true;
        let result = self.ask(admin, false).await;
        let subject = "some levels may not have been set (see `milena feature list`)";
        result.map_err(|error| Error::request(subject, error))?;
        let mut retry = admin.cluster().retry();
        while let Ok(features) = admin.features().await {
            let is_shown =
                |update: &Update| features.iter().any(|one| one.name == update.name && one.level == update.to);
            if self.updates.iter().all(is_shown) || !retry.again().await {
                break;
            }
        }
        Ok(())
    }
}

impl ToJson for FeaturePlan {
    fn to_json(&self) -> Value {
        let updates = self.updates.iter().map(|update| {
            json!({
                "name": update.name,
                "old_level": update.from,
                "new_level": update.to,
                "consequence": update.consequence(),
            })
        });
        json!({
            "executed": self.is_applied,
            "features": updates.collect::<Value>(),
            "activated_acls": self.activated_acls.iter().map(ToJson::to_json).collect::<Value>(),
        })
    }
}
