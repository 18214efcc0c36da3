use serde::Serialize;

/// The active feature level and the levels that each node supports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Upgrade {
    /// The active feature level.
    pub feature_level: u32,
    /// The newest level that any node supports. It can be activated once all nodes support it.
    pub newest_level: u32,
    /// The nodes of the cluster.
    pub nodes: Vec<NodeLevels>,
    /// Features of the levels above the active one, as far as the responding node knows them.
    pub features: Vec<LevelFeature>,
}

/// The feature levels that a node supports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct NodeLevels {
    /// Its name.
    pub name: String,
    /// Holdfast version of the node; empty if unknown.
    pub version: String,
    /// The oldest supported level; 0 if not reported.
    pub oldest_level: u32,
    /// The newest supported level.
    pub newest_level: u32,
    /// Why this node blocks raising the level; `None` if it does not.
    pub holds_back: Option<String>,
}

/// A feature that a level enables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LevelFeature {
    /// The level.
    pub level: u32,
    /// Human-readable description.
    pub what: String,
}
