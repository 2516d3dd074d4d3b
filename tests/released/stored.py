"""Saves what a release has left on the pretended hosts, and puts it back for another executable.

A fixture has what differs from a new fleet: the hosts' files, and what Xen, DRBD, LVM and the cluster show.
"""
import calendar
import json
import os
import re
import time

import fleet
import host_record

# In place of the fleet's folder, which is another one each time.
FOLDER = "@FLEET@"
TIME_FORMAT = "%Y-%m-%dT%H:%M:%S"
DAY = 24 * 3600


def files_of(folder):
    """The mode and the text of each file on the hosts, by `HOST/PATH`. The executable, the devices and the images are left out."""
    found = {}
    for host in fleet.HOSTS:
        root = f"{folder}/{host}/root"
        for place, _, names in os.walk(root):
            for name in names:
                path = f"{place}/{name}"
                if os.path.isfile(path) and not place.startswith((f"{root}/usr/bin", f"{root}/dev", f"{root}/srv")):
                    with open(path, encoding="utf-8", newline="") as file:
                        found[host + path[len(root) :]] = [f"{os.stat(path).st_mode & 0o777:o}", file.read().replace(folder, FOLDER)]
    return found


def state_of(folder):
    with open(f"{folder}/state.json") as file:
        return json.load(file)


def fixture(folder, files_before, state_before):
    files = files_of(folder)
    with fleet.Fleet(folder) as hosts:
        volumes = {name for here in hosts.state["volumes"].values() for name in here if hosts.state["devices"]}
        heads = {name: fleet.words_in(hosts.head(name)) for name in sorted(volumes)}
    return {
        "saved at": int(time.time()),
        "state": {key: value for key, value in state_of(folder).items() if value != state_before.get(key)},
        **({"heads of volumes": heads} if heads else {}),
        "removed": sorted(set(files_before) - set(files)),
        "files": {path: file for path, file in sorted(files.items()) if file != files_before.get(path)},
    }


def moved_to_now(text, saved_at, now):
    """The text as if it had just been saved. Otherwise a maintenance would have ended, and every list would be years old."""
    delay = now - saved_at

    def moved(seconds):
        return seconds + delay if abs(seconds - saved_at) < DAY else seconds

    def moved_date(match):
        return time.strftime(TIME_FORMAT, time.gmtime(moved(calendar.timegm(time.strptime(match[0], TIME_FORMAT)))))

    text = re.sub(r"\b\d{10}\b", lambda match: str(moved(int(match[0]))), text)
    return re.sub(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d", moved_date, text)


def restore(folder, saved):
    """`folder` has a new fleet."""
    for name in saved["removed"]:
        host, path = name.split("/", 1)
        os.remove(f"{folder}/{host}/root/{path}")
    # Some files refer to others by a time, so all of them move by the same number of seconds.
    now = int(time.time())
    for name, (mode, text) in saved["files"].items():
        host, path = name.split("/", 1)
        path = f"{folder}/{host}/root/{path}"
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "w", encoding="utf-8", newline="") as file:
            moved = moved_to_now(text, saved["saved at"], now).replace(FOLDER, folder)
            # A damaged record stays so.
            file.write(host_record.with_checksum(moved) if host_record.with_checksum(text) == text else moved)
        os.chmod(path, int(mode, 8))
    with fleet.Fleet(folder) as hosts:
        hosts.state.update(saved["state"])
        if hosts.state["nodes"]:
            hosts.install_tools(fleet.CLUSTER_TOOLS)
        if hosts.state["volumes"]:
            hosts.install_tools(fleet.STORAGE_TOOLS)
        if hosts.state["devices"]:
            hosts.install_images()
            for name, words in saved["heads of volumes"].items():
                hosts.set_head(name, b"".join(word.encode().ljust(fleet.BLOCK, b"\0") for word in words))
