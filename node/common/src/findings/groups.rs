//! Groups findings by their cause, for a terminal and the console.
//!
//! A finding is listed under a cause only if exactly one group can explain it. Every finding stays visible.
//! Codes, subjects and backends decide the groups. A message only decides how much of it, and of its remedy, is shown.

use super::Code;

/// A finding as a node of any release reports it.
#[derive(Clone, Copy, Debug)]
pub struct Reported<'a> {
    /// The name of its code.
    pub code: &'a str,
    /// False for a note.
    pub is_problem: bool,
    /// `None` if it concerns the whole cluster.
    pub node: Option<&'a str>,
    /// The name of the backend, job, bucket or key, if any.
    pub subject: &'a str,
    /// Empty from release 0.7.0, whose findings are then grouped by code and subject alone.
    pub backends: &'a [String],
    /// The observed facts.
    pub what: &'a str,
    /// What an operator can do.
    pub remedy: &'a str,
}

/// A message, and every node that has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line<'a> {
    /// The name of the finding's code.
    pub code: &'a str,
    /// Empty if it concerns the whole cluster.
    pub nodes: Vec<&'a str>,
    /// The observed facts.
    pub what: &'a str,
}

/// The findings of one code, or all exhausted budgets, with those that follow from them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group<'a> {
    /// False for a group of notes.
    pub is_problem: bool,
    /// Whether a cause or consequence [is an outage](Code::is_outage).
    pub is_outage: bool,
    /// Never empty.
    pub causes: Vec<Line<'a>>,
    /// The most severe first, without their own remedies.
    pub consequences: Vec<Line<'a>>,
    /// `None` for notes, and if the messages of the causes already state it.
    pub remedy: Option<&'a str>,
}

/// Outages come first, then other problems, then notes. `findings` must list causes before symptoms, as a status does.
pub fn by_cause<'a>(findings: impl IntoIterator<Item = Reported<'a>>) -> Vec<Group<'a>> {
    let mut members: Vec<Members<'a>> = Vec::new();
    for finding in findings {
        let explaining = members
            .iter_mut()
            .filter(|group| follows_from(&finding, &group.causes));
        if let [only] = Vec::from_iter(explaining).as_mut_slice() {
            only.consequences.push(finding);
        } else if let Some(same) = members
            .iter_mut()
            .find(|group| group.causes[0].is_same_kind(&finding))
        {
            same.causes.push(finding);
        } else {
            members.push(Members {
                causes: vec![finding],
                consequences: Vec::new(),
            });
        }
    }
    let mut groups: Vec<_> = members.into_iter().map(Members::into_group).collect();
    groups.sort_by_key(|group| (!group.is_outage, !group.is_problem));
    groups
}

/// Whether `causes` explain `symptom`, together or alone.
pub fn follows_from(symptom: &Reported<'_>, causes: &[Reported<'_>]) -> bool {
    if symptom.code == Code::BackendUnusable.name() && !symptom.backends.is_empty() {
        // Several nodes or providers may be down, so each backend can have another cause.
        let is_explained = |name: &String| causes.iter().any(|cause| cause.makes_unusable(name));
        return symptom.backends.iter().all(is_explained);
    }
    causes.iter().any(|cause| cause.explains(symptom))
}

struct Members<'a> {
    causes: Vec<Reported<'a>>,
    consequences: Vec<Reported<'a>>,
}

impl<'a> Members<'a> {
    fn into_group(mut self) -> Group<'a> {
        self.consequences
            .sort_by_key(|finding| (!finding.is_outage(), !finding.is_problem));
        let first = self.causes[0];
        let needs_remedy = first.is_problem && !self.causes.iter().all(Reported::states_remedy);
        let mut all = self.causes.iter().chain(&self.consequences);
        Group {
            is_problem: first.is_problem,
            is_outage: all.any(Reported::is_outage),
            causes: lines(&self.causes, |finding| finding.what),
            consequences: lines(&self.consequences, Reported::facts),
            remedy: needs_remedy.then_some(first.remedy),
        }
    }
}

fn lines<'a>(findings: &[Reported<'a>], text: impl Fn(&Reported<'a>) -> &'a str) -> Vec<Line<'a>> {
    let mut lines: Vec<Line<'a>> = Vec::new();
    for finding in findings {
        let what = text(finding);
        match lines
            .iter_mut()
            .find(|line| line.code == finding.code && line.what == what)
        {
            Some(line) => {
                let new_node = finding.node.filter(|node| !line.nodes.contains(node));
                line.nodes.extend(new_node);
            }
            None => lines.push(Line {
                code: finding.code,
                nodes: Vec::from_iter(finding.node),
                what,
            }),
        }
    }
    lines
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split([' ', ',', '.', ';']).filter(|word| !word.is_empty())
}

impl<'a> Reported<'a> {
    fn is_outage(&self) -> bool {
        Code::named(self.code).is_some_and(Code::is_outage)
    }

    fn is_over_budget(&self) -> bool {
        matches!(
            Code::named(self.code),
            Some(Code::BudgetSpent | Code::BudgetTooLow)
        )
    }

    fn is_same_kind(&self, other: &Reported<'_>) -> bool {
        self.code == other.code || (self.is_over_budget() && other.is_over_budget())
    }

    /// The message up to its advice. That of a failing provider stays whole, because it quotes the provider.
    fn facts(&self) -> &'a str {
        match self.what.split_once("; ") {
            Some((facts, _)) if self.code != Code::ProviderFailing.name() => facts,
            _ => self.what,
        }
    }

    /// Whether the message has the command that the remedy names or, if it names none, all its words in order.
    fn states_remedy(&self) -> bool {
        let Some(command) = self.remedy.split('`').find(|part| part.starts_with("holdfast ")) else {
            let mut stated = words(self.what);
            return words(self.remedy).all(|word| stated.any(|other| other.eq_ignore_ascii_case(word)));
        };
        // The message has values for the placeholders, which are in upper case.
        let fixed = command.split(char::is_uppercase).next().unwrap_or(command);
        self.what.contains(fixed)
    }

    fn concerns(&self, name: &str) -> bool {
        super::concerns(self.subject, self.backends, name)
    }

    fn makes_unusable(&self, backend: &str) -> bool {
        let is_fault = matches!(
            Code::named(self.code),
            Some(Code::PeerUnreachable | Code::BackendNotAttached | Code::DiskFaulty | Code::ProviderFailing)
        );
        is_fault && self.concerns(backend)
    }

    fn explains(&self, symptom: &Reported<'_>) -> bool {
        let Some((cause, effect)) = Code::named(self.code).zip(Code::named(symptom.code)) else {
            return false;
        };
        let is_down = matches!(
            cause,
            Code::PeerUnreachable
                | Code::BackendNotAttached
                | Code::DiskFaulty
                | Code::ProviderFailing
                | Code::BackendUnusable
        );
        let is_over_budget = self.is_over_budget();
        let is_full = matches!(cause, Code::DiskFull | Code::QuotaFull | Code::ClassFull);
        match effect {
            Code::ProviderFailing => cause == Code::BackendNotAttached && symptom.concerns(self.subject),
            // It lists no backends, so it is from release 0.7.0.
            Code::BackendUnusable => cause == Code::PeerUnreachable,
            Code::BudgetTooLow | Code::BudgetForecast | Code::ProviderUnchecked => {
                cause == Code::BudgetSpent && self.subject == symptom.subject
            }
            Code::GarbageStuck => (is_down || is_over_budget) && self.concerns(symptom.subject),
            Code::ClassFull => cause == Code::QuotaFull,
            Code::QuotaNearlyFull => matches!(cause, Code::QuotaFull | Code::ClassFull),
            Code::SpreadUnmet => is_down || cause == Code::BackendCordoned,
            Code::BackupDelayed => is_over_budget,
            Code::ObjectsUnreadable | Code::BackupDegraded => is_down || is_over_budget,
            Code::WritesDegraded => is_over_budget,
            Code::WritesRefused
            | Code::DrainStalled
            | Code::RepairPending
            | Code::UnderReplicated
            | Code::OffsiteBlocked => is_down || is_over_budget || is_full || cause == Code::BackendCordoned,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(code: Code, node: &'static str, subject: &'static str, what: &'static str) -> Reported<'static> {
        Reported {
            code: code.name(),
            is_problem: code.is_problem(),
            node: Some(node).filter(|node| !node.is_empty()),
            subject,
            backends: &[],
            what,
            remedy: code.remedy(),
        }
    }

    fn covering<'a>(finding: Reported<'a>, backends: &'a [String]) -> Reported<'a> {
        Reported { backends, ..finding }
    }

    /// Each group as its causes, then `<` and its consequences.
    fn outline(groups: &[Group<'_>]) -> Vec<String> {
        let list = |lines: &[Line<'_>]| {
            let texts = lines
                .iter()
                .map(|line| format!("{}{}", line.nodes.concat(), line.what));
            Vec::from_iter(texts).join(",")
        };
        let outlines = groups
            .iter()
            .map(|group| format!("{}<{}", list(&group.causes), list(&group.consequences)));
        outlines.collect()
    }

    #[test]
    fn spent_budgets_are_one_group_with_the_outage_first() {
        let groups = by_cause([
            found(Code::ClockSkew, "a", "", ":skew"),
            found(Code::BudgetSpent, "", "one", "one"),
            found(Code::BudgetSpent, "", "two", "two"),
            found(Code::BudgetTooLow, "a", "one", ":low; raise it"),
            found(Code::BudgetTooLow, "b", "one", ":low; raise it"),
            found(Code::ObjectsUnreadable, "", "", "unreadable; wait"),
            found(Code::BudgetForecast, "", "three", "forecast"),
            found(Code::BackupDelayed, "", "", "delayed"),
        ]);
        assert_eq!(
            outline(&groups),
            ["one,two<unreadable,ab:low,delayed", "a:skew<", "forecast<"]
        );
        let remedies = Vec::from_iter(groups.iter().map(|group| group.remedy.is_some()));
        assert_eq!(remedies, [true, true, false]);
        assert!(groups[0].is_outage && !groups[1].is_outage);
    }

    #[test]
    fn spent_and_too_low_budgets_are_one_cause() {
        let groups = by_cause([
            found(Code::BudgetSpent, "", "one", "spent"),
            found(Code::BudgetTooLow, "a", "two", ":low"),
            found(Code::BudgetTooLow, "b", "two", ":low"),
            found(Code::ObjectsUnreadable, "", "", "unreadable; wait"),
            found(Code::WritesRefused, "", "", "refused"),
        ]);
        assert_eq!(outline(&groups), ["spent,ab:low<unreadable,refused"]);
    }

    #[test]
    fn a_symptom_with_two_possible_causes_stands_alone() {
        let groups = by_cause([
            found(Code::BackendUnusable, "a", "", ": one"),
            found(Code::BudgetSpent, "", "two", "spent"),
            found(Code::ObjectsUnreadable, "", "", "unreadable; wait"),
        ]);
        assert_eq!(outline(&groups), ["unreadable; wait<", "a: one<", "spent<"]);
    }

    #[test]
    fn an_unusable_backend_folds_only_under_its_own_fault() {
        let names = ["one".to_owned(), "two".to_owned()];
        let groups = by_cause([
            found(Code::DiskFaulty, "", "one", "faulty"),
            covering(found(Code::BackendUnusable, "a", "", ": one"), &names[..1]),
            covering(found(Code::BackendUnusable, "b", "", ": one, two"), &names),
        ]);
        assert_eq!(outline(&groups), ["faulty<a: one", "b: one, two<"]);
    }

    #[test]
    fn unreachable_nodes_explain_only_their_disks() {
        let names = ["b", "c", "cloud"].map(str::to_owned);
        let grouped = |unusable: usize| {
            outline(&by_cause([
                covering(found(Code::PeerUnreachable, "b", "", ":down"), &names[..1]),
                covering(found(Code::PeerUnreachable, "c", "", ":down"), &names[1..2]),
                covering(
                    found(Code::BackendUnusable, "a", "", ":unusable"),
                    &names[..unusable],
                ),
                found(Code::UnderReplicated, "", "", "few"),
            ]))
        };
        assert_eq!(grouped(2), ["bc:down<a:unusable,few"]);
        assert_eq!(grouped(3), ["bc:down<", "a:unusable<", "few<"]);
    }

    #[test]
    fn rewording_a_message_does_not_change_its_group() {
        let one = ["one".to_owned()];
        let two = ["two".to_owned()];
        for what in [
            "",
            "reworded",
            "provider one is slow: one",
            "provider two is slow: two",
        ] {
            let about = |code, subject| found(code, "", subject, what);
            let detached = about(Code::BackendNotAttached, "one");
            let failing = covering(about(Code::ProviderFailing, ""), &one);
            for (cause, symptom, is_explained) in [
                (detached, failing, true),
                (detached, covering(about(Code::ProviderFailing, ""), &two), false),
                (failing, covering(about(Code::BackendUnusable, ""), &one), true),
                (failing, covering(about(Code::BackendUnusable, ""), &two), false),
                (failing, about(Code::GarbageStuck, "one"), true),
                (failing, about(Code::GarbageStuck, "two"), false),
            ] {
                let groups = by_cause([cause, symptom]);
                assert_eq!(groups.len() == 1, is_explained, "{groups:?}");
            }
        }
    }

    #[test]
    fn a_finding_without_backends_stands_alone() {
        let groups = by_cause([
            found(Code::DiskFaulty, "", "one", "faulty"),
            found(Code::BackendUnusable, "a", "", ": one"),
        ]);
        assert_eq!(outline(&groups), ["faulty<", "a: one<"]);
    }

    #[test]
    fn a_command_in_the_message_replaces_the_remedy() {
        let what = "spent; run `holdfast admin backends set one --egress-limit SIZE`";
        assert_eq!(
            by_cause([found(Code::BudgetSpent, "", "one", what)])[0].remedy,
            None
        );
    }

    #[test]
    fn a_remedy_that_repeats_the_message_is_left_out() {
        let has_remedy = |what| {
            by_cause([found(Code::PeerUnreachable, "a", "", what)])[0]
                .remedy
                .is_some()
        };
        assert!(!has_remedy(
            "unreachable; check that it runs and that its peer port a:9100 is open"
        ));
        assert!(has_remedy("unreachable; check that it runs"));
    }

    #[test]
    fn a_code_of_a_later_release_is_kept() {
        let later = Reported {
            code: "later",
            ..found(Code::Other, "", "", "new")
        };
        assert_eq!(by_cause([later])[0].causes[0].code, "later");
    }
}
