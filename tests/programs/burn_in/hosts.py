"""Two simulated hosts for the burn-in, with a guest and a clock.

xen-migrate, xl and DRBD are those of the lab. It has no guest and no data, so this file adds them.
"""

import importlib.machinery
import importlib.util
import os
import socket
import subprocess
import sys
import time
from pathlib import Path

ALPHA, BETA = HOSTS = ["dom0-alpha", "dom0-beta"]


def load_script():
    path = Path(__file__).parents[3] / "debian/examples/burn-in"
    loader = importlib.machinery.SourceFileLoader("burn_in", str(path))
    module = importlib.util.module_from_spec(importlib.util.spec_from_loader("burn_in", loader))
    sys.modules["burn_in"] = module
    loader.exec_module(module)
    return module


script = load_script()


class Hosts:
    strftime = staticmethod(time.strftime)

    def __init__(self, folder, *options):
        self.folder = folder
        self.now = 0
        self.port = None
        self.typed = []
        self.boots = dict.fromkeys(HOSTS, 0)
        self.off = set()
        self.tokens = {}
        self.disks = {host: [] for host in HOSTS}
        self.guest_token = None
        self.life = None
        self.lives = 0
        self.serial = 0
        self.number = 0
        self.lab("new", folder / "lab", "--preset", "fresh", "--pace", "0", *options)
        self.on(ALPHA, "xen-migrate", "setup", "ALL", "--add", BETA, "--install")
        self.file(ALPHA, "/etc/xen/drbd-auto/web.cfg").unlink()

    def lab(self, *words, text="", check=True):
        command = [os.environ["LAB"], "--tool", os.environ["TOOL"], "--no-sandbox", *words]
        environment = {**os.environ, "XEN_DRBD_LAB": str(self.folder)}
        done = subprocess.run(command, input=text, capture_output=True, text=True, env=environment)
        assert done.returncode == 0 or not check, done
        return script.Answer(done.returncode, done.stdout, done.stderr)

    def on(self, host, *words):
        return self.lab("run", host, *words, check=False)

    def file(self, host, path):
        return self.folder / "lab/hosts" / host / "root" / path.lstrip("/")

    def write(self, host, path, text):
        self.file(host, path).parent.mkdir(parents=True, exist_ok=True)
        self.file(host, path).write_text(text)

    def time(self):
        return self.now

    monotonic = time

    def sleep(self, _seconds):
        self.now += 20
        self.lab("pass", "20")
        living = [host for host in HOSTS if host not in self.off]
        if self.now % 60 == 0:
            for host in living:
                self.on(host, "xen-migrate", "check", "--sync-only")
        if any(self.has_guest(host) for host in living):
            for _ in range(3):
                self.beat()

    def has_guest(self, host):
        return script.GUEST in self.on(host, "xl", "list").out

    def beat(self):
        if not self.life:
            self.lives += 1
            self.life = f"{self.lives:x}"
            self.tell("up", self.number, self.life)
        self.number += 1
        for disk in self.disks.values():
            disk.append(f"beat {self.number} {self.life}\n")
        self.tell("beat", self.number, self.life)

    def tell(self, word, number, life):
        self.serial += 1
        with socket.create_connection(("127.0.0.1", self.port)) as connection:
            connection.sendall(
                f"{self.guest_token} {word} {number} {life} {self.serial}\n".encode()
            )
            assert connection.recv(10) == b"ok\n"

    def power_off(self, host):
        if self.has_guest(host):
            self.life = None
        self.lab("power", "off", host)
        self.off.add(host)

    def power_on(self, host):
        if host in self.off:
            self.lab("power", "on", host)
            self.has_booted(host)

    def has_booted(self, host):
        self.off.discard(host)
        self.boots[host] += 1

    def act(self, act, host, _command=None):
        if act == "cut-drbd":
            self.lab("cut", "--only", "drbd", *HOSTS)
        elif act == "mend-drbd":
            self.lab("mend", *HOSTS)
        elif act == "cut-power":
            self.power_off(host)
        elif act == "mend-power":
            self.power_on(host)

    def ssh(self, _ssh, host, words, text, _limit):
        self.typed.append(words)
        if host in self.off:
            return script.Answer(255, "", "No route to host")
        if words[0] == "sh":
            return script.Answer(0, self.shell(host, words[2], words[4:]) or "", "")
        if words[0] in ("xen-migrate", "xl", "drbdadm", "drbdsetup", "lvremove", "hostname"):
            answer = self.on(host, *words)
            if answer.code == 0:
                self.follow(words)
            return answer
        return self.plain_command(host, words, text)

    def follow(self, words):
        if words[1:2] == ["stop"]:
            self.life = None
        elif words[1:2] == ["power"] and "off" in words:
            self.off.add(words[2])
        elif words[1:2] == ["power"] and "on" in words:
            self.has_booted(words[2])

    def shell(self, host, text, arguments):
        if text == script.BUILD_GUEST:
            self.tokens[host] = arguments[0]
            self.write(host, f"{script.FILES}/vmlinuz", "kernel")
            self.write(host, f"{script.FILES}/initrd", "initrd")
        elif text == script.READ_VOLUME:
            return "".join(self.disks[host][: int(arguments[1]) - 1])
        elif text == script.LEAVE_TABLE:
            local = text.replace(" /etc", " etc").replace("=/etc", "=etc")
            subprocess.run(["sh", "-c", local], cwd=self.file(host, ""), check=True)
        elif text == script.FACTS["Server"]:
            return f"Example 1U | {host} at 192.0.2.1\n"

    def plain_command(self, host, words, text):
        code, out = 0, ""
        if words == ["cat", "/proc/sys/kernel/random/boot_id"]:
            out = str(self.boots[host])
        elif words[0] == "cat":
            out = self.tokens.get(host, "")
        elif words[0] == "rm":
            if words[-1] == script.FILES:
                del self.tokens[host]
        elif words[0] == "printenv":
            out = "127.0.0.1 50000 22"
        elif words[0] == "install":
            self.write(host, words[-1], text)
            self.guest_token = text.split("token=")[1].split()[0]
        elif words[0] in ("test", "grep"):
            code = int(not self.file(host, words[-1]).exists())
        elif words[0] == "reboot":
            self.power_off(host)
            self.power_on(host)
        else:
            assert words == ["sync"], words
        return script.Answer(code, out, "")
