//! Finds the home and the standbys of a new guest.
//!
//! 1. The name and the config are checked, since no choice of hosts would mend those.
//! 2. If `--on` names the hosts, only they are tried. An *obstacle*, such as a missing bridge, is a
//!    reason to refuse. A *risk*, such as too little memory after the death of a host, is only a
//!    warning.
//! 3. Otherwise the pairs of a home and a standby are tried, beginning with the pair that would
//!    have the most memory to spare after the death of any one host. The first pair with neither an
//!    obstacle nor a risk is taken.

use super::config::try_config;
use super::create::command_line;
use super::new_disks;
use super::template::Template;
use crate::admin::disk::decide::plan::DiskPlan;
use crate::admin::disk::request::{choices_of, named_host};
use crate::admin::engine::decide::job::GuestDisk;
use crate::admin::engine::decide::refusal::refusal;
use crate::admin::engine::failure::refused;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::guest::decide::new_guest::{check_memory, known_cards};
use crate::admin::guest::decide::placing::{Fit, Rooms, silent_partner};
use crate::cli::guests::CreateArgs;
use crate::core::domu_config::DomuConfig;
use crate::core::fleet::model::Fleet;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, join, unique};
use crate::{fleet, msg};
use std::collections::BTreeMap;

/// A refusal lists at most this many reasons why pairs were rejected.
const MOST_REASONS: usize = 4;

/// Tries sets of hosts for one guest.
struct Chooser<'a> {
    hosts: &'a AdminHosts<'a>,
    args: &'a CreateArgs,
    template: &'a Template,
    fleet: Fleet,
    /// For each host that has been checked, why it cannot take the guest, or `None` if it can. A
    /// host is in many pairs, and is asked only once.
    obstacles: BTreeMap<HostName, Option<Failure>>,
}

/// Chooses the hosts, and returns the plan and its risks. The plan has one job for each disk of the
/// template, in that order. Only hosts that the operator has named can have risks.
pub(super) fn place(
    hosts: &AdminHosts<'_>,
    args: &CreateArgs,
    template: &Template,
) -> CommandResult<(DiskPlan, Vec<Message>)> {
    let domu = &args.domu;
    let survey = &hosts.survey;
    let mut named = Vec::new();
    for host in &args.on {
        named.push(named_host(host, survey)?.host.clone());
    }
    let fleet = fleet::ask_all(hosts.context, &[])?;
    // The name is free on the hosts of the survey, but those are only the ones that answer. This
    // host may remember a guest of this name on another.
    if let Some(host) = fleet
        .here
        .remembered
        .host_with(domu.as_str())
        .filter(|it| survey.find(it).is_none())
    {
        let what = msg!("{} was on {}, which does not answer.", domu, host);
        return Err(refusal(Note::new(what, [OwnCommand::Where(domu).as_see()])));
    }
    let config = try_config(hosts, &template.sources[0], domu, &template.config)?.config;
    check_is_as_meant(hosts, &config, args, template)?;
    check_memory(&config.settings).map_err(refusal)?;
    let memory = config.settings.memory().unwrap_or(0);
    let rooms = Rooms::new(fleet.memory_use());
    let mut chooser = Chooser {
        hosts,
        args,
        template,
        fleet,
        obstacles: BTreeMap::new(),
    };
    if named.is_empty() {
        let all = Vec::from_iter(survey.hosts.iter().map(|it| it.host.clone()));
        let pairs = rooms.pairs(domu, memory, &all, &template.sources);
        return Ok((chooser.first_that_works(pairs)?, Vec::new()));
    }
    if !named.iter().any(|it| template.sources.contains(it)) {
        let sources = join(&template.sources, ", ");
        return Err(refused(msg!(
            "--on needs one of the hosts that have the data: {}",
            sources
        )));
    }
    let fit = rooms.fit(domu, memory, &named);
    Ok((chooser.plan_on(&named, &fit)?, fit.risks))
}

/// Checks that Xen reads the new name, disks, MAC addresses and type from the config. The template
/// was made by editing the config's text. If that has missed a line, a clone could write to its
/// original's disk.
fn check_is_as_meant(
    hosts: &AdminHosts<'_>,
    config: &DomuConfig,
    args: &CreateArgs,
    template: &Template,
) -> CommandResult<()> {
    let writable = config.disks.iter().filter(|it| it.writable);
    let mut written = Vec::from_iter(writable.map(|it| it.target.as_str()));
    let mut new = Vec::from_iter(template.disks.iter().map(|(it, _)| it.resource.as_str()));
    written.sort();
    new.sort();
    let known = known_cards(&hosts.survey);
    let is_taken = |(_, mac): &(String, String)| known.iter().any(|(.., it)| it == mac);
    let wanted_type = args
        .guest_type
        .as_deref()
        .or(args.image.as_ref().map(|_| "hvm"));
    if config.name != args.domu.as_str()
        || written != new
        || config.settings.cards_with_mac().iter().any(is_taken)
        || wanted_type.is_some_and(|it| config.settings.guest_type() != Some(it))
    {
        return Err(refused(msg!(
            "Xen does not read the new config as it was meant. Write it by hand."
        )));
    }
    Ok(())
}

impl Chooser<'_> {
    /// The plan for the first pair that has neither an obstacle nor a risk. If there is none, the
    /// refusal tells why the pairs were rejected.
    fn first_that_works(&mut self, pairs: Vec<(Vec<HostName>, Fit)>) -> CommandResult<DiskPlan> {
        let mut failures = Vec::new();
        for (pair, fit) in pairs {
            // A host of the pair may be the standby of a host that does not answer. The memory of
            // that host's domUs is missing from `fit`, so that is a risk too.
            let silent = pair
                .iter()
                .find_map(|host| silent_partner(host, &self.hosts.survey));
            let risk =
                silent.map(|it| msg!("{} does not answer, and its domUs may need the room", it));
            match (
                self.plan_on(&pair, &fit),
                risk.or(fit.risks.into_iter().next()),
            ) {
                (Ok(plan), None) => return Ok(plan),
                (Ok(_), Some(risk)) => {
                    let accept =
                        Advice::If(msg!("you accept that"), command_line(self.args, &pair));
                    failures.push(Note::new(risk, [accept]));
                }
                (Err(failure), _) => failures.push(failure.to_note()),
            }
        }
        let mut advice = failures.iter().find_map(|it| it.advice.first().cloned());
        if failures.is_empty() {
            advice = Some(OwnCommand::Hosts.as_see());
        }
        let mut what = msg!(
            "No pair of hosts can take {}. One of them has to be {}, to read the data.",
            self.args.domu,
            join(&self.template.sources, " / ")
        );
        for reason in unique(failures.into_iter().map(|it| it.what))
            .into_iter()
            .take(MOST_REASONS)
        {
            what = msg!("{}\n  {}", what, reason);
        }
        Err(refusal(Note::new(what, advice)))
    }

    /// Plans the guest's disks on these hosts, of which the first is the home, and checks that each
    /// of them could run the guest.
    fn plan_on(&mut self, on: &[HostName], fit: &Fit) -> CommandResult<DiskPlan> {
        if let Some(lack) = &fit.lack {
            return Err(refused(lack.clone()));
        }
        let guest = GuestDisk {
            domu: self.args.domu.clone(),
            hosts: on.to_vec(),
            image: None,
            config: Some(self.template.config.clone()),
        };
        let choices = choices_of(&self.args.place);
        let command = command_line(self.args, on);
        let disks = self.template.disks.iter();
        let requests =
            disks.map(|(disk, _)| disk.request(&guest, &self.template.sources, &choices, &command));
        let plan = new_disks::plan(self.hosts, &Vec::from_iter(requests))?;
        for (planned, (_, source)) in plan.jobs.iter().zip(&self.template.disks) {
            source
                .check_sector_size(&planned.job, &self.hosts.survey)
                .map_err(refusal)?;
        }
        for host in on {
            if !self.obstacles.contains_key(host) {
                self.obstacles
                    .insert(host.clone(), self.check_host(host).err());
            }
            if let Some(obstacle) = &self.obstacles[host] {
                return Err(obstacle.clone());
            }
        }
        Ok(plan)
    }

    fn check_host(&self, host: &HostName) -> CommandResult<()> {
        let domu = &self.args.domu;
        let cannot_take = |why: Message| msg!("{} could not take {}: {}", host, domu, why);
        // A standby gets the config with the home's list, which is sent with the migration keys.
        let has_key = self
            .hosts
            .survey
            .find(host)
            .is_some_and(|it| it.has_migration_key);
        let Some(inventory) = self.fleet.inventory_of(host).filter(|_| has_key) else {
            let why = cannot_take(msg!("the migration keys do not reach it"));
            return Err(refusal(Note::new(why, [OwnCommand::SetupAll.as_fix()])));
        };
        if let Some(maintenance) = &inventory.maintenance {
            return Err(refused(cannot_take(Message::plain(maintenance))));
        }
        match try_config(self.hosts, host, domu, &self.template.config)?
            .obstacles
            .first()
        {
            Some(obstacle) => Err(refused(cannot_take(obstacle.to_message()))),
            None => Ok(()),
        }
    }
}
