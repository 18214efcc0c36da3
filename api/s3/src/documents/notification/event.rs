//! The names of events, and the patterns that select them.

macro_rules! events {
    ($($event:ident $name:literal;)+) => {
        /// A kind of change that can be reported.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum EventName {
            $(#[doc = concat!("`", $name, "`")] $event,)+
        }

        impl EventName {
            /// Every event.
            pub const ALL: &[Self] = &[$(Self::$event),+];

            /// Its name in a rule.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$event => $name),+ }
            }
        }
    };
}

events! {
    Put "s3:ObjectCreated:Put";
    Copy "s3:ObjectCreated:Copy";
    CompleteMultipartUpload "s3:ObjectCreated:CompleteMultipartUpload";
    Delete "s3:ObjectRemoved:Delete";
    DeleteMarkerCreated "s3:ObjectRemoved:DeleteMarkerCreated";
    LifecycleDelete "s3:LifecycleExpiration:Delete";
    LifecycleDeleteMarkerCreated "s3:LifecycleExpiration:DeleteMarkerCreated";
    TaggingPut "s3:ObjectTagging:Put";
    TaggingDelete "s3:ObjectTagging:Delete";
    AclPut "s3:ObjectAcl:Put";
    RetentionPut "s3:ObjectRetention:Put";
    LegalHoldPut "s3:ObjectLegalHold:Put";
}

impl EventName {
    /// Whether `pattern` is its name, the wildcard of its group, or an alias.
    pub fn is_selected_by(self, pattern: &str) -> bool {
        if let Some(group) = pattern.strip_suffix(":*") {
            return self.name().rsplit_once(':').is_some_and(|(own, _)| own == group);
        }
        match pattern {
            // A form is stored as either, depending on its size.
            "s3:ObjectCreated:Post" => matches!(self, Self::Put | Self::CompleteMultipartUpload),
            "s3:ObjectCreated:PutTagging" => self == Self::TaggingPut,
            "s3:ObjectCreated:DeleteTagging" => self == Self::TaggingDelete,
            "s3:ObjectCreated:PutRetention" => self == Self::RetentionPut,
            "s3:ObjectCreated:PutLegalHold" => self == Self::LegalHoldPut,
            name => name == self.name(),
        }
    }
}
