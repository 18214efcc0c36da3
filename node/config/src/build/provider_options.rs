//! The keys of `Feature::ProviderOptions`.

use crate::schema::RootKeys;
use crate::schema::storage::BackendKeys;
use crate::values::provider::Provider;

pub(super) fn needs_feature(root: &RootKeys) -> bool {
    root.backends.iter().any(|backend| backend_needs_feature(backend))
        || root.buckets.iter().any(|bucket| bucket.stored_form.is_given())
}

fn backend_needs_feature(backend: &BackendKeys) -> bool {
    let limited = backend
        .request_limits
        .iter()
        .filter_map(|class| class.operations.as_deref());
    let mut operations = limited.chain(backend.unmetered.as_deref()).flatten();
    operations.any(|name| name == "GetParts")
        || matches!(*backend.provider, Some(Provider::E2 | Provider::Ibm))
}
