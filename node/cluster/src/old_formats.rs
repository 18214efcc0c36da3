//! Reads what only earlier releases have stored. Each module is named for the last release that wrote its format.

pub(crate) mod v0_6 {
    use node_config::ClusterSettings;

    /// Whether `key` is a `create_buckets` that one side spells out and the other has by default. That release wrote it
    /// for each user that the other site of a pair changed.
    pub(crate) fn is_implied(key: &str, present: &ClusterSettings, file: &ClusterSettings) -> bool {
        let name = key
            .strip_prefix("users[")
            .and_then(|rest| rest.strip_suffix("].create_buckets"));
        let creation = |settings: &ClusterSettings| {
            let user = settings
                .users
                .iter()
                .find(|user| Some(user.name.as_str()) == name);
            user.map(|user| user.creation)
        };
        name.is_some() && creation(file).is_some_and(|wanted| creation(present) == Some(wanted))
    }
}
