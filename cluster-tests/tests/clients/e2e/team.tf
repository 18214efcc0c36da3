# A team through the IAM API. `test_iam.py` applies it with both values of `changed`.

terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

variable "endpoint" { type = string }
variable "bucket" { type = string }
variable "changed" { type = bool }

provider "aws" {
  region                  = "us-east-1"
  skip_metadata_api_check = true
  endpoints {
    iam = var.endpoint
    sts = var.endpoint
  }
}

data "aws_iam_policy_document" "read" {
  statement {
    actions   = var.changed ? ["s3:ListBucket", "s3:GetObject"] : ["s3:ListBucket"]
    resources = ["arn:aws:s3:::${var.bucket}", "arn:aws:s3:::${var.bucket}/a b+c/*"]
  }
}

resource "aws_iam_user" "ann" {
  name          = "tofu-ann"
  path          = var.changed ? "/staff/" : "/"
  tags          = var.changed ? { stage = "live" } : { team = "web" }
  force_destroy = true
}

resource "aws_iam_access_key" "ann" {
  user   = aws_iam_user.ann.name
  status = var.changed ? "Inactive" : "Active"
}

resource "aws_iam_group" "web" { name = "tofu-web" }

resource "aws_iam_user_group_membership" "ann" {
  user   = aws_iam_user.ann.name
  groups = [aws_iam_group.web.name]
}

resource "aws_iam_policy" "read" {
  name        = "tofu-read"
  path        = "/web/"
  description = "Reads one bucket"
  tags        = aws_iam_user.ann.tags
  policy      = data.aws_iam_policy_document.read.json
}

resource "aws_iam_group_policy_attachment" "web" {
  group      = aws_iam_group.web.name
  policy_arn = aws_iam_policy.read.arn
}

resource "aws_iam_user_policy_attachment" "ann" {
  user       = aws_iam_user.ann.name
  policy_arn = aws_iam_policy.read.arn
}

resource "aws_iam_group_policy" "web" {
  group  = aws_iam_group.web.name
  policy = data.aws_iam_policy_document.read.json
}

resource "aws_iam_user_policy" "ann" {
  user   = aws_iam_user.ann.name
  policy = data.aws_iam_policy_document.read.json
}

output "key" {
  value     = [aws_iam_access_key.ann.id, aws_iam_access_key.ann.secret]
  sensitive = true
}
