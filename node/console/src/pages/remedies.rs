//! Links from a finding of the status to the controls that apply its remedy.

use api_admin::proto::StatusFinding;
use node_common::findings::Code;

use crate::context::ConsoleContext;
use crate::html::{is_blank, url};
use crate::{backend_forms, calls};

#[derive(Debug, PartialEq)]
pub(super) struct RemedyLink {
    pub(super) label: String,
    pub(super) target: String,
    needs: Needs,
}

/// The right without which the link's page does not offer the control.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Needs {
    EditBackend,
    ChangeBackend,
    ControlJob,
    ApplySettings,
    UpdateUser,
    /// The entry of the navigation with this path.
    Section(&'static str),
}

impl RemedyLink {
    fn new(label: impl Into<String>, target: impl Into<String>, needs: Needs) -> Self {
        Self {
            label: label.into(),
            target: target.into(),
            needs,
        }
    }

    pub(super) fn is_offered(&self, context: &ConsoleContext<'_>) -> bool {
        match self.needs {
            Needs::EditBackend => !is_blank(&backend_forms::edit_link(context, "")),
            Needs::ChangeBackend => context.may::<calls::ChangeBackend>(),
            Needs::ControlJob => context.may::<calls::ControlJob>(),
            Needs::ApplySettings => context.may::<calls::ApplySettings>(),
            Needs::UpdateUser => context.may::<calls::UpdateUser>(),
            Needs::Section(path) => super::SECTIONS.iter().any(|section| {
                section.path == path && section.is_shown.is_none_or(|is_shown| is_shown(context))
            }),
        }
    }
}

/// Empty if the console has no control for the finding.
pub(super) fn links(finding: &StatusFinding) -> Vec<RemedyLink> {
    let Some(code) = Code::named(&finding.code) else {
        return Vec::new();
    };
    let subject = finding.subject.as_str();
    let each_backend = |link: &dyn Fn(&str) -> RemedyLink| {
        let names = finding.backends.iter().map(String::as_str).chain([subject]);
        let mut links = Vec::from_iter(names.filter(|name| !name.is_empty()).map(link));
        if links.is_empty() {
            links.push(section("Backends", "backends"));
        }
        links
    };
    let link = match code {
        Code::BudgetSpent
        | Code::BudgetTooLow
        | Code::BudgetForecast
        | Code::RepairOverBudget
        | Code::QuotaNearlyFull
        | Code::BackendNotAttached => return each_backend(&edit),
        Code::ProviderFailing => {
            let mut links = each_backend(&|name: &str| backend_card("Probe", name));
            links.extend(each_backend(&edit));
            return links;
        }
        Code::BackendUnusable | Code::ProviderUnchecked => {
            return each_backend(&|name: &str| backend_card("Probe", name));
        }
        Code::BackendCordoned => return each_backend(&|name: &str| backend_card("Uncordon", name)),
        Code::DiskFull
        | Code::QuotaFull
        | Code::ClassFull
        | Code::TooFewBackends
        | Code::WritesRefused
        | Code::WritesDegraded
        | Code::DrainStalled
        | Code::CodingBlocked
        | Code::ObjectsUnreadable
        | Code::OffsiteBlocked
        | Code::CostForecast
        | Code::BackendRemoved => section("Backends", "backends"),
        Code::RebalanceNeeded => RemedyLink::new("Rebalance", "backends#rebalance", Needs::ControlJob),
        Code::JobPaused => job("Resume", subject),
        Code::RepairHeld => job("Run", "repair"),
        Code::ReplicasKept => job("Run", "sweep"),
        Code::JobFailing
        | Code::RepairPending
        | Code::UnderReplicated
        | Code::ConversionIncomplete
        | Code::WebhookFailing => section("Jobs", "jobs"),
        Code::BucketQuotaNearlyFull | Code::BucketQuotaInactive => RemedyLink::new(
            format!("Set the quota of {subject}"),
            url("properties", &[("bucket", subject)]),
            Needs::ApplySettings,
        ),
        // A person's quota comes from a role.
        Code::UserQuotaNearlyFull if subject.starts_with("oidc:") => section("Sign-on", "roles"),
        Code::UserQuotaNearlyFull | Code::AccessKeyExpiring | Code::AccessKeyUnreadable => RemedyLink::new(
            format!("Open user {subject}"),
            url("user", &[("name", subject)]),
            Needs::UpdateUser,
        ),
        Code::RotationWaiting | Code::MasterKeyMissing | Code::KeyDestructionPending => {
            section("Encryption", "encryption")
        }
        Code::AlertsFailing | Code::ConfigDrift => section("Settings", "settings"),
        Code::TransferIncomplete => section("Migrations", "transfers"),
        _ => return Vec::new(),
    };
    vec![link]
}

fn edit(backend: &str) -> RemedyLink {
    let target = url("backend", &[("name", backend)]);
    RemedyLink::new(format!("Edit {backend}"), target, Needs::EditBackend)
}

fn backend_card(verb: &str, backend: &str) -> RemedyLink {
    let target = format!("backends#backend-{backend}");
    RemedyLink::new(format!("{verb} {backend}"), target, Needs::ChangeBackend)
}

fn job(verb: &str, name: &str) -> RemedyLink {
    RemedyLink::new(
        format!("{verb} {name}"),
        format!("jobs#job-{name}"),
        Needs::ControlJob,
    )
}

fn section(title: &str, path: &'static str) -> RemedyLink {
    RemedyLink::new(format!("Open {title}"), path, Needs::Section(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn links_of(code: Code, subject: &str, backends: &[&str]) -> Vec<RemedyLink> {
        links(&StatusFinding {
            code: code.name().to_owned(),
            subject: subject.to_owned(),
            backends: backends.iter().map(|&name| name.to_owned()).collect(),
            ..StatusFinding::default()
        })
    }

    #[test]
    fn links_lead_to_the_subject() {
        let cases: [(Code, &str, &[&str], &[&str]); 6] = [
            (Code::BudgetSpent, "east", &[], &["backend?name=east"]),
            (Code::BudgetSpent, "", &[], &["backends"]),
            (
                Code::BackendUnusable,
                "",
                &["a", "b"],
                &["backends#backend-a", "backends#backend-b"],
            ),
            (Code::JobPaused, "rewrap", &[], &["jobs#job-rewrap"]),
            (Code::UserQuotaNearlyFull, "a&b", &[], &["user?name=a%26b"]),
            (Code::ClockSkew, "", &[], &[]),
        ];
        for (code, subject, backends, targets) in cases {
            let links = links_of(code, subject, backends);
            assert_eq!(
                Vec::from_iter(links.iter().map(|link| link.target.as_str())),
                targets
            );
        }
    }

    #[test]
    fn remedies_for_backends_and_jobs_have_a_link() {
        let commands = [
            "backends set",
            "backends uncordon",
            "backends probe",
            "backends rebalance",
            "jobs resume",
        ];
        for &code in Code::ALL {
            let links = links_of(code, "name", &[]);
            let has_control = commands.iter().any(|command| code.remedy().contains(command));
            assert!(!has_control || !links.is_empty(), "{code:?}");
            for link in links {
                if let Needs::Section(path) = link.needs {
                    assert!(crate::pages::SECTIONS.iter().any(|section| section.path == path));
                }
            }
        }
    }
}
