"""Hash the numbered schedules of a search and their runs, so that a refactoring cannot change them unnoticed.

After an intended change to the generator or the simulator, record the new values:

    python tests/fingerprints/fingerprints.py
"""

import hashlib
import json
import platform
import sys
from pathlib import Path

from killpoint.explore.catalog import find_scenario, with_faults
from killpoint.explore.generate import generate_named
from killpoint.sim.session import run

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent / "explore"))  # a scenario in a folder below it imports the helpers there
RECORDED = HERE / "fingerprints.json"
# Schedules depend on the last bits of the C library's logarithms, so each platform has its own values.
PLATFORM = f"{sys.platform}-{platform.machine()}"
SEED, SCHEDULES, RUNS, DIRECTED_RUNS = 1, 1000, 10, 3

# No scenario here draws arguments from a Hypothesis strategy: those values depend on the version of Hypothesis.
SCENARIOS = {
    "civictrust": ("civictrust", None),
    "civictrust --faults": ("civictrust", "kill,partition,slow-disk,clock-jump"),
    "statehouse": ("statehouse", None),
    "shardex": ("shardex", None),
    "register": (f"{HERE.parent / 'explore' / 'replicated_register.py'}:ReplicatedRegister", None),
    "paxos": (f"{HERE.parent / 'explore' / 'nemeses' / 'test_bridge_restart.py'}:Paxos", None),
}


def fingerprint(name):
    """Return the hash of a scenario's first schedules, and the digests of its first runs and of the director's."""
    reference, faults = SCENARIOS[name]
    scenario = with_faults(find_scenario(reference), faults)
    schedules = [generate_named(scenario, SEED, number, may_direct=False).schedule for number in range(SCHEDULES)]
    return {
        "schedules": hashlib.sha256(repr(schedules).encode()).hexdigest()[:32],
        "runs": [run(schedule, scenario).digest for schedule in schedules[:RUNS]],
        "directed": [generate_named(scenario, SEED, number, nemesis="hand-overs").record.digest for number in range(DIRECTED_RUNS)],
    }


def read_recorded():
    return json.loads(RECORDED.read_text(encoding="utf-8")) if RECORDED.exists() else {}


if __name__ == "__main__":
    recorded = read_recorded() | {PLATFORM: {name: fingerprint(name) for name in SCENARIOS}}
    RECORDED.write_text(json.dumps(recorded, indent=1) + "\n", encoding="utf-8")
