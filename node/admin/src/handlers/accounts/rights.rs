//! Translates a MinIO user's policies into bucket grants and statements of bucket policies, without widening them.
//!
//! The actions of an access key are too coarse for this: `write` and `delete` together also set lifecycle rules.

use std::collections::{BTreeMap, BTreeSet};

use api_admin::proto::ImportUserRequest;
use api_s3::documents::Policy;
use api_s3::port::BucketName;
use serde_json::{Value, json};

use super::iam::{self, ARN, Actions, CREATE_BUCKET, Rule, Statement};

/// Bounds the pairwise intersection of two policies.
const MAX_RULES: usize = 200;

/// What a user may do.
#[derive(Debug, Default)]
pub(crate) struct Rights {
    /// The buckets that it is granted; `*` means all.
    pub(crate) buckets: Vec<String>,
    pub(crate) create_buckets: bool,
    /// Validated statements for the policies of other buckets.
    pub(crate) statements: BTreeMap<String, Vec<Value>>,
    pub(crate) left_out: BTreeSet<String>,
}

impl Rights {
    /// The request's name and parent must be valid user names. `existing` names the cluster's buckets.
    pub(crate) fn of(request: &ImportUserRequest, existing: &BTreeSet<&str>) -> Self {
        let mut rights = Self::default();
        if let Err(why) = rights.translate(request, existing) {
            rights
                .left_out
                .insert(format!("all rights, because {why}; grant them by hand"));
        }
        rights
    }

    fn translate(&mut self, request: &ImportUserRequest, existing: &BTreeSet<&str>) -> Result<(), String> {
        let user = request.parent.as_ref().unwrap_or(&request.name);
        // Each layer must allow a request.
        let mut layers = vec![iam::parse(&request.policies, user, &mut self.left_out)?];
        if request.session_policy.is_some() {
            layers.push(iam::parse(
                request.session_policy.as_slice(),
                user,
                &mut self.left_out,
            )?);
        }
        let each_allows = |test: fn(&Statement) -> bool| {
            layers.iter().all(|layer| {
                layer
                    .iter()
                    .any(|statement| !statement.is_deny && test(statement))
            })
        };
        if each_allows(is_unrestricted) && !layers.iter().flatten().any(|statement| statement.is_deny) {
            self.buckets.push("*".to_owned());
            self.create_buckets = true;
            return Ok(());
        }
        if each_allows(has_bucket_wildcard) {
            self.left_out
                .insert("access to buckets that are created later; grant it then".to_owned());
        }
        if each_allows(|statement| {
            has_bucket_wildcard(statement) && statement.actions.contains(CREATE_BUCKET)
        }) {
            self.left_out
                .insert("creating buckets; `users update --create-buckets` allows any name".to_owned());
        }
        let resources = layers.iter().flatten().flat_map(|statement| &statement.resources);
        let mut buckets: BTreeSet<&str> = resources.map(|resource| bucket_of(resource)).collect();
        buckets.retain(|name| BucketName::new(name).is_ok());
        for name in existing {
            buckets.insert(name);
        }
        for bucket in buckets {
            if let Err(why) = self.add_bucket(&request.name, bucket, &layers, existing.contains(bucket)) {
                self.left_out
                    .insert(format!("all access to bucket {bucket}: {why}"));
            }
        }
        Ok(())
    }

    fn add_bucket(
        &mut self,
        user: &str,
        bucket: &str,
        layers: &[Vec<Statement>],
        exists: bool,
    ) -> Result<(), String> {
        let mut allows: Option<Vec<Rule>> = None;
        let mut denies = Vec::new();
        for layer in layers {
            let rules = layer
                .iter()
                .flat_map(|statement| statement.rules(bucket))
                .take(MAX_RULES + 1);
            let (denied, allowed): (Vec<_>, Vec<_>) = rules.partition(|rule| rule.is_deny);
            if denied.len() + allowed.len() > MAX_RULES {
                return Err(format!("the policies name more than {MAX_RULES} resources in it"));
            }
            denies.extend(denied);
            allows = Some(match allows {
                Some(outer) => self.intersect(bucket, &outer, &allowed),
                None => allowed,
            });
        }
        let allows = allows.unwrap_or_default();
        // A grant with a Deny beside it would widen as soon as the bucket's policy is replaced.
        if denies.is_empty() && allows_all(&allows, None) && allows_all(&allows, Some("*")) {
            self.buckets.push(bucket.to_owned());
            return Ok(());
        }
        if !exists && !allows.is_empty() {
            return Err("it does not exist; create or migrate it before importing the user".to_owned());
        }
        let mut statements = Vec::new();
        for rule in &denies {
            statements.push(statement(rule, user, bucket)?);
        }
        for mut rule in allows {
            rule.actions = &rule.actions - &iam::reserved();
            if rule.actions.is_empty() {
                continue;
            }
            match statement(&rule, user, bucket) {
                Ok(statement) => statements.push(statement),
                Err(why) => {
                    self.left_out
                        .insert(format!("an Allow in bucket {bucket}: {why}"));
                }
            }
        }
        if !statements.is_empty() {
            self.statements.insert(bucket.to_owned(), statements);
        }
        Ok(())
    }

    /// What both lists allow.
    fn intersect(&mut self, bucket: &str, outer: &[Rule], inner: &[Rule]) -> Vec<Rule> {
        let mut rules = Vec::new();
        for (one, other) in outer
            .iter()
            .flat_map(|one| inner.iter().map(move |other| (one, other)))
        {
            let actions = &one.actions & &other.actions;
            let may_overlap = fixed_prefix(one).starts_with(fixed_prefix(other))
                || fixed_prefix(other).starts_with(fixed_prefix(one));
            if actions.is_empty() || !may_overlap {
                continue;
            }
            let narrower = covers(one, other)
                .then_some(other)
                .or(covers(other, one).then_some(one));
            let has_one_condition =
                one.condition.is_none() || other.condition.is_none() || one.condition == other.condition;
            let Some(narrower) = narrower.filter(|_| has_one_condition) else {
                self.left_out.insert(format!(
                    "an Allow in bucket {bucket} that its parent's policy only partly covers"
                ));
                continue;
            };
            rules.push(Rule {
                is_deny: false,
                actions,
                keys: narrower.keys.clone(),
                condition: one.condition.as_ref().or(other.condition.as_ref()).cloned(),
            });
        }
        rules
    }
}

fn is_unrestricted(statement: &Statement) -> bool {
    statement.condition.is_none()
        && statement.actions == iam::selected("*")
        && statement
            .resources
            .iter()
            .any(|resource| resource == "*" || resource == "*/*")
}

fn has_bucket_wildcard(statement: &Statement) -> bool {
    statement
        .resources
        .iter()
        .any(|resource| bucket_of(resource).contains(['*', '?']))
}

fn bucket_of(resource: &str) -> &str {
    resource.split('/').next().unwrap_or_default()
}

fn allows_all(rules: &[Rule], keys: Option<&str>) -> bool {
    let rules = rules
        .iter()
        .filter(|rule| rule.condition.is_none() && rule.keys.as_deref() == keys);
    let allowed: Actions = rules.flat_map(|rule| rule.actions.iter().copied()).collect();
    allowed == iam::actions_on(keys)
}

/// The start of a rule's keys, up to the first wildcard.
fn fixed_prefix(rule: &Rule) -> &str {
    rule.keys
        .as_deref()
        .and_then(|keys| keys.split(['*', '?']).next())
        .unwrap_or_default()
}

/// Whether `wide` is certain to match every key that `narrow` does.
fn covers(wide: &Rule, narrow: &Rule) -> bool {
    let prefix = wide.keys.as_deref().and_then(|keys| keys.strip_suffix('*'));
    wide.keys == narrow.keys || prefix.is_some_and(|prefix| fixed_prefix(narrow).starts_with(prefix))
}

/// A rule as a statement of the bucket's policy.
fn statement(rule: &Rule, user: &str, bucket: &str) -> Result<Value, String> {
    let resource = match &rule.keys {
        Some(keys) => format!("{ARN}{bucket}/{keys}"),
        None => format!("{ARN}{bucket}"),
    };
    // Only a Deny is reviewed for whether it can apply, so an Allow gets its effect afterwards.
    let mut statement = json!({"Effect": "Deny", "Principal": {"AWS": user}, "Resource": resource});
    let others = &iam::actions_on(rule.keys.as_deref()) - &rule.actions;
    // The short forms leave space for more users in one policy.
    if others.is_empty() {
        statement["Action"] = json!("s3:*");
    } else if others.is_subset(&iam::reserved()) {
        statement["NotAction"] = json!(others);
    } else {
        statement["Action"] = json!(rule.actions);
    }
    if let Some(condition) = &rule.condition {
        statement["Condition"] = condition.clone();
    }
    let text = json!({"Statement": statement}).to_string();
    let policy = Policy::parse(&text, bucket).map_err(|error| error.message)?;
    policy
        .review(|name| name == user)
        .map_err(|error| error.message)?;
    if !rule.is_deny {
        statement["Effect"] = json!("Allow");
    }
    Ok(statement)
}

#[cfg(test)]
mod tests {
    use api_s3::documents::{Effect, Facts, Permission};
    use api_s3::port::RequestContext;

    use super::*;

    fn rule(effect: &str, action: &str, resource: &str) -> Value {
        json!({"Effect": effect, "Action": [action], "Resource": [format!("{ARN}{resource}")]})
    }

    fn rights(statements: &[Value], session: Option<Value>) -> Rights {
        let request = ImportUserRequest {
            name: "bob".to_owned(),
            policies: vec![json!({"Statement": statements}).to_string()],
            session_policy: session.map(|statement| json!({"Statement": statement}).to_string()),
            ..ImportUserRequest::default()
        };
        Rights::of(&request, &BTreeSet::from(["logs", "photos"]))
    }

    fn may(rights: &Rights, permission: Permission, resource: &str) -> bool {
        let bucket = bucket_of(resource);
        assert!(!rights.buckets.iter().any(|name| name == bucket || name == "*"));
        let Some(statements) = rights.statements.get(bucket) else {
            return false;
        };
        let policy = Policy::parse(&json!({"Statement": statements}).to_string(), bucket).unwrap();
        let request = RequestContext::default();
        let facts = Facts {
            user: Some("bob"),
            request: &request,
            prefix: None,
            existing_tags: &[],
        };
        policy.evaluate(permission, resource, &facts) == Some(Effect::Allow)
    }

    #[test]
    fn full_access_becomes_a_grant() {
        for (resource, granted) in [("*", "*"), ("photos/*", "photos"), ("later/*", "later")] {
            let rights = rights(&[rule("Allow", "s3:*", resource)], None);
            assert_eq!(rights.buckets, [granted]);
            assert_eq!(rights.create_buckets, granted == "*");
            assert!(rights.statements.is_empty() && rights.left_out.is_empty());
        }
    }

    #[test]
    fn home_folder_stays_confined() {
        let rights = rights(&[rule("Allow", "s3:*", "photos/${aws:username}/*")], None);
        assert!(may(&rights, Permission::PutObject, "photos/bob/a"));
        assert!(!may(&rights, Permission::PutObject, "photos/ann/a"));
        assert!(!may(&rights, Permission::PutObjectAcl, "photos/bob/a"));
        assert!(!may(&rights, Permission::PutLifecycleConfiguration, "photos"));
    }

    #[test]
    fn deny_covers_versions_and_cannot_be_lifted() {
        let rights = rights(
            &[
                rule("Allow", "s3:*", "*"),
                rule("Deny", "s3:GetObject", "ph*.key"),
            ],
            None,
        );
        assert_eq!(rights.buckets, ["logs"]);
        assert!(may(&rights, Permission::GetObject, "photos/a.jpg"));
        assert!(!may(&rights, Permission::GetObjectVersion, "photos/a.key"));
        assert!(!may(&rights, Permission::PutBucketPolicy, "photos"));
    }

    #[test]
    fn version_action_alone_grants_nothing() {
        for action in [
            "s3:DeleteObjectVersion",
            "s3:GetObjectVersion*",
            "s3:GetObjectVersionTagging",
        ] {
            let rights = rights(&[rule("Allow", action, "photos/*")], None);
            assert!(rights.statements.is_empty(), "{rights:?}");
        }
    }

    #[test]
    fn unsupported_deny_grants_nothing() {
        for (element, value) in [
            ("Condition", json!({"StringEquals": {"jwt:sub": "x"}})),
            (
                "Condition",
                json!({"StringEquals": {"s3:ExistingObjectTag/keep": "yes"}}),
            ),
            ("NotResource", json!("*")),
            ("Resource", json!("arn:aws:s3:::${jwt:sub}/*")),
        ] {
            let mut deny = rule("Deny", "s3:PutObject", "photos/*");
            deny[element] = value;
            let rights = rights(&[rule("Allow", "s3:*", "photos/*"), deny], None);
            assert!(!may(&rights, Permission::PutObject, "photos/a"), "{element}");
            assert_eq!(rights.left_out.len(), 1, "{element}");
        }
    }

    #[test]
    fn dead_allow_is_listed() {
        let mut allow = rule("Allow", "s3:GetObject", "photos/*");
        allow["Condition"] = json!({"StringEquals": {"s3:prefix": "a"}});
        let rights = rights(&[allow], None);
        assert!(rights.statements.is_empty());
        assert!(rights.left_out.first().unwrap().contains("can never apply"));
    }

    #[test]
    fn session_policy_only_narrows() {
        let rights = rights(
            &[rule("Allow", "s3:*", "photos/a/*")],
            Some(rule("Allow", "s3:GetObject", "*")),
        );
        assert!(may(&rights, Permission::GetObject, "photos/a/1"));
        assert!(!may(&rights, Permission::PutObject, "photos/a/1"));
        assert!(!may(&rights, Permission::GetObject, "photos/b/1"));
        assert!(!may(&rights, Permission::GetObject, "logs/a/1"));
        assert!(rights.left_out.is_empty());
    }

    #[test]
    fn lost_rights_are_listed() {
        for (action, resource, word) in [
            ("admin:*", "*", "admin:*"),
            ("s3:GetObject", "*", "created later"),
            ("s3:GetObject", "gone/*", "does not exist"),
        ] {
            let rights = rights(&[rule("Allow", action, resource)], None);
            assert!(
                rights.left_out.iter().any(|line| line.contains(word)),
                "{rights:?}"
            );
        }
    }
}
