//! `lab plan`: plans a failure for a later moment.

use crate::cli::{Fault, as_fault, host_of};
use clap::Args;
use sim::processes::Folder;
use sim::{Action, Lab, Phase, Planned, Quirk, Stage, When};

pub const HELP: &str = "\
Triggers:
  --at DOMU:STAGE      connect banner incoming memory25 memory50 memory75
                       memory100 suspended received ready renamed go
                       target-renamed unpaused reported destroyed
  --before HOST WORDS  before a program of HOST with WORDS in its command line
  --after HOST WORDS   after it has ended
  --in SECONDS         in so many simulated seconds

Actions:
  kill-tools HOST      kill -9 for every xen-migrate there
  interrupt HOST       Ctrl-C for them
  terminate HOST       SIGTERM for them
  kill-caller          kill -9 for whoever called the program
  kill-xl DOMU         kill -9 for the xl that sends it
  kill-receiver DOMU   kill -9 for the xl that receives it
  end-transport DOMU   the ssh of its migration ends
  crash DOMU           its kernel panics
  rewrite DOMU MIB RATE  from now on it rewrites MIB at RATE MiB/s
  cut A B [SECONDS]    no packet passes between the two
  mend A B             the network is restored
  power-off HOST       pull the plug
  power-on HOST        boot it
  fail-disk HOST RES   the disk below that DRBD resource breaks

Examples:
  lab plan --at my-domu-1:memory50 cut dom0-alpha dom0-beta 60
  lab plan --before dom0-alpha 'drbdadm primary' power-off dom0-beta
  lab plan             what is planned
  lab plan clear       forget it";

#[derive(Debug, Args)]
pub struct Plan {
    /// At a stage of a domU's migration
    #[arg(long, value_name = "DOMU:STAGE")]
    at: Option<String>,
    /// Before a program
    #[arg(long, num_args = 2, value_names = ["HOST", "WORDS"])]
    before: Option<Vec<String>>,
    /// After a program
    #[arg(long, num_args = 2, value_names = ["HOST", "WORDS"])]
    after: Option<Vec<String>>,
    /// In so many seconds
    #[arg(long = "in", value_name = "SECONDS")]
    within: Option<u64>,
    /// What happens then
    action: Vec<String>,
}

const STAGES: [(&str, Stage); 16] = [
    ("connect", Stage::Connect),
    ("banner", Stage::Banner),
    ("incoming", Stage::Incoming),
    ("memory25", Stage::Memory(25)),
    ("memory50", Stage::Memory(50)),
    ("memory75", Stage::Memory(75)),
    ("memory100", Stage::Memory(100)),
    ("suspended", Stage::Suspended),
    ("received", Stage::Received),
    ("ready", Stage::Ready),
    ("renamed", Stage::Renamed),
    ("go", Stage::Go),
    ("target-renamed", Stage::TargetRenamed),
    ("unpaused", Stage::Unpaused),
    ("reported", Stage::Reported),
    ("destroyed", Stage::Destroyed),
];

pub fn run(folder: &Folder, plan: &Plan) -> Result<(), Fault> {
    let words: Vec<&str> = plan.action.iter().map(String::as_str).collect();
    match words.as_slice() {
        [] => {
            let planned = as_fault(folder.with(Lab::plan))?;
            planned.iter().for_each(|p| println!("{}", describe(p)));
            if planned.is_empty() {
                println!("Nothing is planned; see: lab plan --help");
            }
            Ok(())
        }
        ["clear"] => as_fault(folder.with(Lab::clear_plan)),
        words => as_fault(folder.with(|lab| {
            let planned = Planned {
                when: when(lab, plan)?,
                action: action(lab, words)?,
            };
            println!("{}", describe(&planned));
            lab.inject(planned.when, planned.action);
            Ok(())
        }))?,
    }
}

pub fn describe(planned: &Planned) -> String {
    let moment = match &planned.when {
        When::Event(number, phase) => format!("{phase:?} event {number}"),
        When::Call {
            host,
            words,
            nth: 1,
            phase,
        } => format!("{phase:?} `{words}` on {host}"),
        When::Call {
            host,
            words,
            nth,
            phase,
        } => {
            format!("{phase:?} the {nth}th `{words}` on {host}")
        }
        When::Stage(domu, stage) => {
            let name = STAGES
                .iter()
                .find(|(_, s)| s == stage)
                .map_or("?", |(name, _)| name);
            format!("at {domu}:{name}")
        }
        When::At(time) => format!("at {:.1} s", *time as f64 / 1000.0),
    };
    format!("{}: {}", moment.to_lowercase(), typed(&planned.action))
}

/// An action as it is typed after `lab plan`.
fn typed(action: &Action) -> String {
    match action {
        Action::KillCaller => "kill-caller".to_string(),
        Action::KillTools(host) => format!("kill-tools {host}"),
        Action::Interrupt(host) => format!("interrupt {host}"),
        Action::Terminate(host) => format!("terminate {host}"),
        Action::KillSender(domu) => format!("kill-xl {domu}"),
        Action::KillReceiver(domu) => format!("kill-receiver {domu}"),
        Action::EndTransport(domu) => format!("end-transport {domu}"),
        Action::GuestEnds(domu, 'c') => format!("crash {domu}"),
        Action::Arm(Quirk::Rewrites(domu, mib, rate)) => format!("rewrite {domu} {mib} {rate}"),
        Action::PowerOff(host) => format!("power-off {host}"),
        Action::Boot(host) => format!("power-on {host}"),
        Action::FailDisk(host, resource) => format!("fail-disk {host} {resource}"),
        Action::Cut(a, b, Some(time)) => format!("cut {a} {b} {}", time / 1000),
        Action::Cut(a, b, None) => format!("cut {a} {b}"),
        Action::Mend(a, b) => format!("mend {a} {b}"),
        other => other.to_string(),
    }
}

fn when(lab: &Lab, plan: &Plan) -> Result<When, Fault> {
    let call = |words: &[String], phase| {
        let [host, words] = words else {
            return Err("HOST and WORDS are expected".to_string());
        };
        Ok(When::Call {
            host: host_of(lab, host)?,
            words: words.clone(),
            nth: 1,
            phase,
        })
    };
    match (&plan.at, &plan.before, &plan.after, plan.within) {
        (Some(at), None, None, None) => {
            let (domu, stage) = at.split_once(':').ok_or("--at takes DOMU:STAGE")?;
            let known = STAGES.iter().find(|(name, _)| *name == stage);
            let (_, stage) =
                known.ok_or_else(|| format!("there is no stage {stage}; see: lab plan --help"))?;
            Ok(When::Stage(domu.to_string(), *stage))
        }
        (None, Some(words), None, None) => call(words, Phase::Before),
        (None, None, Some(words), None) => call(words, Phase::After),
        (None, None, None, Some(seconds)) => Ok(When::At(lab.clock() + seconds * 1000)),
        _ => Err("one trigger is expected: --at, --before, --after or --in".to_string()),
    }
}

/// `way` is `fail` or `replace`.
pub fn disk(lab: &Lab, way: &str, host: &str, resource: &str) -> Result<Action, Fault> {
    let host = host_of(lab, host)?;
    if lab.with(|f| f.replica(&host, resource).is_none_or(|it| it.client)) {
        return Err(format!("{host} has no disk for a resource {resource}"));
    }
    Ok(if way == "fail" {
        Action::FailDisk(host, resource.to_string())
    } else {
        Action::ReplaceDisk(host, resource.to_string())
    })
}

fn action(lab: &Lab, words: &[&str]) -> Result<Action, Fault> {
    let host = |word: &str| host_of(lab, word);
    let domu = |word: &str| word.to_string();
    Ok(match words {
        ["kill-caller"] => Action::KillCaller,
        ["kill-tools", h] => Action::KillTools(host(h)?),
        ["interrupt", h] => Action::Interrupt(host(h)?),
        ["terminate", h] => Action::Terminate(host(h)?),
        ["kill-xl", d] => Action::KillSender(domu(d)),
        ["kill-receiver", d] => Action::KillReceiver(domu(d)),
        ["end-transport", d] => Action::EndTransport(domu(d)),
        ["crash", d] => Action::GuestEnds(domu(d), 'c'),
        ["rewrite", d, mib, rate] => {
            let number = |word: &str| word.parse().map_err(|_| format!("{word} is no number"));
            Action::Arm(Quirk::Rewrites(domu(d), number(mib)?, number(rate)?))
        }
        ["power-off", h] => Action::PowerOff(host(h)?),
        ["power-on", h] => Action::Boot(host(h)?),
        ["fail-disk", h, resource] => disk(lab, "fail", h, resource)?,
        ["mend", a, b] => Action::Mend(host(a)?, host(b)?),
        ["cut", a, b] => Action::Cut(host(a)?, host(b)?, None),
        ["cut", a, b, seconds] => {
            let seconds: u64 = seconds
                .parse()
                .map_err(|_| format!("{seconds} are no seconds"))?;
            Action::Cut(host(a)?, host(b)?, Some(seconds * 1000))
        }
        _ => {
            return Err(format!(
                "`{}` is no action that can be planned; see: lab plan --help",
                words.join(" ")
            ));
        }
    })
}
