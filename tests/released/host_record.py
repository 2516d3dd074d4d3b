"""Shows a host's record as the files of format 1, so that one story fits the executables of both formats."""

from __future__ import annotations

import hashlib
import json
import os
import re

FOLDER = "/var/lib/xen-migrate/"
SLOTS = ["host.json", "host.json.copy"]

# The key in the record for each file, and for each folder with a file for each name.
FILES = {
    "cancelled-disk-jobs.json": "cancelled_disk_jobs",
    "dead-hosts.json": "dead_hosts",
    "former-replicas.json": "former_replicas",
    "last-primaries.json": "last_primaries",
    "last-replicated.json": "last_replicated",
    "last-writers.json": "last_writers",
    "notifier.json": "notifier",
    "rewritten-uuids.json": "rewritten_uuids",
}
FOLDERS = {"domus": "domus", "disk-jobs": "disk_jobs", "filled": "disk_fills"}


def load(root: str) -> dict | None:
    try:
        with open(root + FOLDER + SLOTS[0]) as file:
            return json.load(file)
    except FileNotFoundError:
        return None


def with_checksum(text: str) -> str:
    """A copy of a record, with the checksum that fits it. Any other text stays as it is."""
    head, _, body = text.partition("\n")
    if not head.startswith('{"sha256": '):
        return text
    return f'{{"sha256": "{hashlib.sha256(body.rstrip().encode()).hexdigest()}",\n{body}'


def as_file(root: str, path: str) -> list | str | None:
    """The values that this file would have. None: the host has no record, or the file is no part of one."""
    stored, name = load(root), path.removeprefix(FOLDER)
    if stored is None:
        return None
    record = stored["record"]
    in_folder = re.fullmatch(r"(.*)/(.*)\.json", name)
    if name.startswith("bid-"):
        return [] if name.removeprefix("bid-") in record["bids"] else "no such file"
    if in_folder and in_folder[1] in FOLDERS:
        value = record[FOLDERS[in_folder[1]]].get(in_folder[2])
    elif name in FILES:
        value = record[FILES[name]]
    else:
        return None
    return [value] if value else "no such file"


def add_to_boot_record(root: str, path: str, source: str) -> bool:
    """False: the host has no record in /run, or the file is no part of it."""
    boot = root + "/run/xen-migrate/boot.json"
    if path != "/run/xen-migrate/last-migration.json" or not os.path.exists(boot):
        return False
    with open(boot) as file, open(source) as part:
        record = {**json.load(file), "last-migration": json.load(part)}
    with open(boot, "w") as file:
        json.dump(record, file)
    return True


def add_bid(root: str, path: str) -> bool:
    """False: the host has no record, or the file is no bid."""
    stored, name = load(root), os.path.basename(path)
    if stored is None or not name.startswith("bid-"):
        return False
    stored["record"]["bids"].append(name.removeprefix("bid-"))
    del stored["sha256"]
    for slot in SLOTS:
        with open(root + FOLDER + slot, "w") as file:
            file.write(with_checksum('{"sha256": "",\n' + json.dumps(stored)[1:]))
    return True
