//! The protected window of a site pair, and the return of a bucket's own.

use raft_types::history::{HistoryChange, ImposedWindow, SiteWindow, Window};
use raft_types::pair::PairState;
use raft_types::{BucketId, Feature, Outcome, Rejection};

use super::{Model, No};

impl Model {
    fn is_receiving(&self) -> bool {
        self.pair.as_ref().is_some_and(|pair| pair.state.receives())
    }

    pub(super) fn protect(&mut self, bucket: BucketId) -> Result<(), No> {
        if !self.follows_site(bucket) {
            return Ok(());
        }
        let before = self.history_mut(bucket).settings.clone();
        if self.sites[&bucket].is_protected && before.site_window != Some(SiteWindow::Own) {
            return Ok(());
        }
        self.site_mut(bucket).is_protected = true;
        let least = self.pair.as_ref().map_or(0, |pair| pair.history_millis);
        let window = Window {
            millis: least.max(before.window_millis),
            is_protected: true,
        };
        self.change_history(bucket, &HistoryChange::SetWindow(window))?;
        let imposed = match before.site_window {
            Some(SiteWindow::Imposed(earlier)) => earlier,
            _ => ImposedWindow {
                own: before.has_own_window.then(|| before.window()),
                last_loss: None,
            },
        };
        if self.has(Feature::SiteWindows) {
            self.history_mut(bucket).settings.site_window = Some(SiteWindow::Imposed(imposed));
        }
        Ok(())
    }

    pub(super) fn note_new_window(&mut self, bucket: BucketId) {
        let new = if self.is_receiving() {
            SiteWindow::Chosen
        } else {
            SiteWindow::Own
        };
        if let Some(source) = &mut self.history_mut(bucket).settings.site_window {
            *source = new;
        }
    }

    pub(super) fn note_standby_loss(&mut self, bucket: BucketId) {
        let now = self.now;
        if self.is_receiving()
            && let Some(SiteWindow::Imposed(imposed)) = &mut self.history_mut(bucket).settings.site_window
        {
            imposed.last_loss = Some(now);
        }
    }

    pub(super) fn end_site_window(&mut self, bucket: BucketId) -> Result<Outcome, No> {
        self.require(Feature::SiteWindows)?;
        let settings = self.history_mut(bucket).settings.clone();
        let Some(SiteWindow::Imposed(imposed)) = settings.site_window else {
            return Err(Rejection::NoSuchRow.into());
        };
        let is_writable = self
            .pair
            .as_ref()
            .is_none_or(|pair| pair.state == PairState::Primary);
        let age = imposed.last_loss.map(|time| self.now.0.saturating_sub(time.0));
        if !is_writable || settings.deleted.is_some() || age.is_some_and(|age| age <= settings.window_millis)
        {
            return Err(Rejection::NoSuchRow.into());
        }
        let change = imposed
            .own
            .map_or(HistoryChange::ResetWindow, HistoryChange::SetWindow);
        self.change_history(bucket, &change)
    }
}
