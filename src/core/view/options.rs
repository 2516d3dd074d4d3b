//! Works out how to change the two DRBD options that a migration or a claim sets at run time:
//! `allow-two-primaries` and `fencing`. The options *in force* are those that the kernel has now.
//! They are changed for a migration, and afterwards restored to those of drbd.conf.
//!
//! DRBD 9 has these options for each connection. With more than two hosts each connection is
//! changed by itself, so that it keeps its own `fencing`.

use crate::core::drbd::{Connection, Fencing, Options, Peer, Role};
use crate::core::report::names::HostName;
use crate::core::view::ResourceView;

/// A change of options, for a resource or one of its connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OptionChange {
    /// The connection whose options change. `None`: the whole resource.
    pub connection: Option<String>,
    /// The options in force.
    pub current: Options,
    pub wanted: Options,
}

impl ResourceView {
    /// Whether the options in force differ from drbd.conf, or could not be read.
    pub(crate) fn has_changed_options(&self) -> bool {
        self.changes_to_restore()
            .is_none_or(|changes| !changes.is_empty())
    }

    /// Whether dual-primary mode is enabled, and not by drbd.conf.
    pub fn is_temporarily_dual_primary(&self) -> bool {
        self.changes_to_restore()
            .unwrap_or_default()
            .iter()
            .any(|change| change.current.two_primaries && !change.wanted.two_primaries)
    }

    /// The changes that restore the options of drbd.conf. A connection that drbd.conf does not have
    /// is left alone. `None`: the options in force could not be read.
    pub(crate) fn changes_to_restore(&self) -> Option<Vec<OptionChange>> {
        self.option_changes(|connection, current| match connection {
            None => self.configured.options.clone(),
            Some(name) => self.configured.options_of(name).unwrap_or(current).clone(),
        })
    }

    /// The changes for a migration: two Primaries with `partner`, and fencing, so that a host that
    /// is cut off cannot promote the resource.
    ///
    /// DRBD needs the permission only between the two Primaries (`drbd_state.c`,
    /// `check_primaries_distances`), so the connections to third hosts do not get it. A third host
    /// may not be able to give it (protocol A), and would not connect again if it kept it after a
    /// crash.
    ///
    /// Fencing towards a third host that is not connected would refuse the promotion, so a
    /// Secondary turns `resource-only` off for that connection. It never turns off
    /// `resource-and-stonith`: with that, the migration is refused until the host is Outdated.
    pub(crate) fn changes_to_migrate(&self, partner: &HostName) -> Option<Vec<OptionChange>> {
        let partner_in_file = self.configured.peer_on(partner);
        // If drbd.conf does not name the partner, any connection may lead to it.
        let leads_to_third = |name: &str| {
            partner_in_file.is_some_and(|partner| partner.name.as_deref() != Some(name))
        };
        self.option_changes(|connection, current| {
            let mut wanted = current.clone();
            if let Some(name) = connection
                && leads_to_third(name)
            {
                if current.fencing == Fencing::ResourceOnly
                    && self.replica.role == Role::Secondary
                    && self.is_disconnected(name)
                {
                    wanted.fencing = Fencing::DontCare;
                }
                return wanted;
            }
            // These are the options towards the partner, or those of the whole resource.
            wanted.two_primaries = true;
            if !current.fencing.prevents_lone_promotion() {
                wanted.fencing = Fencing::ResourceOnly;
            }
            wanted
        })
    }

    fn is_disconnected(&self, connection: &str) -> bool {
        let mut peers = self.replica.peers.iter();
        peers.any(|peer| peer.name == connection && peer.connection != Connection::Connected)
    }

    /// The changes that lead to the wanted options. `wanted` is called with the name of each
    /// connection (`None` for the whole resource) and its options in force.
    ///
    /// Returns `None` if the options in force could not be read.
    pub fn option_changes(
        &self,
        wanted: impl Fn(Option<&str>, &Options) -> Options,
    ) -> Option<Vec<OptionChange>> {
        let of_resource = self.options.as_ref()?;
        let change = |connection: Option<&String>, current: &Options| OptionChange {
            connection: connection.cloned(),
            current: current.clone(),
            wanted: wanted(connection.map(String::as_str), current),
        };
        // `connections` is filled only if DRBD 9 has the resource on more than two hosts.
        let connections = self.connections.iter();
        let mut changes = Vec::from_iter(connections.map(|(name, it)| change(Some(name), it)));
        if changes.is_empty() {
            changes.push(change(None, of_resource));
        }
        // Without a disk, DRBD 8 cannot set `fencing`, so it is left as it is.
        if self.is_drbd_8_without_disk() {
            for change in &mut changes {
                change.wanted.fencing = change.current.fencing.clone();
            }
        }
        changes.retain(|change| change.current != change.wanted);
        Some(changes)
    }

    /// Whether this is a replica of DRBD 8 without a disk. In DRBD 8 `fencing` is an option of the
    /// disk, and can be neither read nor set without one. It is not needed then: such a host cannot
    /// be promoted without its peer.
    fn is_drbd_8_without_disk(&self) -> bool {
        let replica = &self.replica;
        // Only DRBD 9 has names for its peers.
        let is_drbd_8 = !replica.peers.iter().any(Peer::is_named);
        is_drbd_8 && replica.volumes.iter().any(|volume| volume.disk.is_lost())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::ConfiguredPeer;
    use crate::core::drbd::testing::options;
    use crate::core::migration::testing::replica;

    /// The strongest fencing towards beta, none towards gamma, and that is in force.
    fn three_hosts() -> ResourceView {
        let mut resource = replica(Role::Primary, Role::Secondary);
        for (name, fencing) in [("beta", Fencing::Stonith), ("gamma", Fencing::DontCare)] {
            resource.configured.peers.push(ConfiguredPeer {
                name: Some(name.into()),
                hosts: vec![name.into()],
                has_connection: true,
                options: Some(options(false, fencing.clone())),
                ..ConfiguredPeer::default()
            });
            let in_force = options(false, fencing);
            resource.connections.insert(name.into(), in_force);
        }
        resource
    }

    fn apply(resource: &mut ResourceView, changes: Option<Vec<OptionChange>>) {
        for change in changes.unwrap() {
            resource
                .connections
                .insert(change.connection.unwrap(), change.wanted);
        }
    }

    #[test]
    fn a_migration_opens_one_connection_and_weakens_none() {
        let mut resource = three_hosts();
        let changes = resource.changes_to_migrate(&"beta".parse().unwrap());
        apply(&mut resource, changes);
        assert_eq!(
            resource.connections["beta"],
            options(true, Fencing::Stonith)
        );
        assert_eq!(
            resource.connections["gamma"],
            options(false, Fencing::DontCare)
        );
        assert!(resource.is_temporarily_dual_primary());

        let changes = resource.changes_to_restore();
        apply(&mut resource, changes);
        assert_eq!(resource, three_hosts());
        assert!(!resource.has_changed_options() && !resource.is_temporarily_dual_primary());
    }

    #[test]
    fn only_a_secondary_lifts_fencing_and_only_towards_an_absent_host() {
        for (role, connection, expected) in [
            (Role::Secondary, Connection::Connecting, Fencing::DontCare),
            (
                Role::Secondary,
                Connection::Connected,
                Fencing::ResourceOnly,
            ),
            (Role::Primary, Connection::Connecting, Fencing::ResourceOnly),
        ] {
            let mut resource = three_hosts();
            resource.replica.role = role;
            resource.replica.peers[0].name = "gamma".into();
            resource.replica.peers[0].connection = connection;
            let fenced = options(false, Fencing::ResourceOnly);
            resource.connections.insert("gamma".into(), fenced);
            let changes = resource.changes_to_migrate(&"beta".parse().unwrap());
            apply(&mut resource, changes);
            assert_eq!(resource.connections["gamma"], options(false, expected));
            assert_eq!(
                resource.connections["beta"],
                options(true, Fencing::Stonith)
            );
        }
    }

    #[test]
    fn a_weakened_connection_is_seen_although_the_weakest_is_the_same() {
        let mut resource = three_hosts();
        resource
            .connections
            .insert("beta".into(), Options::default());
        assert!(resource.has_changed_options());
    }

    #[test]
    fn a_connection_that_only_the_kernel_has_is_not_restored() {
        let mut resource = three_hosts();
        let old = options(false, Fencing::ResourceOnly);
        resource.connections.insert("delta".into(), old);
        assert_eq!(resource.changes_to_restore(), Some(vec![]));
    }
}
