//! Changes what the cluster knows of a host: its [attributes], and whether its fence stands.
//!
//! `node` is always the name that the cluster has for the host.
//!
//! [attributes]: crate::core::cluster::attributes

use crate::core::cluster::attributes::{EXCEPTED, FAILED_OVER, old_data_name};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::stored::state_file::Moment;
use crate::host::observe::cluster_status::{TOOL_LIMIT, our_config};
use crate::host::programs;
use crate::msg;
use crate::system::{Call, System};

pub(crate) fn set_attribute(
    system: &dyn System,
    node: &HostName,
    name: &str,
    value: &str,
) -> Result<(), Message> {
    let words = ["--node", node.as_str(), "--name", name, "--update", value];
    run_tool(system, "crm_attribute", &words).map(drop)
}

fn remove_attribute(system: &dyn System, node: &HostName, name: &str) -> Result<(), Message> {
    let words = ["--node", node.as_str(), "--name", name, "--delete"];
    run_tool(system, "crm_attribute", &words).map(drop)
}

/// Tells the cluster that `node` has old data, because this host continues without it.
pub(crate) fn record_old_data(
    system: &dyn System,
    us: &HostName,
    node: &HostName,
    resource: &ResourceName,
) -> Result<(), Message> {
    let name = old_data_name(resource);
    set_attribute(system, node, &name, &author_and_time(system, us))
}

/// Like [`record_old_data`], in one change. The ids are those that `crm_attribute` would choose.
pub(crate) fn record_old_data_of_all(
    system: &dyn System,
    us: &HostName,
    host: &HostName,
    resources: &[ResourceName],
) -> Result<(), Message> {
    let members = our_config(system).map_or(Vec::new(), |config| config.members);
    let Some(id) = members.iter().find(|it| it.name == *host).map(|it| it.id) else {
        return Err(msg!("cannot read the cluster's configuration"));
    };
    let value = author_and_time(system, us);
    let mut xml = format!(r#"<node id="{id}"><instance_attributes id="nodes-{id}">"#);
    for name in resources.iter().map(old_data_name) {
        xml += &format!(r#"<nvpair id="nodes-{id}-{name}" name="{name}" value="{value}"/>"#);
    }
    xml += "</instance_attributes></node>";
    let words = ["--modify", "--scope", "nodes", "--xml-text", &xml];
    run_tool(system, "cibadmin", &words).map(drop)
}

/// After this, no host starts a domU because of the fence of `node`.
pub(crate) fn record_failed_over(
    system: &dyn System,
    us: &HostName,
    node: &HostName,
) -> Result<(), Message> {
    set_attribute(system, node, FAILED_OVER, &author_and_time(system, us))
}

pub(crate) fn set_excepted(
    system: &dyn System,
    node: &HostName,
    domus: &[DomuName],
) -> Result<(), Message> {
    match domus {
        [] => remove_attribute(system, node, EXCEPTED),
        _ => {
            let value = format!("{} {}", Moment::from(system.now()).0, join(domus, " "));
            set_attribute(system, node, EXCEPTED, &value)
        }
    }
}

/// Makes the cluster take the host for fenced, on the operator's word.
pub(crate) fn confirm_fence(system: &dyn System, node: &HostName) -> Result<(), Message> {
    run_tool(system, "stonith_admin", &["--confirm", node.as_str()]).map(drop)
}

fn author_and_time(system: &dyn System, us: &HostName) -> String {
    format!("{us} {}", Moment::from(system.now()))
}

/// Makes the cluster forget any fence of this host, because it may run domUs again.
pub(crate) fn end_fence(system: &dyn System, node: &HostName) -> Result<(), Message> {
    // If these stayed, they would hold for the next fence.
    remove_attribute(system, node, FAILED_OVER)?;
    remove_attribute(system, node, EXCEPTED)?;
    let history = ["--history", node.as_str(), "--cleanup", "--broadcast"];
    run_tool(system, "stonith_admin", &history)?;
    system.log(&format!(
        "{node} may be up, so its fence no longer counts, if it had one"
    ));
    Ok(())
}

/// Runs one of Pacemaker's tools, and returns what it has printed.
pub(crate) fn run_tool(
    system: &dyn System,
    program: &str,
    words: &[&str],
) -> Result<String, Message> {
    let call = Call::new(program, words.iter().copied());
    programs::run(system, &call.with_time_limit(TOOL_LIMIT))
}
