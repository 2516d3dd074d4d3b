//! `xl sched-credit2` and `xl sched-credit` for one domain (`xl_sched.c`).

use crate::model::{Quirk, Version};
use crate::programs::{Ctx, Printed, xl};

/// `wanted`: the scheduler that the command is for.
pub fn run(ctx: &Ctx<'_>, version: Version, wanted: &str, args: &[&str]) -> Printed {
    let (word, cap) = match args {
        ["-d", word] => (*word, None),
        ["-d", word, "-c", cap] => (*word, Some(cap.parse().unwrap_or(0))),
        _ => return Printed::fail(1, "Must specify a domain.\n"),
    };
    ctx.lab.with(|f| {
        let chosen = f.quirks.iter().find_map(|quirk| match quirk {
            Quirk::Scheduler(host, name) if host == ctx.host => Some(name.clone()),
            _ => None,
        });
        let scheduler = chosen.unwrap_or_else(|| "credit2".to_string());
        let caller = f.host(ctx.host).process(ctx.caller);
        let is_typed = caller.is_some_and(|it| it.command.starts_with("xl sched-"));
        let id = xl::find(f.host(ctx.host), word);
        let Some(domain) = id.and_then(|id| f.host_mut(ctx.host).domain_by_id(id)) else {
            return xl::no_such(version, word);
        };
        if scheduler != wanted {
            let why = format!("libxl_domain_sched_params_get returned {scheduler} not {wanted}.\n");
            return Printed::fail(1, why);
        }
        let Some(cap) = cap else {
            let (name, id, cap) = (&domain.name, domain.id, domain.config.cap);
            return Printed::ok(format!(
                "Name                                ID Weight  Cap\n{name:33} {id:4}    256 {cap:4}\n"
            ));
        };
        domain.config.cap = cap;
        if is_typed {
            domain.config.own_cap = cap;
        }
        Printed::ok("")
    })
}
