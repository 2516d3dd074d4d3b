"""LAB names the lab's executable, and TOOL that of xen-drbd."""

import contextlib
import io
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from hosts import ALPHA, BETA, HOSTS, Hosts, script


def reports(*lines):
    return [script.parse_report(line.split(), at) for at, line in enumerate(lines)]


class Judge(unittest.TestCase):
    def test_a_repeated_report_and_a_second_life_are_no_fault(self):
        script.check_ran_once(
            reports("up 0 a 1", "beat 1 a 2", "beat 1 a 3", "up 2 b 1", "beat 3 b 2")
        )

    def test_each_way_to_run_twice_or_to_lose_a_write_is_noticed(self):
        for words, lines in [
            ("two copies", ["up 0 a 1", "beat 1 a 2", "beat 1 a 2"]),
            ("second start", ["up 0 a 1", "up 0 b 1", "beat 1 a 2"]),
            ("started with 1", ["up 0 a 1", "beat 1 a 2", "beat 2 a 3", "up 1 b 1"]),
            ("write 1 failed", ["up 0 a 1", "error 1 a 2"]),
        ]:
            with self.assertRaisesRegex(script.Failure, words):
                script.check_ran_once(reports(*lines))

    def test_a_write_of_another_life_is_not_the_confirmed_one(self):
        writes = reports("beat 1 a 1", "beat 2 a 2")
        self.assertEqual(script.lost_writes(writes, "beat 1 a\nbeat 2 b\n"), [2])

    def test_only_the_circle_excuses_a_missing_write(self):
        writes = reports("beat 1 a 1", "beat 2 a 2")
        self.assertEqual(script.lost_writes(writes, f"beat {script.BLOCKS + 1} a\n"), [2])

    def test_an_isolated_host_must_die_before_the_next_life_begins(self):
        said = [script.Report(10, "beat", 1, "a", 2), script.Report(70, "up", 1, "b", 1)]
        script.check_died_in_time(-100, "168.20 1.0\n169.30 1.0\n\0\0", said, "a")
        with self.assertRaisesRegex(script.Failure, "not reset in time"):
            script.check_died_in_time(-100, "171.00 1.0\n", said, "a")

    def test_a_crash_of_the_workstation_spoils_no_journal(self):
        with tempfile.TemporaryDirectory() as folder:
            path = Path(folder) / "journal"
            path.write_text("\n1.00 beat 1 a 12.\n2.00 beat 2 a 12\n\0\0\0")
            script.Journal(path).add(script.Report(3, "beat", 2, "a", 124))
            self.assertEqual([it.serial for it in script.Journal(path).reports()], [12, 124])

    def test_the_outage_includes_the_gap_in_which_the_event_began(self):
        writes = [script.Report(at, "beat", 1, "a", 1) for at in (0, 50, 51, 60, 61)]
        self.assertEqual(script.longest_gap(writes, 55), 9)


class Prompt(unittest.TestCase):
    def ask(self, act, *typed):
        with mock.patch("builtins.input", side_effect=typed), mock.patch.object(script, "say"):
            script.ask_for(act, ALPHA, None)

    def test_only_the_name_goes_on(self):
        self.ask("cut-power", "", "y", BETA, ALPHA)

    def test_a_cut_can_be_skipped_and_its_mending_cannot(self):
        self.assertRaises(script.Skipped, self.ask, "cut-power", "skip")
        self.ask("mend-power", "skip", ALPHA)

    def test_the_exit_code_of_a_command_is_heeded(self):
        with mock.patch.object(script, "say"):
            script.ask_for("cut-drbd", ALPHA, f"sh -c '[ $0 = cut-drbd ] && [ $1 = {ALPHA} ]'")
            self.assertRaises(script.Skipped, script.ask_for, "cut-drbd", ALPHA, "sh -c 'exit 77'")
            self.assertRaises(script.Stop, script.ask_for, "cut-drbd", ALPHA, "false")


class Options(unittest.TestCase):
    def test_what_would_be_ignored_or_fail_later_is_refused(self):
        for words in (["--gateway", "192.0.2.1"], ["--dir", __file__]):
            with contextlib.redirect_stderr(io.StringIO()) as said, self.assertRaises(SystemExit):
                script.parse_options([*HOSTS, *words])
            self.assertIn(f"error: {words[0]}", said.getvalue())


class Run(unittest.TestCase):
    def new_hosts(self, *options):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self.hosts = Hosts(self.folder, *options)

    def burn_in(self, *options, instead=None):
        """`instead` has functions that take the place of some acts."""
        hosts, listen = self.hosts, script.listen

        def act(what, host, _command):
            (instead or {}).get(what, hosts.act)(what, host)

        def listen_on_a_free_port(_address, pairs):
            listener = listen(("127.0.0.1", 0), pairs)
            hosts.port = listener.server_address[1]
            return listener

        words = [*HOSTS, "--dir", str(self.folder / "run"), "--rounds", "1", *options]
        words += ["--address", f"{ALPHA}=198.51.100.1,{BETA}=198.51.100.2"]
        output = io.StringIO()
        replaced = {
            "run_ssh": hosts.ssh,
            "time": hosts,
            "ask_for": act,
            "listen": listen_on_a_free_port,
        }
        with mock.patch.multiple(script, **replaced):
            with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
                code = script.main(words)
        self.said = output.getvalue()
        return code

    def report(self):
        return (self.folder / "run/report.md").read_text()

    def assert_clean(self):
        self.assertEqual(self.hosts.tokens, {})
        for host in HOSTS:
            for command in ["xl list", "lvs", "xen-migrate disk", "xen-migrate status --fleet"]:
                self.assertNotIn(script.GUEST, self.hosts.on(host, *command.split()).out)

    def test_good_hosts_pass_and_are_left_clean(self):
        self.new_hosts("--switches")
        self.assertEqual(self.burn_in(), 0, self.said)
        self.assertEqual(self.report().count("| passed |"), 11)
        self.assertIn("| Server | Example 1U   HOST at ADDRESS |", self.report())
        self.assertNotIn("dom0", self.report())
        typed = {word for words in self.hosts.typed for word in words}
        self.assertEqual(self.report().count("with a typed failover"), 1)
        self.assertFalse(typed & {"--keep", "--accept-old-data", "--ignore"})
        self.assert_clean()

    def test_a_lost_write_fails_and_the_run_can_be_given_up(self):
        def mend_and_forget(act, host):
            self.hosts.act(act, host)
            self.hosts.disks[BETA][4] = ""

        self.new_hosts()
        self.assertEqual(self.burn_in(instead={"mend-drbd": mend_and_forget}), 1, self.said)
        self.assertIn("Writes were lost: dom0-beta lacks 1, from 5 on.", self.said)
        # An earlier clean-up has come this far.
        self.hosts.on(ALPHA, "xen-migrate", "stop", script.GUEST)
        self.hosts.shell(ALPHA, script.LEAVE_TABLE, [])
        self.assertEqual(self.burn_in("--clean-up"), 0, self.said)
        self.assertIn("| DRBD's cable is pulled | FAILED |", self.report())
        self.assertIn("| The home's power is pulled | untested |", self.report())
        self.assert_clean()

    def test_a_second_instance_fails_also_after_an_interruption(self):
        def cut_and_interrupt(act, host):
            self.hosts.act(act, host)
            raise KeyboardInterrupt

        def mend_and_start_another(act, host):
            self.hosts.act(act, host)
            self.hosts.tell("up", self.hosts.number, "ff")

        self.new_hosts()
        self.assertEqual(self.burn_in(instead={"cut-drbd": cut_and_interrupt}), 130, self.said)
        self.assertEqual(self.burn_in(instead={"mend-drbd": mend_and_start_another}), 1, self.said)
        self.assertIn("The guest ran twice", self.said)
        self.assertIn("| DRBD's cable is pulled | FAILED |", self.report())

    def test_a_guest_that_restarts_in_a_migration_fails(self):
        def forget_memory(words):
            if words[1:2] == ["migrate"]:
                self.hosts.life = None

        self.new_hosts()
        self.hosts.follow = forget_memory
        self.assertEqual(self.burn_in(), 1, self.said)
        self.assertIn("| It migrates there and back | FAILED |", self.report())

    def test_an_act_that_was_not_done_stops_the_run_and_proves_nothing(self):
        def nothing(_act, _host):
            pass

        def wrong_host(act, host):
            self.hosts.act(act, ALPHA if host == BETA else BETA)

        def skip(_act, _host):
            raise script.Skipped

        self.new_hosts()
        self.assertEqual(self.burn_in(instead={"cut-drbd": nothing}), 1, self.said)
        self.assertIn("no effect. It was expected that DRBD has lost", self.said)
        self.assertEqual(
            self.burn_in(instead={"cut-drbd": skip, "cut-power": nothing}), 1, self.said
        )
        self.assertIn("no effect. It was expected that dom0-beta is silent", self.said)
        self.assertEqual(self.burn_in(instead={"cut-power": wrong_host}), 1, self.said)
        self.assertIn("dom0-alpha has gone silent", self.said)
        self.hosts.power_on(ALPHA)
        self.assertEqual(self.burn_in(instead={"cut-power": skip}), 6, self.said)
        self.assertEqual(self.report().count("| untested |"), 3)

    def test_it_resumes_while_the_home_has_no_power(self):
        def cut_and_interrupt(act, host):
            self.hosts.act(act, host)
            if host == ALPHA:
                raise KeyboardInterrupt

        self.new_hosts("--drbd", "9")
        self.assertEqual(self.burn_in(instead={"cut-power": cut_and_interrupt}), 130, self.said)
        self.assertEqual(self.burn_in(), 0, self.said)
        self.assertNotIn("migrates", self.said)
        self.assert_clean()

    def test_hosts_with_a_resource_are_refused_whatever_its_name(self):
        for name in ["mail", script.GUEST]:
            self.new_hosts()
            self.hosts.lab("resource", name, *HOSTS)
            self.assertEqual(self.burn_in(), 3, self.said)
            self.assertIn(f"has the guest or resource {name}", self.said)
            self.assertEqual(self.hosts.tokens, {})

    def test_a_resource_that_comes_during_the_run_stops_it(self):
        def mend_and_add(act, host):
            self.hosts.act(act, host)
            self.hosts.lab("resource", "mail", *HOSTS)

        self.new_hosts()
        self.assertEqual(self.burn_in(instead={"mend-drbd": mend_and_add}), 3, self.said)
        self.assertNotIn("Pull all power", self.said)
        self.assertEqual(self.hosts.boots, {ALPHA: 1, BETA: 1})


if __name__ == "__main__":
    unittest.main()
