"""Compare the verdicts of Killpoint and Elle on random transaction histories.

    python -m benchmarks.histories.elle COMMAND [COUNT]

COMMAND runs elle-cli, for example `"java -jar elle-cli-standalone.jar"`.  It reads the format of `killpoint convert --to elle`, so the
export is tested too.  There are COUNT list histories (default 1,000) and as many register histories, with up to 12 transactions each.  Some
transactions read stale or uncommitted data, fail, or never complete.

For each isolation level, the table counts agreements and the violations that only one checker finds.  Elle's inference is incomplete, so
Killpoint may find more.  A violation that only Elle finds is a bug in Killpoint, and makes the exit code 1.
"""

import random
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from benchmarks.support.command import Parser, Table, parse_count
from killpoint.properties.history import Complete, History, Invoke, Outcome, Value
from killpoint.properties.isolation import WORKLOADS, analyse
from killpoint.properties.writers import write_as

LEVELS = ("strict-serializable", "strong-session-serializable", "serializable", "snapshot-isolation", "repeatable-read", "read-committed")
FOUND = {
    ("true", True): "both valid",
    ("false", False): "both invalid",
    ("true", False): "only Killpoint finds",
    ("false", True): "only Elle finds",
}
UNDECIDED = "Elle undecided"
COLUMNS = (*FOUND.values(), UNDECIDED)
ENDS = [Outcome.OK] * 8 + [Outcome.FAIL, Outcome.INFO]

State = Mapping[str, tuple[int, ...]]
Asked = tuple[tuple[str, str, int | None], ...]


def generate_events(source: random.Random, workload: str) -> Iterator[Invoke | Complete]:
    """Yield the events of a small history from a database with a random error rate."""
    states: list[State] = [{}]
    free = ["0", "1", "2", "3"]
    flying: list[tuple[Invoke, Asked]] = []
    sloppy = source.choice([0.0, 0.0, 0.1, 0.4])
    size, index, number = source.randrange(3, 13), 0, 0
    while number < size or flying:
        if number < size and free and (not flying or source.random() < 0.5):
            asked = _asked(source, workload, number)
            flying.append((Invoke(index, 0.0, free.pop(source.randrange(len(free))), number, "txn", asked), asked))
            yield flying[-1][0]
            number += 1
        else:
            begun, asked = flying.pop(source.randrange(len(flying)))
            outcome = source.choice(ENDS)
            seen = source.choice(states) if source.random() < sloppy else states[-1]
            if outcome is Outcome.OK or source.random() < (0.5 if outcome is Outcome.INFO else sloppy):
                written = {key: (*states[-1].get(key, ()), value) for _write, key, value in asked if value is not None}
                states.append({**states[-1], **written})
            if number == size and outcome is Outcome.INFO:
                continue  # this transaction never completes
            told = tuple((function, key, _shown(seen, key, workload) if value is None else value) for function, key, value in asked)
            yield Complete(index, 0.0, begun.process, begun.operation, outcome, told if outcome is Outcome.OK else None)
            free.append(begun.process if outcome is not Outcome.INFO else str(4 + number + index))
        index += 1


def _asked(source: random.Random, workload: str, number: int) -> Asked:
    """Draw a transaction with all reads before its writes.  Elle and Killpoint treat reads after a transaction's own appends differently."""
    write = "append" if workload == "list-append" else "w"
    reads: Asked = tuple(("r", key, None) for key in "xyz" if source.random() < 0.5)
    return reads + tuple((write, key, number) for key in "xyz" if source.random() < 0.4) or (("r", "x", None),)


def _shown(state: State, key: str, workload: str) -> Value:
    found = state.get(key, ())
    return found if workload == "list-append" else found[-1] if found else None


def run_elle(command: str, workload: str, level: str, files: Sequence[Path]) -> list[str]:
    """Return Elle's verdict for each file: "true", "false" or "unknown"."""
    line = [*shlex.split(command), "--model", workload, "--consistency-models", level, *map(str, files)]
    done = subprocess.run(line, capture_output=True, text=True, check=False)
    told = dict(row.split()[:2] for row in done.stdout.splitlines() if row.startswith(str(files[0].parent)))
    if len(told) < len(files):
        raise SystemExit(f"{command} judged {len(told)} of {len(files)} histories:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    return [told[str(path)] for path in files]


def main() -> int:
    """Print the comparison.  Return 1 if Elle finds a violation that Killpoint does not."""
    parser = Parser(__doc__)
    parser.add_argument("command", metavar="COMMAND")
    parser.add_argument("count", nargs="?", type=parse_count, default=1000, metavar="COUNT")
    options = parser.parse_args()
    words = shlex.split(options.command)
    if not words or shutil.which(words[0]) is None:
        parser.error(f"the program of {options.command!r} is missing: install Java and elle-cli")
    table = Table("workload", "level", *COLUMNS)
    only_elle = 0
    for workload in WORKLOADS:
        with tempfile.TemporaryDirectory() as folder:
            files, ruled_out = [], []
            for seed in range(options.count):
                history = History(generate_events(random.Random(f"{workload} {seed}"), workload))
                files.append(Path(folder) / f"{seed}.json")
                write_as(history, files[-1], "elle")
                ruled_out.append(analyse(history.operations, workload).ruled_out)
            for level in LEVELS:
                verdicts = run_elle(options.command, workload, level, files)
                tally = Counter(FOUND.get((one, level not in out), UNDECIDED) for one, out in zip(verdicts, ruled_out, strict=True))
                table.add_row(workload, level, *(f"{tally[name]:,}" for name in COLUMNS))
                only_elle += tally["only Elle finds"]
    return int(only_elle > 0)


if __name__ == "__main__":
    sys.exit(main())
