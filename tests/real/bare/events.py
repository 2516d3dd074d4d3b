"""Draws the events of a sequence. The same seed and the same states give the same events."""

from random import Random

from hosts import Replica

# A sequence begins with one of these, so that the rare situations are common. X, Y and Z are the hosts in some order.
RUNS = ["X primary", "X write"]
SPLIT_BRAIN = ["X primary", "cut X Y Z", "X write", "Y primary --force", "Y write", "X secondary", "mend X Y Z"]
NEIGHBOUR = ["X primary", "cut X Z", "X write"]
LOST_IN_TURN = ["X primary", "cut X Y", "X write", "cut X Z", "X write"]
OPENINGS = [
    RUNS,
    RUNS,
    NEIGHBOUR,
    ["X primary", "cut Z X Y", "X write", "mend Y Z"],
    LOST_IN_TURN,
    [*LOST_IN_TURN, "Y primary --force"],
    [*SPLIT_BRAIN, "Y secondary"],
    # What `recover --keep X` does.
    [
        *SPLIT_BRAIN,
        *["X disconnect Z", "Y secondary", "Y disconnect Z", "Z disconnect Y", "Z disconnect X"],
        *["X primary --force", "X secondary"],
        *["Y connect X --discard-my-data", "X connect Y", "Z connect X --discard-my-data", "X connect Z"],
        *["Y connect Z", "Z connect Y"],
    ],
]
PAIR_SPLIT_BRAIN = ["X primary", "cut X Y", "X write", "Y primary --force", "Y write", "X secondary", "mend X Y"]
PAIR_OPENINGS = [RUNS, RUNS, PAIR_SPLIT_BRAIN]


def opening(random: Random, hosts: str) -> list[str]:
    names = str.maketrans("XYZ"[: len(hosts)], "".join(random.sample(hosts, len(hosts))))
    return [event.translate(names) for event in random.choice(OPENINGS if len(hosts) == 3 else PAIR_OPENINGS)]


def power_events(random: Random, hosts: str, length: int) -> dict[int, str]:
    """By their place in the sequence. All sequences that are played together have the same."""
    first, second = random.sample(hosts, 2)
    events = random.choice(
        [
            [f"power-off {first}", f"boot {first}"],
            [f"power-off {first}", f"boot {first}"],
            [f"power-off {first}", f"power-off {second}", f"boot {first}", f"boot {second}"],
        ]
    )
    return dict(zip(sorted(random.sample(range(4, length - 1), len(events))), events))


def commands(host: str, replica: Replica) -> dict[str, float]:
    """What can be typed on a host where the resource is up, and how likely that is."""
    if replica.role == "Primary":
        weights = {"secondary": 4.0}
        # A write that waits would keep the device open.
        if not replica.is_suspended and replica.has_quorum:
            weights["write"] = 10
    else:
        weights = {"primary": 2, "primary --force": 1.5, "down": 0.5, "outdate": 0.3}
    if replica.disk == "Diskless":
        weights["attach"] = 4
    else:
        weights["detach --force"] = 0.5
    for peer, link in replica.links.items():
        if link.connection != "StandAlone":
            # A resync that has not ended by now is stuck.
            weights[f"disconnect {peer}"] = 40 if link.is_in_resync() else 0.4
        else:
            weights[f"connect {peer}"] = 2.5
            if replica.role != "Primary":
                weights[f"connect {peer} --discard-my-data"] = 1.5
    return {f"{host} {command}": weight for command, weight in weights.items()}


def possible(hosts: str, living: set[str], replicas: dict[str, Replica], cuts: set[tuple[str, str]]) -> dict[str, float]:
    weights: dict[str, float] = {}
    for host in sorted(living):
        weights |= commands(host, replicas[host]) if host in replicas else {f"{host} up": 5}
    for host in hosts:
        for peer in hosts.replace(host, ""):
            weights |= {f"mend {host} {peer}": 2} if (host, peer) in cuts else {f"cut {host} {peer}": 0.7}
    return weights
