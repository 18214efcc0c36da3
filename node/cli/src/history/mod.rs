//! `holdfast admin undelete`, `snapshots` and `buckets history`.

mod changes;
mod connection;
mod copy;
mod snapshots;
mod tally;
mod time;
mod undelete;
mod windows;

pub(crate) use snapshots::SnapshotsCommand;
pub(crate) use undelete::UndeleteArgs;
pub(crate) use windows::HistoryCommand;

type Client = api_admin::proto::history_client::HistoryClient<tonic::transport::Channel>;
