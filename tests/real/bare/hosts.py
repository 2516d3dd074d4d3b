"""Real hosts without Xen, which have many small DRBD resources side by side.

Each resource has a partition and addresses of its own, so its links can be cut alone.
"""

import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from queue import SimpleQueue

HARNESS = Path(__file__).resolve().parent.parent
BLOCK = 4096
PARTITION = 2 << 20
# One for each event of a sequence.
BLOCKS = 64
# The lowest bit of a UUID only tells a role.
ROLE_BIT = 1


@dataclass
class Link:
    connection: str = ""
    replication: str = "Off"
    disk: str = "DUnknown"
    bitmap_uuid: int = 0

    def is_in_resync(self) -> bool:
        return self.replication not in ("Off", "Established")


@dataclass
class Replica:
    role: str = ""
    disk: str = "Diskless"
    has_quorum: bool = True
    is_suspended: bool = False
    uuid: int = 0
    links: dict[str, Link] = field(default_factory=dict)


def number_of(host: str) -> int:
    return "abc".index(host) + 1


def address(resource: int, host: str) -> str:
    return f"198.18.{resource}.{number_of(host)}"


class Shell:
    """It stays logged in, because a login costs more than most commands."""

    def __init__(self, host: str) -> None:
        command = [str(HARNESS / "ssh"), host, "exec dash"]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)

    def run(self, script: str) -> tuple[int, str]:
        assert self.process.stdin and self.process.stdout
        print(f'(set -e\n{script}\n) </dev/null 2>&1; echo "=exit $?"', file=self.process.stdin, flush=True)
        lines = []
        for line in self.process.stdout:
            if ended := re.search(r"=exit (\d+)$", line):
                return int(ended[1]), "".join(lines)
            lines.append(line)
        raise RuntimeError(f"the shell has ended during: {script}")


class Hosts:
    def __init__(self, names: str, has_drbd9: bool, disks: Path, logs: Path) -> None:
        self.names = names
        self.has_drbd9 = has_drbd9
        self.disks = disks
        self.logs = logs
        self.living: set[str] = set()
        self.count = 0
        self.cuts: set[tuple[int, str, str]] = set()
        self.shells: dict[str, SimpleQueue[Shell]] = {}
        self.surveyed = threading.Condition()
        self.surveyed_at = 0.0
        self.seen: dict[str, dict[int, Replica]] = {}

    def peers_of(self, host: str) -> str:
        return self.names.replace(host, "")

    def run(self, host: str, script: str) -> tuple[int, str]:
        shell = self.shells[host].get()
        try:
            return shell.run(script)
        finally:
            self.shells[host].put(shell)

    def attempt(self, host: str, command: str) -> int:
        """The kernel's error number, or else the exit code."""
        # An attach has hung for good.
        code, text = self.run(host, f"timeout -s KILL 30 {command}")
        number = re.search(r"\((-?\d+)\)", text)
        return int(number[1]) if number and code else code

    def output(self, host: str, script: str) -> str:
        code, text = self.run(host, script)
        if code:
            raise RuntimeError(f"dom0-{host}: {text}")
        return text

    def on_each(self, hosts: str, script: str) -> list[str]:
        with ThreadPoolExecutor() as pool:
            return list(pool.map(lambda host: self.output(host, script), hosts))

    def resource_file(self, n: int, options: list[str]) -> str:
        """DRBD's defaults, but for shorter waits."""
        fencing = "fencing resource-only;" if "fencing" in options else ""
        net = "protocol C; ping-int 2; ping-timeout 30; connect-int 3;"
        lines = [f"device /dev/drbd{n}; disk /dev/vdb{n + 1}; meta-disk internal;"]
        for host in self.names:
            node = f"node-id {number_of(host) - 1};" if self.has_drbd9 else ""
            lines.append(f"on dom0-{host} {{ address {address(n, host)}:{7000 + n}; {node} }}")
        if self.has_drbd9:
            lines.append(f"net {{ {net} {fencing} }}")
            lines.append("connection-mesh { hosts dom0-a dom0-b dom0-c; }")
        else:
            lines.append(f"net {{ {net} }} disk {{ {fencing} }}")
        if "quorum" in options:
            lines.append("options { quorum majority; }")
        return f"resource r{n} {{ {' '.join(lines)} }}"

    def set_up(self, resources: list[list[str]]) -> None:
        """Gives the hosts these resources, all connected and equal."""
        self.count = len(resources)
        self.cuts.clear()
        self.power_off(self.names)
        self.power_on(self.names, "--fresh")
        # A file for each, which drbdadm reads much faster than all of them.
        lines = [f"echo '{self.resource_file(n, options)}' >/root/r{n}.res" for n, options in enumerate(resources)]
        lines.append("echo 'global { usage-count no; } include \"/root/*.res\";' >/etc/drbd.conf")
        self.on_each(self.names, "\n".join([*lines, "sync; drbdadm create-md --force all"]))
        self.bring_up(self.names)
        for n in range(self.count):
            wait = "wait-connect-resource r" if self.has_drbd9 else "wait-connect "
            self.output("a", f"drbdsetup {wait}{n}; drbdsetup new-current-uuid --clear-bitmap {n}")

    def power_on(self, hosts: str, *options: str) -> None:
        subprocess.run([HARNESS / "up", *options, *hosts], check=True, stdout=subprocess.DEVNULL)
        with ThreadPoolExecutor() as pool:
            list(pool.map(self.prepare, hosts))

    def prepare(self, host: str) -> None:
        self.shells[host] = SimpleQueue()
        # sshd allows ten sessions on one connection.
        for _ in range(8):
            self.shells[host].put(Shell(host))
        sectors = PARTITION // 512
        lines = ["busybox mount -t debugfs debugfs /sys/kernel/debug"]
        # That is what drbdadm does without handlers.
        lines.append("printf /usr/bin/true >/sys/module/drbd/parameters/usermode_helper")
        lines += [f"addpart /dev/vdb {n + 1} {n * sectors} {sectors}" for n in range(self.count)]
        lines.append("ip -batch - <<END")
        lines += [f"address add {address(n, host)}/24 dev xenbr0" for n in range(self.count)]
        lines += [self.neighbour(n, host, peer) for n in range(self.count) for peer in self.peers_of(host)]
        self.output(host, "\n".join([*lines, "END\n"]))

    def bring_up(self, hosts: str) -> None:
        self.on_each(hosts, "drbdadm up all")
        self.living.update(hosts)

    def power_off(self, hosts: str) -> None:
        for host in self.living & set(hosts):
            with open(self.logs / f"kernel-{host}", "a") as log:
                log.write(self.output(host, "dmesg"))
        self.living -= set(hosts)
        subprocess.run([HARNESS / "down", *hosts], check=True, stdout=subprocess.DEVNULL)

    def neighbour(self, n: int, host: str, peer: str) -> str:
        """Over a cut link, the packets go to a card that nobody has."""
        card = "ff" if self.is_cut(n, host, peer) else f"3{number_of(peer)}"
        return f"neighbour replace {address(n, peer)} lladdr 52:54:00:00:00:{card} nud permanent dev xenbr0"

    def is_cut(self, n: int, host: str, peer: str) -> bool:
        return (n, host, peer) in self.cuts

    def set_links(self, n: int, host: str, peers: list[str], is_cut: bool) -> None:
        for peer in peers:
            both_ways = {(n, host, peer), (n, peer, host)}
            if is_cut:
                self.cuts.update(both_ways)
            else:
                self.cuts.difference_update(both_ways)
        for end in [host, *peers]:
            if end in self.living:
                lines = [self.neighbour(n, end, it) for it in self.peers_of(end)]
                self.output(end, "\n".join(["ip -batch - <<END", *lines, "END"]))

    def data(self, n: int, host: str) -> list[int]:
        """The numbers of the writes that are on the disk below DRBD."""
        with open(self.disks / f"{host}-r0.img", "rb") as disk:
            disk.seek(n * PARTITION)
            return [block for block in range(BLOCKS) if any(disk.read(BLOCK))]

    def survey(self) -> None:
        began = time.monotonic()
        hosts = "".join(sorted(self.living))
        uuids = "grep -s . /sys/kernel/debug/drbd/resources/*/volumes/0/data_gen_id /dev/null || true"
        texts = self.on_each(hosts, f"drbdsetup events2 --now all; {uuids}")
        with self.surveyed:
            self.seen = {host: self.parse(host, text) for host, text in zip(hosts, texts)}
            self.surveyed_at = began
            self.surveyed.notify_all()

    def replicas(self, n: int) -> dict[str, Replica]:
        """Those that are up, by the next survey to begin."""
        asked_at = time.monotonic()
        with self.surveyed:
            if not self.surveyed.wait_for(lambda: self.surveyed_at > asked_at, 300):
                raise RuntimeError("the hosts are not surveyed any more")
            return {host: replicas[n] for host, replicas in self.seen.items() if n in replicas}

    def parse(self, host: str, text: str) -> dict[int, Replica]:
        replicas: dict[int, Replica] = {}
        uuids: dict[int, list[str]] = {}
        for line in text.splitlines():
            if found := re.match(r"/sys/.*/r(\d+)/volumes/0/data_gen_id:(.*)", line):
                uuids.setdefault(int(found[1]), []).append(found[2])
            elif found := re.match(r"exists (\S+) name:r(\d+) (.*)", line):
                values = dict(re.findall(r"(\S+?):(\S+)", found[3]))
                self.parse_object(replicas.setdefault(int(found[2]), Replica()), host, found[1], values)
        for n in uuids.keys() & replicas.keys():
            current, bitmaps = uuids[n][:2]
            replicas[n].uuid = int(current, 16) & ~ROLE_BIT
            for peer, link in replicas[n].links.items():
                node = rf"\[{number_of(peer) - 1}\]" if self.has_drbd9 else ""
                if found := re.search(node + r"(0x\w+)", bitmaps):
                    link.bitmap_uuid = int(found[1], 16) & ~ROLE_BIT
        return replicas

    def parse_object(self, replica: Replica, host: str, kind: str, values: dict[str, str]) -> None:
        if kind == "resource":
            replica.role = values["role"]
            replica.is_suspended = values["suspended"] != "no"
            replica.links = {peer: Link("StandAlone") for peer in self.peers_of(host)}
        elif kind == "device":
            replica.disk = values["disk"]
            replica.has_quorum = values.get("quorum") != "no"
        elif kind in ("connection", "peer-device"):
            link = replica.links[values["conn-name"][-1] if self.has_drbd9 else self.peers_of(host)]
            link.connection = values.get("connection", link.connection).replace("WFConnection", "Connecting")
            link.replication = values.get("replication", link.replication)
            link.disk = values.get("peer-disk", link.disk)
