"""Check recorded histories with known verdicts, and print each verdict, the expected verdict and the CPU time.

    python -m benchmarks.histories.corpora FOLDER

FOLDER holds any of `etcd/` (Jepsen logs, with verdicts in `expected.tsv`), `kv/` (EDN, with `-ok` or `-bad` in the name), `cas-register/`
(`good/`, `bad/`), `mutex/` (bad) and `multi-register/` (good).  The exit code is 1 if a verdict is wrong.
"""

import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from benchmarks.support.command import Parser, Table
from benchmarks.support.timing import measure_cpu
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


def main() -> int:
    """Print the table.  Return 1 if a verdict is wrong."""
    parser = Parser(__doc__)
    parser.add_argument("folder", type=Path, metavar="FOLDER")
    folder = parser.parse_args().folder
    histories = list(corpus(folder))
    if not histories:
        parser.error(f"{folder} has no histories; --help describes the layout")
    table = Table("history", "verdict", "expected", "seconds")
    wrong, total = 0, 0.0
    for path, model, expected in histories:
        seconds, result = measure_cpu(partial(check, path, model, 60.0))
        total += seconds
        verdict = result.status.value
        if verdict != expected:
            wrong += 1
            verdict += ", WRONG"
        table.add_row(path.relative_to(folder), verdict, expected, f"{seconds:.3f}")
    print(f"\n{wrong} wrong; {total:.2f} s of CPU in all")
    return int(wrong > 0)


if __name__ == "__main__":
    sys.exit(main())
