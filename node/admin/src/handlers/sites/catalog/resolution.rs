//! Takes the other site's entries. Where this site has changed one's rights, both first keep the narrower ones.

use std::collections::BTreeMap;

use api_s3::documents::Policy;
use node_identity::narrowing::is_deny;
use raft_machine::teams;
use raft_types::pair::catalog::{CatalogRequest, Indexed, Put, Verdict};
use raft_types::teams::EntityRecord;

use super::super::channel::{Channel, internal};
use super::exchange::call;
use super::export::Subject;
use super::store::Site;
use crate::base::error::Error;

/// An entry needs up to three rounds to narrow and one to be copied. The others absorb concurrent changes.
const ROUNDS: usize = 6;

impl Site<'_> {
    /// Returns the entries that still differ, each with the reason.
    pub(super) async fn give_way(
        self,
        channel: &Channel,
        disputed: Vec<Indexed>,
    ) -> Result<BTreeMap<String, String>, Error> {
        let unsettled = |other: &Indexed| (other.name.clone(), "it keeps changing; try again".to_owned());
        let mut open = BTreeMap::from_iter(disputed.iter().map(unsettled));
        let mut merged = BTreeMap::<String, u64>::new();
        for round in 0..ROUNDS {
            for Indexed { name, exists, .. } in &disputed {
                if !open.contains_key(name) || round == 0 && !exists {
                    continue;
                }
                if !exists && let Some(member) = Box::pin(self.denied_member(name)).await? {
                    let why = format!("{member} would lose a Deny; detach it here first");
                    open.insert(name.clone(), why);
                    continue;
                }
                let replaces = merged.get(name).copied();
                match Box::pin(self.request(channel, name, replaces)).await {
                    Ok(None) => {
                        open.remove(name);
                    }
                    Ok(Some(content)) => {
                        merged.insert(name.clone(), content);
                    }
                    Err(error @ Error::Unavailable(_)) => return Err(error),
                    Err(error) => {
                        open.insert(name.clone(), error.to_string());
                    }
                }
            }
        }
        Ok(open)
    }

    /// A user, group or role that gets a Deny through this entry. A disputed one copies the Deny and leaves.
    async fn denied_member(self, name: &str) -> Result<Option<String>, Error> {
        let Some(Subject::Group(key) | Subject::Policy(key)) = Subject::parse(name) else {
            return Ok(None);
        };
        let state = self.service.entities().await?;
        let has_deny = teams::reachable(&state.all, vec![key.clone()])
            .into_values()
            .flat_map(EntityRecord::active_documents)
            .any(|document| Policy::json_statements(&document.text).iter().any(is_deny));
        if !has_deny {
            return Ok(None);
        }
        let members = state.describe(&key)?.used_by;
        Ok(members.first().map(|one| format!("{}/{}", one.kind, one.name)))
    }

    /// Requests an entry. Unless it was copied, returns the id of the content to which the other site has narrowed it.
    async fn request(
        self,
        channel: &Channel,
        name: &str,
        replaces: Option<u64>,
    ) -> Result<Option<u64>, Error> {
        let (_, mut item) = self.read(name).await?;
        item.row.ticket = Some(getrandom::u64().map_err(internal)?);
        self.commit(&mut item, Vec::new()).await?;
        let request = CatalogRequest::Resend(Put {
            name: name.to_owned(),
            replaces,
            ticket: item.row.ticket,
            ..Put::default()
        });
        let verdict = call::<Verdict>(channel, request).await;
        let (_, mut stored) = self.read(name).await?;
        if stored.row.ticket.take().is_some() {
            self.commit(&mut stored, Vec::new()).await?;
        }
        Ok(verdict?.differs.then_some(item.content_id()))
    }
}
