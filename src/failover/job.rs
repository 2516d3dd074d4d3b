//! A failover as a value. The command line is read once, here, and the processes that a failover
//! starts get theirs from [`Job::words_for`].

use crate::cli::common::{self, BadValue, Verbosity};
use crate::cli::migrate::DomuArgument;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::failover::{Intent, Plan};
use crate::core::fleet::failover::Consent;
use crate::core::fleet::model::{Fleet, HostAnswer};
use crate::core::report::advice::Advice;
use crate::core::report::command::REASON_PLACEHOLDER;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, unique};
use crate::core::start::StartCause;
use crate::fleet::check_host_name;
use crate::host::context::Context;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::msg;

#[derive(Debug, Clone)]
pub(crate) struct Job {
    pub work: Work,
    pub fenced_by: FencedBy,
    /// Empty in a dry run without one, and until it is asked for or a switch has given it.
    pub reason: String,
    /// It is `failover HOST`, which also takes a host that is up and has lost its disks.
    pub is_by_host_name: bool,
    /// The host of `--host`, and then those of `--dead`. Only for a single domU there may be none.
    pub dead: Vec<HostName>,
    pub except: Vec<DomuName>,
    /// No question is asked.
    pub is_confirmed: bool,
    pub is_dry_run: bool,
    pub consent: Consent,
    /// These hosts have just denied the key, and sshd punishes more attempts.
    pub denied_by: Vec<HostName>,
    /// The cluster has lost these hosts, and the one probe of this failover has found them silent.
    pub silent: Vec<HostName>,
    pub verbosity: Verbosity,
    pub reader: Reader,
}

/// Who vouches that the dead hosts are off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FencedBy {
    Person,
    /// The failover first switches them off. Its other processes act as for a person.
    Switch,
    /// Pacemaker has fenced them, and nobody is there to accept a risk.
    Cluster,
    /// No host is dead. That of `--host` is up, and its disks have failed.
    Nobody,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Work {
    /// `failover DOMU`.
    Domu(DomuName),
    /// A domU that is a resource of Pacemaker, in a cluster that the operator has made.
    DomuOfPacemaker(DomuName),
    /// `failover ALL`.
    AllHere,
    /// `failover HOST`, or `failover ALL --fleet`.
    AllInFleet,
    /// A survivor's part of that. It is passed on if it is for another host.
    Part { part: Part, on: Option<HostName> },
    /// `failover ALL --not-dead`.
    TakeBack,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Part {
    /// What comes before any start.
    Prepare,
    /// Start these domUs, in this order.
    Share(Vec<DomuName>),
    /// Save that the hosts are dead.
    Declare,
}

/// Who reads the result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    Person,
    /// `--json`.
    Script,
    /// The failover that this one is a part of.
    Parent,
}

impl Job {
    /// Refuses options that do not go together. `named_host` stands in the place of a domU.
    pub(super) fn from_args(
        context: Context<'_>,
        args: &FailoverArgs,
        named_host: Option<HostName>,
    ) -> CommandResult<Job> {
        let work = match named_host {
            Some(_) if args.not_dead => Work::TakeBack,
            Some(_) => Work::AllInFleet,
            None => work_of(args)?,
        };
        let needs_reason = !args.not_dead && !args.power_off && !args.dry_run;
        let reason = args.reason.trim();
        if !reason.is_empty() || (needs_reason && work != Work::AllInFleet) {
            check_reason(reason)?;
        } else if needs_reason && (args.json || !context.console.is_interactive()) {
            return Err(usage(msg!(
                "A failover needs a reason. Without a terminal, add: --reason '...'"
            )));
        }
        if args.json && !args.yes && !args.dry_run {
            return Err(usage(msg!(
                "--json asks no question. Add: --yes, or --dry-run"
            )));
        }
        let dead = named_host.iter().chain(&args.host).chain(&args.dead);
        Ok(Job {
            work,
            fenced_by: match (args.unattended, args.power_off) {
                _ if args.failed_disks => FencedBy::Nobody,
                (true, _) => FencedBy::Cluster,
                (_, true) => FencedBy::Switch,
                _ => FencedBy::Person,
            },
            reason: reason.to_string(),
            is_by_host_name: named_host.is_some(),
            dead: unique(dead.cloned()),
            except: args.except.clone(),
            is_confirmed: args.yes,
            is_dry_run: args.dry_run,
            consent: if args.accept_old_data {
                Consent::All
            } else {
                Consent::Named(args.part.old_data_of.clone())
            },
            denied_by: args.denied_by.clone(),
            silent: args.silent.clone(),
            verbosity: args.verbosity,
            reader: match (args.json, args.results) {
                (true, _) => Reader::Script,
                (_, true) => Reader::Parent,
                _ => Reader::Person,
            },
        })
    }

    pub(super) fn after_fence(work: Work, fenced: Vec<HostName>, reason: &str) -> Job {
        Job {
            work,
            fenced_by: FencedBy::Cluster,
            reason: reason.to_string(),
            is_by_host_name: false,
            dead: fenced,
            except: Vec::new(),
            is_confirmed: true,
            is_dry_run: false,
            consent: Consent::NONE,
            denied_by: Vec::new(),
            silent: Vec::new(),
            verbosity: Verbosity {
                verbose: false,
                quiet: true,
            },
            reader: Reader::Person,
        }
    }

    /// The job with its reason. A person who has given none is asked this question.
    pub(super) fn with_reason(
        &self,
        context: Context<'_>,
        question: &Message,
    ) -> CommandResult<Job> {
        let mut job = self.clone();
        if job.reason.is_empty() && !job.is_dry_run {
            job.reason = context.console.ask(question).unwrap_or_default();
            if job.reason.is_empty() {
                return Err(Failure::new(Exit::Refused, msg!("No changes made.")));
            }
            check_reason(&job.reason)?;
        }
        Ok(job)
    }

    /// The domUs on old data that may be offered: all, if a person at a terminal is warned of each
    /// before the question. `--yes` alone is not enough.
    pub(super) fn possible_consent(&self, context: Context<'_>) -> &Consent {
        if context.console.is_interactive() && !self.is_confirmed {
            &Consent::All
        } else {
            &self.consent
        }
    }

    /// What this job asks of the fleet.
    pub(super) fn intent(&self, context: Context<'_>) -> Intent<'_> {
        Intent {
            dead: &self.dead,
            failed: self.failed_hosts(),
            except: &self.except,
            consent: self.possible_consent(context),
            is_unattended: self.is_unattended(),
            is_only_here: !self.is_for_fleet(),
        }
    }

    /// The plan after the death of the hosts.
    pub(super) fn plan<'a>(&self, context: Context<'_>, fleet: &'a Fleet) -> Plan<'a> {
        let clustered = ExternallyManagedDomus::of_running_pacemaker(context.system);
        let mut to_declare = self.dead.clone();
        to_declare.retain(|host| check_host_name(fleet, host).is_ok() && fleet.may_be_dead(host));
        let is_clustered = |domu: &DomuName| clustered.contains(domu);
        let if_dead = |host: &HostName| self.failover_if_also_dead(host);
        let intent = self.intent(context);
        Plan::after_death(fleet, &intent, &to_declare, is_clustered, if_dead)
    }

    /// The host of `--host`. A job for a single domU has none.
    pub(super) fn host(&self) -> &HostName {
        &self.dead[0]
    }

    /// The hosts of `--dead`.
    pub(super) fn also_dead(&self) -> &[HostName] {
        match self.domu() {
            Some(_) => &self.dead,
            None => &self.dead[1..],
        }
    }

    /// The hosts whose domUs are to start. The cluster has a failover for each death, in which the
    /// earlier ones only must not stand in the way.
    pub(super) fn failed_hosts(&self) -> &[HostName] {
        match self.fenced_by {
            FencedBy::Cluster => &self.dead[..1],
            FencedBy::Person | FencedBy::Switch | FencedBy::Nobody => &self.dead,
        }
    }

    pub(super) fn domu(&self) -> Option<&DomuName> {
        match &self.work {
            Work::Domu(domu) | Work::DomuOfPacemaker(domu) => Some(domu),
            _ => None,
        }
    }

    /// Why the job starts a domU.
    pub(super) fn start_cause(&self) -> StartCause {
        match self.work {
            Work::Domu(_) => StartCause::Failover,
            Work::DomuOfPacemaker(_) => StartCause::Fenced,
            _ => StartCause::FailoverAll,
        }
    }

    pub(super) fn is_for_fleet(&self) -> bool {
        self.work == Work::AllInFleet
    }

    /// Whether the rules of [`crate::core::cluster::unattended`] apply.
    pub(super) fn is_unattended(&self) -> bool {
        self.fenced_by == FencedBy::Cluster && !matches!(self.work, Work::DomuOfPacemaker(_))
    }

    pub(super) fn hosts_to_probe(&self) -> Vec<HostName> {
        let mut hosts = self.dead.clone();
        hosts.retain(|host| !self.silent.contains(host));
        hosts
    }

    /// What is known of the hosts that are not asked again.
    pub(super) fn earlier_failures(&self) -> Vec<HostAnswer> {
        let denials = self.denied_by.iter().map(HostAnswer::of_denied_key);
        denials
            .chain(self.silent.iter().map(HostAnswer::of_silence))
            .collect()
    }

    /// The verb and the options of a process that does a `part` of this failover, `on` another host.
    pub(super) fn words_for(&self, part: &Part, on: Option<&HostName>) -> Vec<String> {
        let mut words = Vec::from(["failover", "ALL"].map(String::from));
        words.push(format!("--host={}", self.host()));
        words.extend(self.except.iter().map(|domu| format!("--except={domu}")));
        if !self.reason.is_empty() {
            words.push(format!("--reason={}", self.reason));
        }
        words.extend(self.also_dead().iter().map(|host| format!("--dead={host}")));
        // Another host has a key of its own.
        if on.is_none() {
            for host in &self.denied_by {
                words.push(format!("--denied-by={host}"));
            }
        }
        words.extend(self.silent.iter().map(|host| format!("--silent={host}")));
        let accepts_old_data = self.consent == Consent::All;
        match part {
            Part::Prepare => words.push("--only-prepare".to_string()),
            Part::Share(domus) => {
                for domu in domus {
                    words.push(format!("--share={domu}"));
                    if !accepts_old_data && self.consent.covers(domu) {
                        words.push(format!("--old-data-of={domu}"));
                    }
                }
            }
            Part::Declare => words.push("--only-declare".to_string()),
        }
        words.extend(on.iter().map(|host| format!("--on={host}")));
        for (flag, is_set) in [
            ("--yes", true),
            ("--accept-old-data", accepts_old_data),
            ("--failed-disks", self.fenced_by == FencedBy::Nobody),
            ("--unattended", self.is_unattended()),
            ("--dry-run", self.is_dry_run),
            ("--verbose", self.verbosity.verbose),
            ("--quiet", self.verbosity.quiet),
            ("--results", true),
        ] {
            if is_set {
                words.push(flag.to_string());
            }
        }
        words
    }
}

fn usage(text: Message) -> Failure {
    Failure::new(Exit::Usage, text)
}

fn check_reason(reason: &str) -> CommandResult<()> {
    match reason {
        "" => Err(usage(msg!(
            "--reason: say in a few words how you know that its host is dead"
        ))),
        REASON_PLACEHOLDER => Err(usage(msg!(
            "--reason: instead of '...', say how you know that its host is off"
        ))),
        reason => match common::reason(reason) {
            Ok(_) => Ok(()),
            Err(BadValue(why)) => Err(usage(msg!("--reason: {}", why))),
        },
    }
}

fn goes_with_host(option: &str) -> Failure {
    usage(msg!(
        "{} goes with the name of a host that is known here",
        option
    ))
}

fn work_of(args: &FailoverArgs) -> CommandResult<Work> {
    match (&args.which, &args.host) {
        (DomuArgument::All, Some(_)) => Ok(work_for_host(args)),
        _ if args.not_dead => Err(goes_with_host("--not-dead")),
        (DomuArgument::All, None) => {
            Err(usage(msg!("which host is dead? Name it in place of ALL.")))
        }
        (_, Some(host)) => {
            Err(usage(msg!("--host goes with ALL")).with_advice(Advice::failover_all_if_dead(host)))
        }
        _ if !args.except.is_empty() => Err(goes_with_host("--except")),
        _ if args.fleet => Err(goes_with_host("--fleet")),
        _ if args.power_off => Err(goes_with_host("--power-off")),
        (DomuArgument::Domu(domu), None) => Ok(Work::Domu(domu.clone())),
    }
}

fn work_for_host(args: &FailoverArgs) -> Work {
    let as_part = |part| Work::Part {
        part,
        on: args.part.on.clone(),
    };
    if args.not_dead {
        Work::TakeBack
    } else if args.part.only_prepare {
        as_part(Part::Prepare)
    } else if args.part.only_declare {
        as_part(Part::Declare)
    } else if !args.part.share.is_empty() {
        as_part(Part::Share(args.part.share.clone()))
    } else if args.fleet {
        Work::AllInFleet
    } else {
        Work::AllHere
    }
}
