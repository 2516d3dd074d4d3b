"""Collects samples for wire.txt from what the pretended ssh has kept."""

import glob
import json
import os
import re

PROTOCOL = "xen-migrate/1 "
# The kinds of the input and of the answer, by the end of the request.
KINDS = {"disk --step": ("disk-order", "disk-answer"), "setup ALL --step": ("setup-step", "setup-report"), " take-list": ("list", "answer")}
ORDER = ["request", "answer", "reason", "list", "disk-order", "disk-answer", "setup-step", "setup-report"]
# Keys that are data: the names of the stories' hosts, domUs and disks, paths and numbers.
NAME = re.compile(r"dom0-.*|(web|db|mail|shop|copy|data|forms|other)(-.*)?|vg\d|(eth|xenbr)\d|.*[/.].*|\d+")


def lines_of(path):
    try:
        with open(path) as file:
            return file.read().splitlines()
    except FileNotFoundError:
        return []


def take(folder, with_requests):
    """The lines for wire.txt that this fleet has gathered since the last call."""
    found = []
    for path in sorted(glob.glob(f"{folder}/wire/*.request")):
        request, stem = "".join(lines_of(path)), path.removesuffix(".request")
        os.remove(path)
        given, answer = next((kinds for end, kinds in KINDS.items() if request.endswith(end)), ("", "answer"))
        if with_requests and request.startswith(PROTOCOL):
            found.append(f"request {request}")
        if with_requests:
            found += [f"{given} {line}" for line in lines_of(f"{stem}.input")]
        found += [f"{answer} {line}" for line in lines_of(f"{stem}.answer") if line.startswith(PROTOCOL) or answer != "answer"]
    return [line.replace(folder, "") for line in found]


def places(value, path):
    """Each key by its path. A single word may be a variant, so it counts as a key."""
    if isinstance(value, dict):
        for key, inner in value.items():
            place = f"{path}/{'*' if NAME.fullmatch(key) else key}"
            yield place
            yield from places(inner, place)
    elif isinstance(value, list):
        for inner in value:
            yield from places(inner, path)
    elif isinstance(value, str) and re.fullmatch("[A-Za-z][A-Za-z_-]{0,30}", value) and not NAME.fullmatch(value) and "/values" not in path:
        yield f"{path}={value}"


def features(line):
    kind, _, text = line.partition(" ")
    text = text.removeprefix(PROTOCOL)
    if kind != "request":
        return set(places(json.loads(text), kind))
    verb, *words = [word for word in text.split() if not word.startswith(("from=", "lines="))]
    if verb == "run":
        words = [word for word in json.loads(bytes.fromhex(words[0]))["words"] if word.startswith("--")]
    names = {word.partition("=")[0] for word in words}
    return {verb, *(f"{verb} {name}" for name in names if re.fullmatch("[a-z@-]+", name) and not NAME.fullmatch(name))}


def add_new(path, heard):
    """Adds the shortest lines that have a key or a word which the file lacks."""
    lines = lines_of(path)
    comments, samples = [line for line in lines if line[0] == "#"], [line for line in lines if line[0] != "#"]
    known = set().union(*map(features, samples))
    for line in sorted(set(heard), key=lambda line: (len(line), line)):
        if new := features(line) - known:
            known |= new
            samples.append(line)
    samples.sort(key=lambda line: ORDER.index(line.partition(" ")[0]))
    with open(path, "w") as file:
        file.write("".join(f"{line}\n" for line in comments + samples))
