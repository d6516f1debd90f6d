"""Tie the digests of stored schedules to the version of the simulator's behaviour, which saved schedules carry.

No search takes part, so a change of the search cannot hide a change of the simulator.  The files in `schedules/` and the entries of
`behaviour.json` are added and never changed.  If a digest differs on purpose, raise `BEHAVIOUR` in sim/codec.py.  Then, or after adding a
schedule, run:

    python tests/fingerprints/behaviour.py
"""

import json
import sys
from pathlib import Path

from fingerprints import HERE, PLATFORM

from killpoint.explore.catalog import find_scenario
from killpoint.sim.codec import BEHAVIOUR, header, read
from killpoint.sim.session import run

VERSIONS = Path(__file__).resolve().with_suffix(".json")
SCHEDULES = {f"{PLATFORM} {path.stem}": path for path in sorted(HERE.glob("schedules/*.json"))}


def replay(path):
    scenario = find_scenario(header(path).scenario)
    return run(read(path, scenario).schedule, scenario)


def read_versions():
    return json.loads(VERSIONS.read_text(encoding="utf-8"))


def add_version(versions, version, digests):
    """Return `versions` with the digests entered under `version`.  Raise ValueError if that would change an entry."""
    known = versions.get(str(version), {})
    changed = [name for name, digest in digests.items() if known.get(name, digest) != digest]
    if changed:
        raise ValueError(
            f"the run digests of {', '.join(changed)} differ from those of behaviour version {version}: "
            "raise BEHAVIOUR in sim/codec.py, then run python tests/fingerprints/behaviour.py"
        )
    return versions | {str(version): known | digests}


if __name__ == "__main__":
    current = {name: replay(path).digest for name, path in SCHEDULES.items()}
    try:
        VERSIONS.write_text(json.dumps(add_version(read_versions(), BEHAVIOUR, current), indent=1) + "\n", encoding="utf-8")
    except ValueError as error:
        sys.exit(str(error))
