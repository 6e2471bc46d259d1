//! `meta.properties`: the cluster and node that a log directory belongs to.
//!
//! This is a Java properties file. Version 1 has `cluster.id`, `node.id` and, since Kafka 3.7, `directory.id`. Version
//! 0, from the time of ZooKeeper, has `broker.id` and no directory id. The order of lines and comments do not matter.
//!
//! Source: Kafka `MetaProperties`; KIP-631, KIP-858.

use std::{fmt::Write as _, path::Path};

use protocol::{
    sorted::SortedMap,
    types::{BrokerId, Uuid},
};

use super::LogDirError;

/// The content of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// The id of the cluster: usually 22 characters, but any text in old clusters.
    pub cluster_id: String,
    /// The node's id.
    pub node_id: BrokerId,
    /// The directory's id; `None` before Kafka 3.7.
    pub directory_id: Option<Uuid>,
}

/// Why a `meta.properties` is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaPropertiesError {
    /// It is not UTF-8.
    #[error("the file is not valid UTF-8")]
    NotText,
    /// A property is missing.
    #[error("{key} is missing")]
    Missing {
        /// Its name.
        key: &'static str,
    },
    /// A property has an invalid value.
    #[error("{key} cannot be {value:?}")]
    Value {
        /// Its name.
        key: &'static str,
        /// Its value.
        value: String,
    },
}

impl MetaProperties {
    /// The file's name.
    pub const FILE_NAME: &str = "meta.properties";

    /// Formats the file in version 1.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut text = format!("#\nnode.id={}\n", self.node_id);
        if let Some(directory_id) = self.directory_id {
            writeln!(text, "directory.id={directory_id}").expect("a String takes everything");
        }
        write!(text, "version=1\ncluster.id={}\n", self.cluster_id).expect("a String takes everything");
        text
    }

    /// Checks that the directory at `path` belongs to this node, and to this cluster if it is known.
    ///
    /// # Errors
    /// [`LogDirError::OtherNode`], [`LogDirError::OtherCluster`].
    pub fn check(&self, path: &Path, node_id: BrokerId, cluster_id: Option<&str>) -> Result<(), LogDirError> {
        if self.node_id != node_id {
            return Err(LogDirError::OtherNode { path: path.to_owned(), found: self.node_id, expected: node_id });
        }
        match cluster_id.filter(|expected| *expected != self.cluster_id) {
            Some(expected) => {
                let (found, expected) = (self.cluster_id.clone(), expected.to_owned());
                Err(LogDirError::OtherCluster { path: path.to_owned(), found, expected })
            }
            None => Ok(()),
        }
    }

    /// Parses the file.
    ///
    /// # Errors
    /// A property is missing or invalid.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, MetaPropertiesError> {
        let text = std::str::from_utf8(bytes).map_err(|_| MetaPropertiesError::NotText)?;
        let properties: SortedMap<&str, &str> = text
            .lines()
            .map(str::trim)
            .filter(|line| !line.starts_with(['#', '!']))
            .filter_map(|line| line.split_once('=').map(|(key, value)| (key.trim_end(), value.trim_start())))
            .collect();
        let get = |key| properties.get(key).copied().ok_or(MetaPropertiesError::Missing { key });
        let wrong = |key, value: &str| MetaPropertiesError::Value { key, value: value.to_owned() };
        let id_key = match get("version")? {
            "1" => "node.id",
            "0" => "broker.id",
            other => return Err(wrong("version", other)),
        };
        let id = get(id_key)?;
        let node_id = id.parse().ok().filter(|id| *id >= 0).ok_or_else(|| wrong(id_key, id))?;
        let directory_id = match properties.get("directory.id") {
            Some(id) => Some(id.parse().map_err(|_| wrong("directory.id", id))?),
            None => None,
        };
        let cluster_id = get("cluster.id")?.to_owned();
        Ok(Self { cluster_id, node_id: BrokerId(node_id), directory_id })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_apache_kafka_is_read_and_ours_has_the_same_properties() {
        let theirs = "#\n#Tue Nov 24 01:00:00 UTC 2026\nnode.id=1\ndirectory.id=AAAAAAAAAAAAAAAAAAAAAQ\nversion=1\ncluster.id=4L6g3nShT-eMCtK--X86sw\n";
        let meta = MetaProperties::from_bytes(theirs.as_bytes()).unwrap();
        assert_eq!(
            meta,
            MetaProperties {
                cluster_id: "4L6g3nShT-eMCtK--X86sw".into(),
                node_id: BrokerId(1),
                directory_id: Some(Uuid::ONE),
            }
        );
        assert_eq!(MetaProperties::from_bytes(meta.to_text().as_bytes()), Ok(meta));
    }

    #[test]
    fn a_file_that_makes_no_sense_says_what_does_not() {
        let error = |text: &str| MetaProperties::from_bytes(text.as_bytes()).unwrap_err().to_string();
        assert_eq!(error(""), "version is missing");
        assert_eq!(error("version=1\ncluster.id=a"), "node.id is missing");
        assert_eq!(error("version=2"), "version cannot be \"2\"");
        assert_eq!(error("version=1\nnode.id=-1\ncluster.id=a"), "node.id cannot be \"-1\"");
    }
}
