use serde::Serialize;

/// The active feature level and the levels that each node supports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Upgrade {
    /// The active feature level.
    pub feature_level: u32,
    /// The newest level that any node knows: what the level can be raised to once all know it.
    pub newest_level: u32,
    /// The nodes of the cluster.
    pub nodes: Vec<NodeLevels>,
    /// Features of the levels above the active one, as far as the responding node knows them.
    pub features: Vec<LevelFeature>,
}

/// Which feature levels a node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct NodeLevels {
    /// Its name.
    pub name: String,
    /// Holdfast version of the node; empty if unknown.
    pub version: String,
    /// The oldest level with which it works; 0 where it does not say.
    pub oldest_level: u32,
    /// The newest one.
    pub newest_level: u32,
    /// Why this node blocks raising the level; `None` if it does not.
    pub holds_back: Option<String>,
}

/// Something that a level switches on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LevelFeature {
    /// The level.
    pub level: u32,
    /// Human-readable description.
    pub what: String,
}
