# Every S3 resource of the aws provider that Holdfast supports. `applications.py` applies it with both values of `changed`.

terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

variable "endpoint" { type = string }
variable "changed" { type = bool }

provider "aws" {
  region                      = "us-east-1"
  s3_use_path_style           = true
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
  endpoints {
    s3        = var.endpoint
    s3control = var.endpoint
    iam       = var.endpoint
    sts       = var.endpoint
  }
}

resource "aws_s3_bucket" "site" {
  bucket        = "site"
  force_destroy = true
  tags          = { team = "web", stage = var.changed ? "live" : "test" }
}

resource "aws_s3_bucket_versioning" "site" {
  bucket = aws_s3_bucket.site.id
  versioning_configuration { status = var.changed ? "Suspended" : "Enabled" }
}

resource "aws_s3_bucket_ownership_controls" "site" {
  bucket = aws_s3_bucket.site.id
  rule { object_ownership = "BucketOwnerPreferred" }
}

resource "aws_s3_bucket_public_access_block" "site" {
  bucket             = aws_s3_bucket.site.id
  ignore_public_acls = var.changed
}

resource "aws_s3_bucket_acl" "site" {
  bucket = aws_s3_bucket_ownership_controls.site.bucket
  acl    = "private"
}

resource "aws_s3_bucket_policy" "site" {
  bucket = aws_s3_bucket.site.id
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Deny", Principal = "*", Action = "s3:PutObject", Resource = "${aws_s3_bucket.site.arn}/frozen/*" }]
  })
}

resource "aws_s3_bucket_cors_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  cors_rule {
    allowed_headers = ["Content-Type"]
    allowed_methods = ["GET", "PUT"]
    allowed_origins = ["https://app.example"]
    expose_headers  = ["ETag"]
    max_age_seconds = var.changed ? 60 : 600
  }
}

resource "aws_s3_bucket_server_side_encryption_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  rule {
    apply_server_side_encryption_by_default { sse_algorithm = "AES256" }
    bucket_key_enabled       = !var.changed
    blocked_encryption_types = [var.changed ? "SSE-C" : "NONE"]
  }
}

# It stays the same, because the provider waits for about a minute after each change.
resource "aws_s3_bucket_lifecycle_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  rule {
    id     = "scratch"
    status = "Enabled"
    filter {
      and {
        prefix                   = "tmp/"
        tags                     = { keep = "no" }
        object_size_greater_than = 10
      }
    }
    expiration { days = 7 }
  }
  rule {
    id     = "leftovers"
    status = "Enabled"
    filter {}
    expiration { expired_object_delete_marker = true }
    noncurrent_version_expiration { noncurrent_days = 30 }
    abort_incomplete_multipart_upload { days_after_initiation = 1 }
  }
}

resource "aws_s3_object" "page" {
  bucket        = aws_s3_bucket_versioning.site.bucket
  key           = "index.html"
  content       = "hello"
  content_type  = "text/html"
  cache_control = "no-cache"
  metadata      = { author = "alice" }
  tags          = { draft = var.changed ? "no" : "yes" }
}

resource "aws_s3_object_copy" "page" {
  bucket            = aws_s3_bucket.site.id
  key               = "copy.html"
  source            = "${aws_s3_object.page.bucket}/${aws_s3_object.page.key}"
  tagging_directive = "REPLACE"
}

resource "aws_s3_bucket" "archive" {
  bucket              = "archive"
  object_lock_enabled = true
}

resource "aws_s3_bucket_object_lock_configuration" "archive" {
  bucket = aws_s3_bucket.archive.id
  rule {
    default_retention {
      mode = "GOVERNANCE"
      days = var.changed ? 2 : 1
    }
  }
}

resource "aws_s3_bucket_lifecycle_configuration" "archive" {
  bucket                                 = aws_s3_bucket.archive.id
  transition_default_minimum_object_size = "varies_by_storage_class"
  rule {
    id     = "end"
    status = "Disabled"
    filter { prefix = "old/" }
    expiration { date = "2040-01-01T00:00:00Z" }
  }
}

resource "aws_s3_bucket_website_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  index_document { suffix = "index.html" }
  error_document { key = var.changed ? "404.html" : "error.html" }
  routing_rule {
    condition { key_prefix_equals = "docs/" }
    redirect { replace_key_prefix_with = "manual/" }
  }
}

# The operator has granted this bucket the targets `hook` and `second-site`.
resource "aws_s3_bucket_notification" "archive" {
  bucket = aws_s3_bucket.archive.id
  queue {
    queue_arn     = "arn:aws:sqs:::hook"
    events        = ["s3:ObjectCreated:*", "s3:ObjectTagging:*"]
    filter_prefix = "scans/"
    filter_suffix = var.changed ? ".pdf" : ".png"
  }
  topic {
    id        = "removals"
    topic_arn = "arn:aws:sns:::hook"
    events    = ["s3:ObjectRemoved:*", "s3:LifecycleExpiration:*"]
  }
}

resource "aws_s3_bucket_replication_configuration" "archive" {
  bucket = aws_s3_bucket.archive.id
  role   = "arn:aws:iam:::role/second-site"
  rule {
    status = "Enabled"
    filter {}
    delete_marker_replication { status = var.changed ? "Disabled" : "Enabled" }
    existing_object_replication { status = "Enabled" }
    destination { bucket = "arn:aws:s3:::two" }
  }
  rule {
    id       = "contracts"
    status   = "Enabled"
    priority = 2
    filter {
      and {
        prefix = "scans/"
        tags   = { kind = "contract", signed = "yes" }
      }
    }
    delete_marker_replication { status = "Disabled" }
    source_selection_criteria {
      sse_kms_encrypted_objects { status = "Enabled" }
    }
    destination {
      bucket        = "arn:aws:s3:::two"
      storage_class = "STANDARD_IA"
      encryption_configuration { replica_kms_key_id = "arn:aws:kms:::key/contracts" }
      metrics { status = "Enabled" }
    }
  }
}
