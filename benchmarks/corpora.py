"""Check recorded histories with known verdicts, and print each verdict, the expected verdict and the CPU time.

    python benchmarks/corpora.py FOLDER

FOLDER holds any of `etcd/` (Jepsen logs, with verdicts in `expected.tsv`), `kv/` (EDN, with `-ok` or `-bad` in the name), `cas-register/`
(`good/`, `bad/`), `mutex/` (bad) and `multi-register/` (good).  The exit code is 1 if a verdict is wrong.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from pathlib import Path

from usage import exit_on_help

from killpoint.checking import check


def corpus(folder: Path) -> Iterator[tuple[Path, str, str]]:
    """Yield the path, model and expected verdict of each history."""
    table = folder / "etcd" / "expected.tsv"
    for line in table.read_text().splitlines()[1:] if table.exists() else ():
        name, linearizable = line.split("\t")
        yield folder / "etcd" / name, "cas-register", "valid" if linearizable == "true" else "invalid"
    for path in sorted(folder.glob("kv/*.txt")):
        yield path, "kv", "valid" if path.stem.endswith("-ok") else "invalid"
    for path in sorted(folder.glob("cas-register/*/*.edn")):
        yield path, "cas-register", "valid" if path.parent.name == "good" else "invalid"
    for path in sorted(folder.glob("mutex/*.edn")):
        yield path, "mutex", "invalid"
    for path in sorted(folder.glob("multi-register/*.edn")):
        yield path, "multi-register", "valid"


def main(folder: Path) -> int:
    """Print the table.  Return 1 if a verdict is wrong."""
    wrong = 0
    began = time.process_time()
    for path, model, expected in corpus(folder):
        start = time.process_time()
        found = check(path, model, 60.0).status.value
        wrong += found != expected
        mark = "" if found == expected else "   WRONG"
        print(f"{path.relative_to(folder)!s:42} {found:8} {expected:8} {time.process_time() - start:7.3f}{mark}")
    print(f"{wrong} wrong; {time.process_time() - began:.2f} s of CPU in all")
    return int(wrong > 0)


if __name__ == "__main__":
    exit_on_help(__doc__)
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    sys.exit(main(Path(sys.argv[1])))
