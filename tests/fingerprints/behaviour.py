"""Tie the recorded run digests to the version of the simulator's behaviour, which saved schedules carry.

`behaviour.json` holds, for every version, a hash of the run digests of each set of schedules.  Entries are added and never changed.  If
the same schedules give other digests, raise `BEHAVIOUR` in sim/codec.py.  A change to the generator makes other schedules, and needs no new
version.  In both cases, after `fingerprints.py`, run:

    python tests/fingerprints/behaviour.py
"""

import hashlib
import json
import sys
from pathlib import Path

from fingerprints import read_recorded

from killpoint.sim.codec import BEHAVIOUR

VERSIONS = Path(__file__).resolve().with_suffix(".json")


def hash_runs(fingerprints):
    """Return a hash of the run digests for each platform, scenario and set of schedules."""
    return {
        f"{platform} {name} {fingerprint['schedules'][:8]}": hashlib.sha256(" ".join(fingerprint["runs"]).encode()).hexdigest()[:32]
        for platform, scenarios in fingerprints.items()
        for name, fingerprint in scenarios.items()
    }


def read_versions():
    return json.loads(VERSIONS.read_text(encoding="utf-8"))


def add_version(versions, version, fingerprints):
    """Return `versions` with the run digests entered under `version`.  Raise ValueError if that would change an entry."""
    known, current = versions.get(str(version), {}), hash_runs(fingerprints)
    changed = [name for name in current if known.get(name, current[name]) != current[name]]
    if changed:
        raise ValueError(
            f"the run digests of {', '.join(changed)} differ from those of behaviour version {version}: "
            "raise BEHAVIOUR in sim/codec.py, then run python tests/fingerprints/behaviour.py"
        )
    return versions | {str(version): known | current}


if __name__ == "__main__":
    try:
        VERSIONS.write_text(json.dumps(add_version(read_versions(), BEHAVIOUR, read_recorded()), indent=1) + "\n", encoding="utf-8")
    except ValueError as error:
        sys.exit(str(error))
