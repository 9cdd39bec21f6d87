//! A client in queries between nodes, and in the admin services.

use std::collections::BTreeMap;

use proto::v2::{ClientType, FilterExpression};
use serde::{Deserialize, Serialize};

/// A client, as seen by one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientReport {
    /// Its id.
    pub client_id: String,
    /// Its language.
    pub language: String,
    /// Its library's version.
    pub version: String,
    /// The address that its requests come from.
    pub address: String,
    /// Whether it connects from another machine without a gateway. Older versions do not report that.
    #[serde(default)]
    pub is_direct: bool,
    /// Its type, by its number in the protocol.
    pub kind: i32,
    /// Its consumer group's name in the catalog.
    pub group: String,
    /// The topics that it reads, by their names in the catalog.
    pub topics: Vec<String>,
    /// The filters for these topics, as type and text, by the topic's name in the catalog.
    pub filters: BTreeMap<String, (i32, String)>,
}

impl ClientReport {
    /// Its type.
    pub fn client_type(&self) -> ClientType {
        ClientType::try_from(self.kind).unwrap_or_default()
    }

    /// The filter for a topic that it reads.
    pub fn filter(&self, topic: &str) -> Option<FilterExpression> {
        let (kind, expression) = self.filters.get(topic)?;
        Some(FilterExpression { r#type: *kind, expression: expression.clone() })
    }
}
