---
# Patches and reboots one Dom0 after the other, while its domUs run on their peers:
#
#   ansible-playbook -i dom0-alpha,dom0-beta -u root rolling-reboot.yml
#
# --skip-tags upgrade only reboots. With an inventory of your own, name the group: -e dom0s=GROUP.
#
# The first trouble ends the run, and no further host is touched. The host in question stays in
# maintenance mode, perhaps with its domUs away. When it is in order again, type there:
#
#   xen-migrate maintenance --end && xen-migrate reverse ALL --wait 2h
#
# Then go on with the hosts that are left: --limit HOST,HOST.

- name: Check all hosts before any is touched
  hosts: "{{ dom0s | default('all') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Look for problems
      ansible.builtin.command: xen-migrate status --fleet --exit-code
      changed_when: false
      check_mode: false

    # This run would end it, and bring the domUs back.
    - name: Make sure that the host is not in maintenance mode
      ansible.builtin.command: xen-migrate status --json
      register: status
      failed_when: status.rc != 0 or 'maintenance' in (status.stdout | from_json)
      changed_when: false
      check_mode: false

    - name: Check that every domU can migrate
      ansible.builtin.command: xen-migrate check
      changed_when: false
      check_mode: false

    # check leaves out the domUs that are not on DRBD, and those of Pacemaker.
    - name: Check that the host can be emptied
      ansible.builtin.command: xen-migrate migrate ALL --dry-run
      throttle: 1
      changed_when: false
      check_mode: false

- name: Patch and reboot one host at a time
  hosts: "{{ dom0s | default('all') }}"
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  vars:
    # How long DRBD may take to resynchronise after a reboot.
    resync_minutes: 120
    reboot_minutes: 20
  tasks:
    # The previous host may still be catching up with the disks of this one.
    - name: Wait until every domU can migrate
      ansible.builtin.command: xen-migrate check
      register: check
      until: check.rc == 0
      retries: "{{ resync_minutes | int * 4 }}"
      delay: 15
      changed_when: false
      check_mode: false

    # A domU may have failed on any host during that wait.
    - name: Look for problems
      ansible.builtin.command: xen-migrate status --fleet --exit-code
      changed_when: false
      check_mode: false

    - name: Keep domUs away from this host
      ansible.builtin.command: xen-migrate maintenance --for 24h --reason 'rolling reboot'
      changed_when: true

    # This fails if any domU is left, also one that is not on DRBD.
    - name: Migrate all domUs away
      ansible.builtin.command: xen-migrate migrate ALL --reason 'rolling reboot'
      changed_when: true

    - name: Upgrade the packages
      ansible.builtin.apt:
        update_cache: true
        upgrade: safe
      tags: upgrade

    # A peer's disk may have failed during the upgrade, so that its domUs now depend on this host.
    - name: Make sure that no domU needs this host
      ansible.builtin.command: xen-migrate migrate ALL --reason 'rolling reboot'
      changed_when: false

    - name: Reboot
      ansible.builtin.reboot:
        reboot_timeout: "{{ reboot_minutes | int * 60 }}"

    # sshd may be up before them.
    - name: Wait for Xen and DRBD
      ansible.builtin.command: xen-migrate status
      register: status
      until: status.rc == 0
      retries: "{{ reboot_minutes | int * 12 }}"
      delay: 5
      changed_when: false
      check_mode: false

    - name: Accept domUs again
      ansible.builtin.command: xen-migrate maintenance --end
      changed_when: true

    - name: Bring the domUs back
      ansible.builtin.command: xen-migrate reverse ALL --wait {{ resync_minutes }}m --reason 'rolling reboot'
      changed_when: true

    # A host without domUs of its own gets here before DRBD has connected and resynchronised.
    - name: Wait until no host has a problem
      ansible.builtin.command: xen-migrate status --fleet --exit-code
      register: status
      until: status.rc == 0
      retries: "{{ resync_minutes | int * 4 }}"
      delay: 15
      changed_when: false
      check_mode: false
