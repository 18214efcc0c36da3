//! Converts between the port's types and protobuf messages.
//!
//! Each field is listed once for both directions, so a field added to the port or the proto file but not here is a
//! compile error.

use crate::{port as admin, wire};

/// A port type that converts to and from a protobuf type.
pub(super) trait WireFormat {
    /// The protobuf type.
    type Wire;

    fn encode(self) -> Self::Wire;

    /// Decodes the value. Enum values unknown to this release map to the fallback variant.
    fn decode(wire: Self::Wire) -> Self;
}

macro_rules! as_it_is {
    ($($name:ty)*) => {
        $(impl WireFormat for $name {
            type Wire = Self;

            fn encode(self) -> Self {
                self
            }

            fn decode(wire: Self) -> Self {
                wire
            }
        })*
    };
}

as_it_is!(String bool u32 u64 i64);

impl<T: WireFormat> WireFormat for Option<T> {
    type Wire = Option<T::Wire>;

    fn encode(self) -> Self::Wire {
        self.map(T::encode)
    }

    fn decode(wire: Self::Wire) -> Self {
        wire.map(T::decode)
    }
}

impl<T: WireFormat> WireFormat for Vec<T> {
    type Wire = Vec<T::Wire>;

    fn encode(self) -> Self::Wire {
        self.into_iter().map(T::encode).collect()
    }

    fn decode(wire: Self::Wire) -> Self {
        wire.into_iter().map(T::decode).collect()
    }
}

macro_rules! message {
    ($name:ident = $wire:ident { $($field:ident),* $(,)? }) => {
        impl WireFormat for admin::$name {
            type Wire = wire::$wire;

            fn encode(self) -> wire::$wire {
                let Self { $($field),* } = self;
                wire::$wire { $($field: $field.encode()),* }
            }

            fn decode(message: wire::$wire) -> Self {
                let wire::$wire { $($field),* } = message;
                Self { $($field: WireFormat::decode($field)),* }
            }
        }
    };
}

/// The first variant is the fallback for values from a newer release.
macro_rules! choice {
    ($name:ident { $unknown:ident, $($variant:ident),* $(,)? }) => {
        impl WireFormat for admin::$name {
            type Wire = i32;

            fn encode(self) -> i32 {
                match self {
                    Self::$unknown => wire::$name::$unknown.into(),
                    $(Self::$variant => wire::$name::$variant.into(),)*
                }
            }

            fn decode(number: i32) -> Self {
                match wire::$name::try_from(number) {
                    $(Ok(wire::$name::$variant) => Self::$variant,)*
                    Ok(wire::$name::$unknown) | Err(_) => Self::$unknown,
                }
            }
        }
    };
}

message!(
    ClusterStatus = ClusterStatus {
        cluster,
        incarnation,
        feature_level,
        answered_by,
        leader,
        term,
        nodes,
        problems,
        backup_age_ms,
    }
);
message!(Problem = Problem { node, what });
message!(
    NodeStatus = NodeStatus {
        name,
        id,
        role,
        reachable,
        vote,
        leaving,
        address,
        report
    }
);
message!(
    NodeReport = NodeReport {
        age_ms,
        lag,
        version,
        uptime_ms,
        disk_free,
        disk_total,
        clock_offset_ms,
        s3_address,
        settings_revision,
        drift,
        awaiting_restart,
        keys_locked,
    }
);
choice!(Role {
    Unknown,
    Leader,
    Follower,
    Learner,
    Promoting
});

message!(
    Backend = Backend {
        name,
        id,
        kind,
        state,
        replicas,
        stored_bytes,
        garbage,
        garbage_bytes,
        reserved_bytes,
        quota_bytes,
        usable_from,
        unusable_from,
    }
);
choice!(BackendState {
    Unknown,
    Attaching,
    Active,
    Draining,
    Removed
});

choice!(JobAction {
    Unknown,
    Pause,
    Resume,
    Run
});
message!(ControlJob = ControlJobRequest { job, action });
message!(
    Hold = Hold {
        backend,
        reason,
        items
    }
);
message!(
    Job = Job {
        name,
        node,
        paused,
        running,
        passes,
        last_pass_ms,
        items,
        bytes,
        remaining,
        held
    }
);

message!(
    Garbage = Garbage {
        backends,
        releases,
        sessions,
        held
    }
);
message!(
    BackendGarbage = BackendGarbage {
        backend,
        attempts,
        bytes,
        oldest_ms,
        first_sweeps,
        second_sweeps
    }
);
message!(
    Session = Session {
        id,
        node,
        sealed,
        horizon,
        open_epochs,
        closing_epochs,
        sealed_epochs,
        quarantined_epochs
    }
);

choice!(BackendAction {
    Unknown,
    Attach,
    Drain,
    DrainAndRemove,
    Cancel,
    Remove,
    Abandon,
    Fence
});
message!(ChangeBackend = ChangeBackendRequest { backend, action });
message!(
    Drain = Drain {
        backend,
        removes,
        abandons,
        replicas,
        replicas_left,
        bytes,
        bytes_left,
        remaining_ms,
        waits_for
    }
);
message!(ListLosses = ListLossesRequest { without, from });
message!(
    Probe = Probe {
        node,
        conditions,
        checksums,
        etag_is_md5,
        server_side_copy,
        ordered_listing,
        largest_put,
        versioning,
        clock_offset_s
    }
);
message!(LossPage = LossPage { losses, next });
message!(
    Loss = Loss {
        bucket,
        key,
        version,
        bytes
    }
);

message!(
    Settings = Settings {
        revision,
        taken_ms,
        taken_by,
        yaml
    }
);
message!(Difference = Difference { key, before, after });
message!(
    ApplySettings = ApplySettingsRequest {
        yaml,
        seen,
        mode,
        wait_ms
    }
);
message!(
    SettingsApplied = SettingsApplied {
        revision,
        changes,
        at_restart,
        waiting_for
    }
);
choice!(ApplyMode { Preview, Replace });

message!(
    StatObject = StatObjectRequest {
        bucket,
        key,
        version,
        from
    }
);
message!(
    ObjectStat = ObjectStat {
        bucket,
        key,
        version,
        is_current,
        size,
        etag,
        modified_ms,
        content_type,
        blobs,
        next,
    }
);
message!(
    StoredBlob = StoredBlob {
        id,
        offset,
        length,
        stored,
        crc64,
        suite,
        chunk_size,
        key_version,
        short,
        replicas,
    }
);
message!(
    StoredReplica = StoredReplica {
        backend,
        state,
        physical_key
    }
);
choice!(ReplicaState {
    Unknown,
    Present,
    Suspect,
    Removing
});

message!(
    Upgrade = Upgrade {
        feature_level,
        newest_level,
        nodes,
        features
    }
);
message!(
    NodeLevels = NodeLevels {
        name,
        version,
        oldest_level,
        newest_level,
        holds_back
    }
);
message!(LevelFeature = LevelFeature { level, what });
message!(
    Rebuild = Rebuild {
        began_ms,
        backup_index,
        accepted_ms,
        findings
    }
);
message!(FindingCount = FindingCount { kind, count, meaning });
message!(ListFindings = ListFindingsRequest { kind, after });
message!(
    Finding = Finding {
        kind,
        number,
        bucket,
        key,
        upload,
        part,
        write,
        size,
        written_ms,
        detail
    }
);
message!(
    Quarantine = Quarantine {
        incarnation,
        followed_by,
        known_until_ms,
        epochs,
        ended_ms
    }
);

message!(
    Incident = Incident {
        id,
        kind,
        detail,
        at_ms
    }
);

choice!(Vote {
    Unknown,
    Automatic,
    Voter,
    Learner
});
message!(SetVote = SetVoteRequest { node, vote, wait_ms });
message!(RemoveNode = RemoveNodeRequest { node, wait_ms });
message!(ReplaceNode = ReplaceNodeRequest { old, new, wait_ms });
message!(TransferLeadership = TransferLeadershipRequest { to, wait_ms });
message!(
    IssueToken = IssueTokenRequest {
        name,
        uses,
        lifetime_ms
    }
);
message!(
    IssuedToken = IssuedToken {
        token,
        id,
        expires_ms
    }
);
message!(
    Token = Token {
        id,
        name,
        uses,
        expires_ms
    }
);
