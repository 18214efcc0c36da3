# The table of the Deny matrix. `table.rs` describes the fields.
# Requests and facts can use $BUCKET, $VERSION and $ETAG (of the object f/a), $UPLOAD, and $UNTIL (in 2.5 days).

# Every condition key that depends on the operation, with values for the Deny that must not match.
keys:
  CreatesObject: [true, false]
  Prefix: [other/]
  Delimiter: ["-"]
  MaxKeys: [9]
  VersionId: ["null"]
  ExistingTag: [other]
  IfMatch: [other]
  IfNoneMatch: []
  RequestTag: [other]
  RequestTagKeys: [other]
  CopySource: [$BUCKET/other]
  MetadataDirective: [COPY, REPLACE]
  StorageClass: [GLACIER]
  Encryption: ["aws:kms", AES256]
  KmsKey: [other]
  CustomerAlgorithm: []
  CannedAcl: [authenticated-read]
  GrantFullControl: [id=other]
  GrantRead: [id=other]
  GrantReadAcp: [id=other]
  GrantWrite: [id=other]
  GrantWriteAcp: [id=other]
  LegalHold: [ON, OFF]
  LockMode: [COMPLIANCE]
  RetentionDays: [9]

exempt:
  no bucket's policy applies: [ListBuckets, CreateBucket, ui/, ui/buckets, ui/create-bucket, ui/login, ui/logout,
    ui/sign-on, ui/callback, ui/account, ui/create-own-key, ui/delete-own-key, ui/temporary-credentials]
  only CORS rules apply: [Preflight]
  the admin role decides: [
    ui/named-key, ui/create-named-key, ui/grant-named-key, ui/rotate-named-key, ui/disable-named-key,
    ui/enable-named-key, ui/destroy-named-key, ui/cancel-key-destruction,
    ui/cache-size,
    ui/preview-backends, ui/use-backends, ui/remove-backend, ui/forget-backend,
    ui/backends, ui/users, ui/user, ui/encryption, ui/jobs, ui/settings, ui/logs, ui/probe, ui/cordon, ui/drain,
    ui/run-job, ui/pause-job, ui/resume-job, ui/rotate-bucket-key, ui/log-level, ui/create-user, ui/edit-user,
    ui/set-alerts, ui/test-alerts, ui/remove-alerts,
    ui/groups, ui/group, ui/create-group, ui/delete-group, ui/edit-rights, ui/add-member, ui/remove-member,
    ui/policies, ui/policy, ui/create-named-policy, ui/save-named-policy, ui/delete-named-policy,
    ui/enable-user, ui/delete-user, ui/create-key, ui/rotate-key, ui/enable-key, ui/delete-key, ui/roles, ui/explain,
    ui/transfers, ui/skipped, ui/add-backend, ui/invite-node, ui/revoke-invitation, ui/bucket-owner, ui/bucket-quota, ui/create-snapshot,
    ui/backend, ui/edit-backend, ui/changes, ui/restore-past, ui/plan-restore, ui/restore-step]

# Variants that several rows share.
variants:
  - &plain {name: plain}
  - &version {name: version, query: versionId=$VERSION, facts: {VersionId: $VERSION}}
  - &ui-version {name: version, query: version=$VERSION, facts: {VersionId: $VERSION}}
  - &if-absent {name: if absent, headers: {if-none-match: "*"}, facts: {IfNoneMatch: "*"}}
  - &if-other {name: if not this ETag, headers: {if-none-match: '"0"'}}
  - &if-match {name: if this ETag, headers: {if-match: '"$ETAG"'}, facts: {IfMatch: $ETAG}}
  - &source {name: plain, headers: {x-amz-copy-source: $BUCKET/f/a}}
  - &source-slash {name: leading slash, headers: {x-amz-copy-source: /$BUCKET/f/a}}
  - &source-escaped {name: escapes, headers: {x-amz-copy-source: $BUCKET/%66%2Fa}}
  - &source-version
    name: source version
    headers: {x-amz-copy-source: "$BUCKET/f/a?versionId=$VERSION"}
    facts: {VersionId: $VERSION}
  - &canned
    name: canned ACL
    headers: {x-amz-acl: public-read}
    facts: &public {CannedAcl: public-read, GrantRead: "uri=http://acs.amazonaws.com/groups/global/AllUsers"}
  - &public-grant
    name: public grant header
    headers: {x-amz-grant-read: 'uri="http://acs.amazonaws.com/groups/global/AllUsers"'}
    facts: *public
  - &public-body
    name: ACL in the body
    body: <AccessControlPolicy><AccessControlList><Grant><Grantee><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee><Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>
    facts: *public
  - &grants
    name: grant headers
    headers:
      x-amz-grant-read: id=guest
      x-amz-grant-read-acp: id="guest"
      x-amz-grant-write: ID=guest
      x-amz-grant-write-acp: id=owner, id=guest
    facts: {GrantRead: id=guest, GrantReadAcp: id=guest, GrantWrite: id=guest, GrantWriteAcp: id=guest}
  - &full-control
    name: full control
    headers: {x-amz-grant-full-control: id=guest}
    facts: {GrantFullControl: id=guest, GrantRead: id=guest, GrantReadAcp: id=guest, GrantWrite: id=guest, GrantWriteAcp: id=guest}
  - &sse-c
    name: SSE-C
    headers:
      x-amz-server-side-encryption-customer-algorithm: AES256
      x-amz-server-side-encryption-customer-key: a2tra2tra2tra2tra2tra2tra2tra2tra2tra2tra2s=
      x-amz-server-side-encryption-customer-key-md5: mT2HRsMGJ5IX5C+0rreZ8Q==
    facts: {CustomerAlgorithm: AES256}
  - &sse-kms
    name: SSE-KMS
    headers: {x-amz-server-side-encryption: "aws:kms", x-amz-server-side-encryption-aws-kms-key-id: alias/default}
    facts: {Encryption: "aws:kms", KmsKey: "arn:aws:kms:us-east-1:000000000000:key/default"}
  - &attributes
    name: attributes
    headers:
      x-amz-acl: public-read
      x-amz-object-lock-legal-hold: ON
      x-amz-object-lock-mode: GOVERNANCE
      x-amz-object-lock-retain-until-date: $UNTIL
      x-amz-server-side-encryption: AES256
      x-amz-storage-class: STANDARD_IA
      x-amz-tagging: te%61m=r%65d
    needs: [PutObjectTagging, PutObjectAcl, PutObjectRetention, PutObjectLegalHold]
    facts: {CannedAcl: public-read, LegalHold: ON, LockMode: GOVERNANCE, RetentionDays: 3, Encryption: AES256,
      StorageClass: STANDARD_IA, RequestTag: red, RequestTagKeys: team}
  - &form-tags
    name: tagging field
    headers:
      tagging: &tags <Tagging><TagSet><Tag><Key>team</Key><Value>red</Value></Tag></TagSet></Tagging>
    needs: [PutObjectTagging]
    facts: &tagged {RequestTag: red, RequestTagKeys: team}

rows:
  # Reads
  - {name: GetObject, request: "GET /$BUCKET/f/a", needs: [GetObject], shows: secret-content, variants: [*plain, *version]}
  - {name: HeadObject, request: "HEAD /$BUCKET/f/a", needs: [GetObject], variants: [*plain, *version]}
  - {name: GetObject, request: "GET /$BUCKET/f/a", needs: [GetObject], fixture: CustomerKey, variants: [*sse-c]}
  - name: GetObject
    request: "GET /$BUCKET/f/a"
    needs: [GetObject]
    shows: secret-content
    website: true
    watch: &site "/$BUCKET?website"
    stored: &index-a <WebsiteConfiguration><IndexDocument><Suffix>a</Suffix></IndexDocument></WebsiteConfiguration>
  - {name: HeadObject, request: "HEAD /$BUCKET/f/", needs: [GetObject], website: true, watch: *site, stored: *index-a}
  - {name: GetObject, request: "GET /$BUCKET/f", needs: [GetObject], status: 302, website: true, watch: *site, stored: *index-a}
  - name: GetObjectAttributes
    request: "GET /$BUCKET/f/a?attributes"
    needs: [GetObject, GetObjectAttributes]
    headers: {x-amz-object-attributes: ETag}
    variants: [*plain, *version]
  - {name: GetObjectAcl, request: "GET /$BUCKET/f/a?acl", needs: [GetObjectAcl], variants: [*plain, *version]}
  - {name: GetObjectTagging, request: "GET /$BUCKET/f/a?tagging", needs: [GetObjectTagging], variants: [*plain, *version]}
  - {name: GetObjectLegalHold, request: "GET /$BUCKET/f/a?legal-hold", needs: [GetObjectLegalHold], variants: [*plain, *version]}
  - name: GetObjectRetention
    request: "GET /$BUCKET/f/a?retention"
    needs: [GetObjectRetention]
    fixture: Retained
    variants: [*plain, *version]

  # Listings
  - name: ListObjects
    request: "GET /$BUCKET?max-keys=7&prefix=f%2F&delimiter=%2F"
    needs: [ListBucket]
    facts: &listed {Prefix: f/, Delimiter: /, MaxKeys: 7}
  - name: ListObjectsV2
    request: "GET /$BUCKET?list-type=2&max-keys=007&prefix=f%2F&delimiter=%2F"
    needs: [ListBucket]
    facts: *listed
  - name: ListObjectVersions
    request: "GET /$BUCKET?versions&max-keys=7&prefix=f%2F&delimiter=%2F"
    needs: [ListBucketVersions]
    facts: *listed
  - name: GetBucketChanges
    request: "GET /$BUCKET?changes&max-keys=7&prefix=f%2F"
    needs: [ListBucket]
    facts: {Prefix: f/, MaxKeys: 7}
  - name: ListenBucketNotification
    request: "GET /$BUCKET?events=s3%3AObjectCreated%3APut&prefix=f%2F"
    needs: [ListBucket]
    facts: {Prefix: f/, MaxKeys: 1000}
  - name: ListMultipartUploads
    request: "GET /$BUCKET?uploads&max-uploads=7&prefix=f%2F&delimiter=%2F"
    needs: [ListBucketMultipartUploads]
    facts: *listed

  # New objects
  - name: PutObject
    request: "PUT /$BUCKET/new"
    needs: [PutObject]
    body: new
    facts: &created {CreatesObject: true, StorageClass: STANDARD}
    variants: [*attributes, *public-grant, *full-control, *sse-c, *sse-kms, *grants, *if-absent]
  - {name: PutObject, request: "PUT /$BUCKET/f/a", needs: [PutObject], body: new, facts: *created, variants: [*if-match, *if-other]}
  - name: PostObject
    request: "POST /$BUCKET"
    needs: [PutObject]
    facts: *created
    variants: [*attributes, *public-grant, *full-control, *sse-c, *sse-kms, *form-tags]

  # Copies: the destination, then the source
  - name: CopyObject
    request: "PUT /$BUCKET/new"
    needs: [PutObject, PutObjectTagging]
    facts: &copied {CreatesObject: true, CopySource: $BUCKET/f/a, MetadataDirective: COPY, RequestTag: blue, RequestTagKeys: team}
    variants: [*source, *source-slash, *source-escaped]
  - name: CopyObject
    request: "PUT /$BUCKET/new"
    needs: [PutObject]
    headers: &replace {x-amz-copy-source: $BUCKET/f/a, x-amz-metadata-directive: REPLACE, x-amz-tagging-directive: REPLACE}
    facts: &replaced {CreatesObject: true, CopySource: $BUCKET/f/a, MetadataDirective: REPLACE}
    variants: [*attributes, *public-grant, *full-control, *sse-c, *sse-kms, *if-absent, *if-other]
  - {name: CopyObject, request: "PUT /$BUCKET/f/a", needs: [PutObject], headers: *replace, facts: *replaced, variants: [*if-match]}
  - {name: CopyObject, request: "PUT /$BUCKET/new", needs: [GetObject], variants: [*source, *source-version]}

  # The past
  - {name: GetObject, request: "GET /$BUCKET--one-s3alias/f/a", needs: [GetObject, ReadHistory], fixture: Snapshot, shows: secret-content}
  - name: ListObjectsV2
    request: "GET /$BUCKET--one-s3alias?list-type=2&max-keys=7&prefix=f%2F&delimiter=%2F"
    needs: [ListBucket, ReadHistory]
    fixture: Snapshot
    facts: *listed
  - name: CopyObject
    request: "PUT /$BUCKET/new"
    needs: [GetObject, ReadHistory]
    fixture: Snapshot
    headers: &from-snapshot {x-amz-copy-source: $BUCKET--one-s3alias/f/a}
  - {name: CopyObject, request: "PUT /$BUCKET/new", needs: [PutObject], fixture: Snapshot, headers: *from-snapshot, facts: *copied}

  # Multipart uploads. The keys that describe the new object are decided at the creation.
  - name: CreateMultipartUpload
    request: "POST /$BUCKET/new?uploads"
    needs: [PutObject]
    facts: {StorageClass: STANDARD}
    variants: [*attributes, *public-grant, *full-control, *sse-c, *sse-kms]
  - name: UploadPart
    request: "PUT /$BUCKET/new?uploadId=$UPLOAD&partNumber=2"
    needs: [PutObject]
    body: new
    fixture: Upload
    decided_earlier: &new-object [
      RequestTag, RequestTagKeys, CopySource, MetadataDirective, StorageClass, Encryption, KmsKey, CustomerAlgorithm, CannedAcl,
      GrantFullControl, GrantRead, GrantReadAcp, GrantWrite, GrantWriteAcp, LegalHold, LockMode, RetentionDays]
  - name: UploadPartCopy
    request: "PUT /$BUCKET/new?uploadId=$UPLOAD&partNumber=2"
    needs: [PutObject]
    facts: {CopySource: $BUCKET/f/a}
    fixture: Upload
    decided_earlier: *new-object
    variants: [*source, *source-slash, *source-escaped]
  - name: UploadPartCopy
    request: "PUT /$BUCKET/new?uploadId=$UPLOAD&partNumber=2"
    needs: [GetObject]
    fixture: Upload
    variants: [*source, *source-version]
  - name: CompleteMultipartUpload
    request: "POST /$BUCKET/new?uploadId=$UPLOAD"
    needs: [PutObject]
    body: &parts <CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>$ETAG</ETag></Part></CompleteMultipartUpload>
    facts: {CreatesObject: true}
    fixture: Upload
    decided_earlier: *new-object
    variants: [*if-absent, *if-other]
  - {name: ListParts, request: "GET /$BUCKET/new?uploadId=$UPLOAD", needs: [ListMultipartUploadParts], fixture: Upload}
  - {name: AbortMultipartUpload, request: "DELETE /$BUCKET/new?uploadId=$UPLOAD", needs: [AbortMultipartUpload], fixture: Upload}

  # Attributes of an object
  - name: PutObjectTagging
    request: "PUT /$BUCKET/f/a?tagging"
    needs: [PutObjectTagging]
    body: *tags
    facts: *tagged
    variants: [*plain, *version]
  - {name: DeleteObjectTagging, request: "DELETE /$BUCKET/f/a?tagging", needs: [DeleteObjectTagging], variants: [*plain, *version]}
  - name: PutObjectAcl
    request: "PUT /$BUCKET/f/a?acl"
    needs: [PutObjectAcl]
    variants: [*canned, *public-grant, *public-body, *grants, *full-control]
  - name: PutObjectAcl
    request: "PUT /$BUCKET/f/a?acl&versionId=$VERSION"
    needs: [PutObjectAcl]
    facts: {VersionId: $VERSION}
    variants: [*public-body, *full-control]
  - name: PutObjectLegalHold
    request: "PUT /$BUCKET/f/a?legal-hold"
    needs: [PutObjectLegalHold]
    body: <LegalHold><Status>ON</Status></LegalHold>
    facts: {LegalHold: ON}
    variants: [*plain, *version]
  - name: PutObjectLegalHold
    request: "PUT /$BUCKET/f/a?legal-hold"
    needs: [PutObjectLegalHold]
    body: <LegalHold><Status>OFF</Status></LegalHold>
    facts: {LegalHold: OFF}
    fixture: Held
    variants: [*plain, *version]
  - name: PutObjectRetention
    request: "PUT /$BUCKET/f/a?retention"
    needs: [PutObjectRetention]
    body: <Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>$UNTIL</RetainUntilDate></Retention>
    facts: {LockMode: GOVERNANCE, RetentionDays: 3}
    variants: [*plain, *version]
  - name: PutObjectRetention
    request: "PUT /$BUCKET/f/a?retention"
    needs: [PutObjectRetention, BypassGovernanceRetention]
    fixture: Retained
    headers: &bypass {x-amz-bypass-governance-retention: true}
    body: <Retention/>
    facts: {RetentionDays: 0}
    variants: [*plain, *version]

  # Deletions
  - {name: DeleteObject, request: "DELETE /$BUCKET/f/a", needs: [DeleteObject], variants: [*plain, *version, *if-match]}
  - name: DeleteObject
    request: "DELETE /$BUCKET/f/a"
    needs: [DeleteObject, BypassGovernanceRetention]
    fixture: Retained
    headers: *bypass
    variants: [*version]
  - name: DeleteObjects
    request: "POST /$BUCKET?delete"
    needs: [DeleteObject]
    body: <Delete><Object><Key>f/a</Key><ETag>$ETAG</ETag></Object></Delete>
    facts: {IfMatch: $ETAG}
  - name: DeleteObjects
    request: "POST /$BUCKET?delete"
    needs: [DeleteObject, BypassGovernanceRetention]
    body: <Delete><Object><Key>f/a</Key><VersionId>$VERSION</VersionId></Object></Delete>
    facts: {VersionId: $VERSION}
    fixture: Retained
    headers: *bypass

  # Buckets
  - {name: HeadBucket, request: "HEAD /$BUCKET", needs: [GetBucketLocation], fallback: ListBucket}
  - {name: DeleteBucket, request: "DELETE /$BUCKET", needs: [DeleteBucket], fixture: Empty}
  - {name: GetBucketLocation, request: "GET /$BUCKET?location", needs: [GetBucketLocation]}
  - {name: GetBucketVersioning, request: "GET /$BUCKET?versioning", needs: [GetBucketVersioning]}
  # The body is a Describe. The other replication requests need a standby, and have their Denies in the storage crate's tests.
  - {name: Replicate, request: "POST /$BUCKET?holdfast-replication", body: "\x0a\x00", needs: [GetBucketVersioning]}
  - {name: GetBucketAcl, request: "GET /$BUCKET?acl", needs: [GetBucketAcl]}
  - {name: GetBucketAccelerateConfiguration, request: "GET /$BUCKET?accelerate", needs: [GetAccelerateConfiguration]}
  - {name: GetBucketEncryption, request: "GET /$BUCKET?encryption", needs: [GetEncryptionConfiguration]}
  - {name: GetBucketLogging, request: "GET /$BUCKET?logging", needs: [GetBucketLogging]}
  - {name: GetBucketNotificationConfiguration, request: "GET /$BUCKET?notification", needs: [GetBucketNotification]}
  - {name: PutBucketNotificationConfiguration, request: "PUT /$BUCKET?notification", body: <NotificationConfiguration/>, needs: [PutBucketNotification]}
  - {name: RestoreObject, request: "POST /$BUCKET/f/a?restore", needs: [GetObject, RestoreObject], status: 403, shows: InvalidObjectState}
  - {name: ListObjectsV2, request: "GET /$BUCKET?list-type=2&metadata=true", needs: [GetObject, GetObjectTagging], shows: team=blue}
  - {name: GetBucketPolicyStatus, request: "GET /$BUCKET?policyStatus", needs: [GetBucketPolicyStatus]}
  - {name: GetBucketRequestPayment, request: "GET /$BUCKET?requestPayment", needs: [GetBucketRequestPayment]}
  - {name: GetObjectLockConfiguration, request: "GET /$BUCKET?object-lock", needs: [GetBucketObjectLockConfiguration]}
  - {name: GetBucketReplication, request: "GET /$BUCKET?replication", needs: [GetReplicationConfiguration], status: 404}
  - {name: GetBucketWebsite, request: "GET /$BUCKET?website", needs: [GetBucketWebsite], status: 404}
  - name: PutBucketWebsite
    request: "PUT /$BUCKET?website"
    needs: [PutBucketWebsite]
    body: &website-document <WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument></WebsiteConfiguration>
    fixture: Empty
  - {name: DeleteBucketWebsite, request: "DELETE /$BUCKET?website", needs: [DeleteBucketWebsite], stored: *website-document, fixture: Empty}
  - name: PutBucketNotificationConfiguration
    request: "PUT /$BUCKET?notification"
    needs: [PutBucketNotification, ListBucket, ListBucketVersions]
    body: &notification <NotificationConfiguration><QueueConfiguration><Queue>arn:aws:sqs:::hook</Queue><Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>
    fixture: Empty
    # A rule covers many objects, so a Deny stops it whatever value it names for these keys.
    decided_earlier: &per-object [Prefix, Delimiter, MaxKeys, ExistingTag, CustomerAlgorithm]
  - name: PutBucketReplication
    request: "PUT /$BUCKET?replication"
    needs: [PutReplicationConfiguration, ListBucket, ListBucketVersions, GetObject, GetObjectTagging]
    body: &replication <ReplicationConfiguration><Role>site</Role><Rule><Prefix/><Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::$BUCKET</Bucket></Destination></Rule></ReplicationConfiguration>
    decided_earlier: *per-object
  - {name: DeleteBucketReplication, request: "DELETE /$BUCKET?replication", needs: [PutReplicationConfiguration], stored: *replication}
  - name: PutBucketAcl
    request: "PUT /$BUCKET?acl"
    needs: [PutBucketAcl]
    fixture: Empty
    variants: [*canned, *public-grant, *public-body, *grants, *full-control]
  - name: PutBucketVersioning
    request: "PUT /$BUCKET?versioning"
    needs: [PutBucketVersioning]
    body: <VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>
    fixture: Empty
  - name: PutObjectLockConfiguration
    request: "PUT /$BUCKET?object-lock"
    needs: [PutBucketObjectLockConfiguration]
    body: <ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>
  - name: PutBucketEncryption
    request: "PUT /$BUCKET?encryption"
    needs: [PutEncryptionConfiguration]
    body: <ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>
  - {name: DeleteBucketEncryption, request: "DELETE /$BUCKET?encryption", needs: [PutEncryptionConfiguration]}
  - name: PutBucketCors
    request: "PUT /$BUCKET?cors"
    needs: [PutBucketCORS]
    body: &cors <CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>
    fixture: Empty
  - {name: GetBucketCors, request: "GET /$BUCKET?cors", needs: [GetBucketCORS], stored: *cors, fixture: Empty}
  - {name: DeleteBucketCors, request: "DELETE /$BUCKET?cors", needs: [PutBucketCORS], stored: *cors, fixture: Empty}
  - name: PutBucketLifecycleConfiguration
    request: "PUT /$BUCKET?lifecycle"
    needs: [PutLifecycleConfiguration]
    body: &lifecycle <LifecycleConfiguration><Rule><ID>old</ID><Filter/><Status>Enabled</Status><Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>
    fixture: Empty
  - name: GetBucketLifecycleConfiguration
    request: "GET /$BUCKET?lifecycle"
    needs: [GetLifecycleConfiguration]
    stored: *lifecycle
    fixture: Empty
  - name: DeleteBucketLifecycle
    request: "DELETE /$BUCKET?lifecycle"
    needs: [PutLifecycleConfiguration]
    stored: *lifecycle
    fixture: Empty
  - name: PutBucketOwnershipControls
    request: "PUT /$BUCKET?ownershipControls"
    needs: [PutBucketOwnershipControls]
    body: &ownershipControls <OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>
    fixture: Empty
  - name: GetBucketOwnershipControls
    request: "GET /$BUCKET?ownershipControls"
    needs: [GetBucketOwnershipControls]
    stored: *ownershipControls
    fixture: Empty
  - name: DeleteBucketOwnershipControls
    request: "DELETE /$BUCKET?ownershipControls"
    needs: [PutBucketOwnershipControls]
    stored: *ownershipControls
    fixture: Empty
  - name: PutPublicAccessBlock
    request: "PUT /$BUCKET?publicAccessBlock"
    needs: [PutBucketPublicAccessBlock]
    body: &publicAccessBlock <PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls></PublicAccessBlockConfiguration>
    fixture: Empty
  - name: GetPublicAccessBlock
    request: "GET /$BUCKET?publicAccessBlock"
    needs: [GetBucketPublicAccessBlock]
    stored: *publicAccessBlock
    fixture: Empty
  - name: DeletePublicAccessBlock
    request: "DELETE /$BUCKET?publicAccessBlock"
    needs: [PutBucketPublicAccessBlock]
    stored: *publicAccessBlock
    fixture: Empty
  - {name: PutBucketTagging, request: "PUT /$BUCKET?tagging", needs: [PutBucketTagging], body: *tags, fixture: Empty}
  - {name: GetBucketTagging, request: "GET /$BUCKET?tagging", needs: [GetBucketTagging], stored: *tags, fixture: Empty}
  - {name: DeleteBucketTagging, request: "DELETE /$BUCKET?tagging", needs: [PutBucketTagging], stored: *tags, fixture: Empty}

  # No Deny locks the owner out of the policy.
  - {name: GetBucketPolicy, request: "GET /$BUCKET?policy", needs: [GetBucketPolicy], user: guest}
  - {name: DeleteBucketPolicy, request: "DELETE /$BUCKET?policy", needs: [DeleteBucketPolicy], user: guest}
  - name: PutBucketPolicy
    request: "PUT /$BUCKET?policy"
    needs: [PutBucketPolicy]
    user: guest
    body: '{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "*"}}'

  # The console: reads
  - name: ui/data
    request: "GET /ui/data?bucket=$BUCKET&key=f/a"
    needs: [GetObject]
    shows: secret-content
    variants: [*plain, *ui-version]
  - name: ui/object
    request: "GET /ui/object?bucket=$BUCKET&key=f/a"
    needs: [GetObject]
    shows: secret-content
    variants: [*plain, *ui-version]
  - name: ui/share
    request: "POST /ui/share-link?bucket=$BUCKET&key=f/a&lifetime=1h"
    needs: [GetObject]
    shows: secret-content
    variants: [*plain, *ui-version]
  - name: ui/share-link
    request: "POST /ui/share-link?bucket=$BUCKET&key=f/a&lifetime=1h"
    needs: [GetObject]
    variants: [*plain, *ui-version]
  - name: ui/object
    request: "GET /ui/object?bucket=$BUCKET&key=f/a"
    needs: [GetObjectTagging]
    shows: blue
    variants: [*plain, *ui-version]
  - name: ui/object
    request: "GET /ui/object?bucket=$BUCKET&key=f/a"
    needs: [GetObjectRetention]
    fixture: Retained
    shows: Locked in
  - {name: ui/object, request: "GET /ui/object?bucket=$BUCKET&key=f/a", needs: [GetObjectLegalHold], fixture: Held, shows: Legal hold}
  - name: ui/object
    request: "GET /ui/object?bucket=$BUCKET&key=f/a"
    needs: [ListBucketVersions]
    facts: {Prefix: f/a, MaxKeys: 100}
    shows: version=$VERSION
  - {name: ui/exists, request: "POST /ui/exists?bucket=$BUCKET&key=f/a", needs: [GetObject], fallback: ListBucket, shows: exists}
  - name: ui/exists
    request: "POST /ui/exists?bucket=$BUCKET&key=f/a"
    needs: [ListBucket]
    fallback: GetObject
    shows: exists
    facts: {Prefix: f/a, Delimiter: /, MaxKeys: 1}
  - {name: ui/zip, request: "GET /ui/zip?bucket=$BUCKET&prefix=f/", needs: [GetObject], shows: secret-content}
  - {name: ui/zip, request: "GET /ui/zip?bucket=$BUCKET&prefix=f/", needs: [ListBucket], facts: &folder {Prefix: f/, MaxKeys: 1000}}
  - name: ui/browse
    request: "GET /ui/browse?bucket=$BUCKET&prefix=f/"
    needs: [ListBucket]
    facts: &page {Prefix: f/, Delimiter: /, MaxKeys: 100}
  - {name: ui/browse, request: "GET /ui/browse?bucket=$BUCKET&prefix=f/&versions=on", needs: [ListBucketVersions], facts: *page}
  - {name: ui/browse, request: "GET /ui/browse?bucket=$BUCKET", needs: [GetBucketVersioning], shows: Versions and deleted}
  - {name: ui/properties, request: "GET /ui/properties?bucket=$BUCKET", needs: [GetBucketTagging], shows: ">Tags<"}
  - name: ui/properties
    request: "GET /ui/properties?bucket=$BUCKET"
    needs: [GetBucketObjectLockConfiguration]
    shows: ">Object Lock<"
  - {name: ui/properties, request: "GET /ui/properties?bucket=$BUCKET", needs: [GetBucketPolicy], shows: ">Policy<", user: guest}
  - name: ui/properties
    request: "GET /ui/properties?bucket=$BUCKET"
    needs: [GetBucketPublicAccessBlock]
    shows: ">Public access block<"
  - name: ui/properties
    request: "GET /ui/properties?bucket=$BUCKET"
    needs: [GetBucketOwnershipControls]
    shows: ">Ownership controls<"
  - {name: ui/properties, request: "GET /ui/properties?bucket=$BUCKET", needs: [GetBucketAcl], shows: ">ACL<"}
  - {name: ui/properties, request: "GET /ui/properties?bucket=$BUCKET", needs: [GetLifecycleConfiguration], shows: ">Lifecycle rules<"}
  - {name: ui/properties, request: "GET /ui/properties?bucket=$BUCKET", needs: [GetBucketCORS], shows: ">CORS<"}
  - {name: ui/properties, request: "GET /ui/properties?bucket=$BUCKET", needs: [GetBucketNotification], shows: ">Notifications<"}

    # The console: the past
  - {name: ui/history, request: "GET /ui/history?bucket=$BUCKET", needs: [ReadHistory], fixture: Snapshot}
  - name: ui/past
    request: "GET /ui/past?bucket=$BUCKET&snapshot=one&prefix=f/"
    shows: Download ZIP
    needs: [ListBucket]
    fixture: Snapshot
    facts: *page
  - {name: ui/past, request: "GET /ui/past?bucket=$BUCKET&snapshot=one", needs: [ReadHistory], fixture: Snapshot}
  - name: ui/data
    request: "GET /ui/data?bucket=$BUCKET--one-s3alias&key=f/a"
    needs: [GetObject, ReadHistory]
    fixture: Snapshot
    shows: secret-content

# The console: uploads
  - {name: ui/data, request: "PUT /ui/data?bucket=$BUCKET&key=new", needs: [PutObject], body: new, facts: *created}
  - {name: ui/data, request: "POST /ui/data?bucket=$BUCKET&key=new&uploads", needs: [PutObject], facts: {StorageClass: STANDARD}}
  - name: ui/data
    request: "PUT /ui/data?bucket=$BUCKET&key=new&upload=$UPLOAD&part=2"
    needs: [PutObject]
    body: new
    fixture: Upload
    decided_earlier: *new-object
  - name: ui/data
    request: "POST /ui/data?bucket=$BUCKET&key=new&upload=$UPLOAD"
    needs: [PutObject]
    body: *parts
    facts: {CreatesObject: true}
    fixture: Upload
    decided_earlier: *new-object
  - {name: ui/data, request: "GET /ui/data?bucket=$BUCKET&key=new&upload=$UPLOAD", needs: [ListMultipartUploadParts], fixture: Upload}
  - {name: ui/data, request: "DELETE /ui/data?bucket=$BUCKET&key=new&upload=$UPLOAD", needs: [AbortMultipartUpload], fixture: Upload}
  - name: ui/browse
    request: "GET /ui/browse?bucket=$BUCKET"
    needs: [ListBucketMultipartUploads]
    fixture: Upload
    facts: {MaxKeys: 1}
    decided_earlier: [Prefix]
    shows: Incomplete uploads
  - name: ui/uploads
    request: "GET /ui/uploads?bucket=$BUCKET&prefix=n"
    needs: [ListBucketMultipartUploads]
    fixture: Upload
    facts: {Prefix: n, MaxKeys: 50}
  - {name: ui/uploads, request: "GET /ui/uploads?bucket=$BUCKET", needs: [ListMultipartUploadParts], fixture: Upload, shows: ">14 B<"}
  - name: ui/abort-upload
    request: "POST /ui/abort-upload?bucket=$BUCKET&key=new&upload=$UPLOAD"
    needs: [AbortMultipartUpload]
    fixture: Upload
    watch: "/$BUCKET/new?uploadId=$UPLOAD"

  # The console: actions
  - {name: ui/data, request: "DELETE /ui/data?bucket=$BUCKET&key=f/a", needs: [DeleteObject], variants: [*plain, *ui-version]}
  - {name: ui/delete, request: "POST /ui/delete?bucket=$BUCKET&key=f/a", needs: [DeleteObject], variants: [*plain, *ui-version]}
  - {name: ui/undelete, request: "POST /ui/undelete?bucket=$BUCKET&key=f/a", needs: [DeleteObject], fixture: Deleted,
    variants: [*ui-version]}
  - {name: ui/delete-folder, request: "POST /ui/delete-folder?bucket=$BUCKET&prefix=f/", needs: [DeleteObject]}
  - {name: ui/delete-folder, request: "POST /ui/delete-folder?bucket=$BUCKET&prefix=f/", needs: [ListBucket], facts: *folder}
  - {name: ui/delete-bucket, request: "POST /ui/delete-bucket?bucket=$BUCKET", needs: [DeleteBucket], fixture: Empty}
  - name: ui/versioning
    request: "POST /ui/versioning?bucket=$BUCKET&on"
    needs: [PutBucketVersioning]
    watch: "/$BUCKET?versioning"
    fixture: Empty
  - {name: ui/restore, request: "POST /ui/restore?bucket=$BUCKET&key=f/a", needs: [GetObject], variants: [*ui-version]}
  - name: ui/restore
    request: "POST /ui/restore?bucket=$BUCKET&key=f/a&version=$VERSION"
    needs: [PutObject, PutObjectTagging]
    facts: *copied
  - name: ui/copy
    request: "POST /ui/copy?bucket=$BUCKET&key=f/a&to_bucket=$BUCKET&to=g/"
    needs: [GetObject]
    variants: [*plain, *ui-version]
  - {name: ui/copy, request: "POST /ui/copy?bucket=$BUCKET&prefix=f/&to_bucket=$BUCKET&to=g/", needs: [ListBucket], facts: *folder}
  - name: ui/move
    request: "POST /ui/move?bucket=$BUCKET&key=f/a&to_bucket=$BUCKET&to=g/"
    needs: [GetObject]
    variants: [*plain, *ui-version]
  - {name: ui/move, request: "POST /ui/move?bucket=$BUCKET&prefix=f/&to_bucket=$BUCKET&to=g/", needs: [ListBucket], facts: *folder}
  - name: ui/copy
    request: "POST /ui/copy?bucket=$BUCKET&prefix=f/&to_bucket=$BUCKET&to=g/"
    needs: [PutObject, PutObjectTagging]
    facts: {CreatesObject: true, CopySource: $BUCKET/f/a, MetadataDirective: COPY, RequestTag: blue, RequestTagKeys: team,
      IfNoneMatch: "*"}
  - {name: ui/move, request: "POST /ui/move?bucket=$BUCKET&key=f/a&to_bucket=$BUCKET&to=g/", needs: [GetObjectAcl], fixture: Shared}
  - {name: ui/move, request: "POST /ui/move?bucket=$BUCKET&key=f/a&to_bucket=$BUCKET&to=g/", needs: [GetObjectRetention, GetObjectLegalHold]}
  - name: ui/move
    request: "POST /ui/move?bucket=$BUCKET&key=f/a&to_bucket=$BUCKET&to=g/"
    needs: [PutObject, PutObjectTagging, PutObjectAcl]
    fixture: Shared
    facts: {CreatesObject: true, CopySource: $BUCKET/f/a, MetadataDirective: COPY, RequestTag: blue, RequestTagKeys: team,
      IfNoneMatch: "*", GrantRead: id=guest}

  # A move that may not delete keeps its copy, and reports that.
  - name: ui/move
    request: "POST /ui/move?bucket=$BUCKET&key=f/a&to_bucket=$BUCKET&to=g/"
    needs: [DeleteObject]
    facts: {IfMatch: $ETAG}
    watch: /$BUCKET/f/a
    leaves: /$BUCKET/g/a

  # The console: selections
  - name: ui/zip
    request: "GET /ui/zip?bucket=$BUCKET&prefix=f/&item:a"
    needs: [GetObject]
    shows: secret-content
  - name: ui/delete-selected
    request: "POST /ui/delete-selected?bucket=$BUCKET&prefix=f/&item:a"
    needs: [DeleteObject]
  - name: ui/delete-selected
    request: "POST /ui/delete-selected?bucket=$BUCKET&folder:f/"
    needs: [ListBucket]
    facts: *folder
  - name: ui/copy-selected
    request: "POST /ui/copy-selected?bucket=$BUCKET&prefix=f/&item:a&to_bucket=$BUCKET&to=g/"
    needs: [GetObject]
  - name: ui/copy-selected
    request: "POST /ui/copy-selected?bucket=$BUCKET&prefix=f/&item:a&to_bucket=$BUCKET&to=g/"
    needs: [PutObject, PutObjectTagging]
    facts: *copied
    variants: [{name: never replaces, facts: {IfNoneMatch: "*"}}]
  - name: ui/move-selected
    request: "POST /ui/move-selected?bucket=$BUCKET&prefix=f/&item:a&to_bucket=$BUCKET&to=g/"
    needs: [GetObject]
  - name: ui/move-selected
    request: "POST /ui/move-selected?bucket=$BUCKET&prefix=f/&item:a&to_bucket=$BUCKET&to=g/"
    needs: [DeleteObject]
    facts: {IfMatch: $ETAG}
    watch: "/$BUCKET/f/a"
    leaves: "/$BUCKET/g/a"

  # The console: attributes of an object
  - name: ui/object-tags
    request: "POST /ui/object-tags?bucket=$BUCKET&key=f/a&tag-name-0=team&tag-value-0=red"
    needs: [PutObjectTagging]
    facts: *tagged
    watch: "/$BUCKET/f/a?tagging"
    variants: [*plain, *ui-version]
  - name: ui/legal-hold
    request: "POST /ui/legal-hold?bucket=$BUCKET&key=f/a&on"
    needs: [PutObjectLegalHold]
    facts: {LegalHold: ON}
    watch: "/$BUCKET/f/a?legal-hold"
    variants: [*plain, *ui-version]
  - name: ui/legal-hold
    request: "POST /ui/legal-hold?bucket=$BUCKET&key=f/a"
    needs: [PutObjectLegalHold]
    facts: {LegalHold: OFF}
    fixture: Held
    watch: "/$BUCKET/f/a?legal-hold"
  - name: ui/retention
    request: "POST /ui/retention?bucket=$BUCKET&key=f/a&mode=GOVERNANCE&until=$UNTIL"
    needs: [PutObjectRetention]
    facts: {LockMode: GOVERNANCE, RetentionDays: 3}
    watch: "/$BUCKET/f/a?retention"
    variants: [*plain, *ui-version]
  - name: ui/retention
    request: "POST /ui/retention?bucket=$BUCKET&key=f/a&bypass"
    needs: [PutObjectRetention, BypassGovernanceRetention]
    facts: {RetentionDays: 0}
    fixture: Retained
    watch: "/$BUCKET/f/a?retention"

  # The console: settings of a bucket
  - name: ui/bucket-tags
    request: "POST /ui/bucket-tags?bucket=$BUCKET&tag-name-0=team&tag-value-0=red"
    needs: [GetBucketTagging, PutBucketTagging]
    watch: "/$BUCKET?tagging"
  - name: ui/bucket-lock
    request: "POST /ui/bucket-lock?bucket=$BUCKET&mode=GOVERNANCE&period=1"
    needs: [GetBucketObjectLockConfiguration, PutBucketObjectLockConfiguration]
    watch: "/$BUCKET?object-lock"
  - name: ui/bucket-block
    request: "POST /ui/bucket-block?bucket=$BUCKET&block_public_acls"
    needs: [GetBucketPublicAccessBlock, PutBucketPublicAccessBlock]
    watch: "/$BUCKET?publicAccessBlock"
  - name: ui/bucket-private
    request: "POST /ui/bucket-private?bucket=$BUCKET"
    needs: [GetBucketPublicAccessBlock, PutBucketPublicAccessBlock]
    watch: "/$BUCKET?publicAccessBlock"
  - name: ui/cors-rule
    request: "POST /ui/cors-rule?bucket=$BUCKET&origins=*&GET=on"
    needs: [GetBucketCORS, PutBucketCORS]
    watch: "/$BUCKET?cors"
  - name: ui/remove-cors-rule
    request: "POST /ui/remove-cors-rule?bucket=$BUCKET&rule=0"
    needs: [GetBucketCORS, PutBucketCORS]
    watch: "/$BUCKET?cors"
    stored: *cors
  - name: ui/notification-rule
    request: "POST /ui/notification-rule?bucket=$BUCKET&destination=hook&s3:ObjectCreated:Put=on"
    needs: [GetBucketNotification, PutBucketNotification, ListBucket, ListBucketVersions]
    watch: "/$BUCKET?notification"
    decided_earlier: *per-object
  - name: ui/remove-notification-rule
    request: "POST /ui/remove-notification-rule?bucket=$BUCKET&rule=0"
    needs: [GetBucketNotification, PutBucketNotification]
    watch: "/$BUCKET?notification"
    stored: *notification
  - name: ui/lifecycle-rule
    request: "POST /ui/lifecycle-rule?bucket=$BUCKET&id=old&days=9&enabled=on"
    needs: [GetLifecycleConfiguration, PutLifecycleConfiguration]
    watch: "/$BUCKET?lifecycle"
  - name: ui/remove-lifecycle-rule
    request: "POST /ui/remove-lifecycle-rule?bucket=$BUCKET&rule=0"
    needs: [GetLifecycleConfiguration, PutLifecycleConfiguration]
    watch: "/$BUCKET?lifecycle"
    stored: *lifecycle
  - name: ui/preview-lifecycle
    request: "POST /ui/preview-lifecycle?bucket=$BUCKET"
    needs: [GetLifecycleConfiguration, ListBucketVersions]
    facts: {MaxKeys: 1000}
    decided_earlier: [Prefix]
    watch: "/$BUCKET?lifecycle"
    stored: *lifecycle
  - name: ui/bucket-policy
    request: "POST /ui/bucket-policy?bucket=$BUCKET"
    needs: [GetBucketPolicy, PutBucketPolicy]
    body: 'policy={"Statement":{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"*"}}'
    user: guest
    watch: "/$BUCKET?policy"
  - name: ui/bucket-policy
    request: "POST /ui/bucket-policy?bucket=$BUCKET&policy="
    needs: [DeleteBucketPolicy]
    user: guest
    watch: "/$BUCKET?policy"
  - name: ui/bucket-public
    request: "POST /ui/bucket-public?bucket=$BUCKET&prefix=f/"
    needs: [GetBucketPolicy, PutBucketPolicy]
    user: guest
    watch: "/$BUCKET?policy"
  - name: ui/publish-website
    request: "POST /ui/publish-website?bucket=$BUCKET&index=a&public=on"
    needs: [PutBucketPolicy, PutBucketWebsite]
    user: guest
    watch: "/$BUCKET?policy"
  - name: ui/unpublish-website
    request: "POST /ui/unpublish-website?bucket=$BUCKET"
    needs: [DeleteBucketWebsite]
    watch: *site
    stored: *index-a
  - name: ui/bucket-share
    request: "POST /ui/bucket-share?bucket=$BUCKET&user=scoped&level=read"
    needs: [GetBucketPolicy, PutBucketPolicy]
    user: guest
    watch: "/$BUCKET?policy"
  - name: ui/remove-statement
    request: "POST /ui/remove-statement?bucket=$BUCKET&rule=0"
    needs: [GetBucketPolicy, PutBucketPolicy]
    user: guest
    watch: "/$BUCKET?policy"
  - name: ui/bucket-private
    request: "POST /ui/bucket-private?bucket=$BUCKET"
    needs: [GetBucketPolicy, PutBucketPolicy]
    user: guest
    watch: "/$BUCKET?policy"
  - name: ui/empty-bucket
    request: "POST /ui/empty-bucket?bucket=$BUCKET&confirm=$BUCKET"
    needs: [GetBucketVersioning, ListBucketVersions, ListBucketMultipartUploads]
    facts: {MaxKeys: 1000}
    decided_earlier: [Prefix]
  - name: ui/empty-bucket
    request: "POST /ui/empty-bucket?bucket=$BUCKET&confirm=$BUCKET"
    needs: [DeleteObject]
    facts: {VersionId: $VERSION}
  - name: ui/empty-bucket
    request: "POST /ui/empty-bucket?bucket=$BUCKET&confirm=$BUCKET"
    needs: [AbortMultipartUpload]
    fixture: Upload
    watch: "/$BUCKET/new?uploadId=$UPLOAD"
