//! What a broker supports: the versions of its APIs, and the features of its cluster.

use protocol::{api::ApiKey, messages::api_versions::ApiVersionsResponse, sorted::SortedMap};

/// The APIs and features of a broker, from the start of the connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions {
    ranges: SortedMap<i16, (i16, i16)>,
    features: Vec<Feature>,
}

/// A feature of the cluster (KIP-584).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Feature {
    /// Its name, such as `metadata.version`.
    pub name: String,
    /// The finalized level; 0 means off.
    pub level: i16,
    /// The lowest level that the broker supports.
    pub supported_min: i16,
    /// The highest level that the broker supports.
    pub supported_max: i16,
}

impl Versions {
    /// Converts a response.
    #[must_use]
    pub fn of(response: &ApiVersionsResponse<'_>) -> Self {
        let level = |name| {
            let mut finalized = response.finalized_features.iter();
            finalized.find(|feature| feature.name == name).map_or(0, |feature| feature.max_version_level)
        };
        let mut features: Vec<Feature> = response
            .supported_features
            .iter()
            .map(|feature| Feature {
                name: feature.name.to_text().into_owned(),
                level: level(feature.name.clone()),
                supported_min: feature.min_version,
                supported_max: feature.max_version,
            })
            .collect();
        features.sort_by(|a, b| a.name.cmp(&b.name));
        let range =
            |api: &protocol::messages::api_versions::ApiVersion| (api.api_key, (api.min_version, api.max_version));
        Self { ranges: response.api_keys.iter().map(range).collect(), features }
    }

    /// The lowest and highest version of an API; `None` if the broker does not support it.
    #[must_use]
    pub fn range(&self, api: ApiKey) -> Option<(i16, i16)> {
        self.ranges.get(&api.0).copied()
    }

    /// All APIs with their lowest and highest versions, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (ApiKey, i16, i16)> {
        self.ranges.iter().map(|(&key, &(min, max))| (ApiKey(key), min, max))
    }

    /// The features, sorted by name.
    #[must_use]
    pub fn features(&self) -> &[Feature] {
        &self.features
    }
}
