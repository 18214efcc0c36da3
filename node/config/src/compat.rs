//! Superseded items of release 0.3.0. Each converts and delegates.

use raft_types::Feature;

use crate::ClusterSettings;

impl ClusterSettings {
    /// The features of levels 2 to 5 that must be enabled, because earlier releases reject these settings.
    pub fn features(&self) -> Vec<Feature> {
        to_released(self.required_features(), Feature::ALL)
    }

    /// Like [`features`](Self::features), from level 6 on.
    pub fn features_v2(&self) -> Vec<Feature> {
        to_released(self.required_features(), Feature::ALL)
    }
}

/// Converts the features that `released` lists, and drops the others.
fn to_released<T: Copy + Into<current::Feature>>(features: Vec<current::Feature>, released: &[T]) -> Vec<T> {
    let convert = |feature: current::Feature| {
        released
            .iter()
            .copied()
            .find(|old| feature == Into::<current::Feature>::into(*old))
    };
    features.into_iter().filter_map(convert).collect()
}
