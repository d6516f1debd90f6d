"""What the command line accepts.  Imports nothing of ours, so that `killpoint --help` answers at once."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

__all__ = ["BAD_INPUT", "FAILED", "INTERRUPTED", "UNKNOWN", "UNREAD", "VALID", "UsageError", "parse"]

VALID, FAILED, UNKNOWN, BAD_INPUT, INTERRUPTED, UNREAD = 0, 1, 2, 3, 130, 141

_CODES = "exit codes: 0 valid, 1 a property failed, 2 unknown, 3 bad input or usage, 130 interrupted, 141 the reader of the output has gone"
_DIFF_CODES = "exit codes: 0 the runs are identical, 1 they differ, 3 bad input or usage, 130 interrupted"
_SCENARIO = "a scenario's name (see `killpoint scenarios`), or path/to/file.py:ClassName, or package.module:ClassName"
_SCRIPT = f"{_SCENARIO}, or the path of a plain script with main() and check()"
_GAPS = "indices may be missing: operations were left out on purpose"
_IGNORE = "fields of JSON that mean nothing, with commas between; others that nobody knows are errors"
_FAULTS = "instead of the scenario's own: all, or kinds with commas between (see `killpoint faults`)"
_PERSISTENCE = "what a power loss can do to a disk: only what was synced is safe, or as on ext4 (default: the scenario's, or posix)"
_NEMESIS = "draw schedules with these nemeses only, separated by commas (see `killpoint nemeses`)"


class UsageError(ValueError):
    """Arguments that make no sense together: says which."""


class _Parser(argparse.ArgumentParser):
    """Exits with 3 where argparse would exit with 2, which here means `unknown`."""

    def error(self, message: str) -> NoReturn:
        self.exit(BAD_INPUT, f"{self.prog}: {message}; see {self.prog} --help\n")


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    """The options; `command` names the module of this package that carries it out.

    Raises:
        SystemExit: help or the version was shown (0), or the usage is wrong (3).
    """
    parser = _Parser(prog="killpoint", description="Break a simulated cluster until a property fails, and say why.", epilog=_CODES)
    parser.add_argument("--version", action=_Version, nargs=0, help="show the version and exit")
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", parser_class=_Parser)
    _explore(commands.add_parser("explore", help="run schedule after schedule until a property fails", epilog=_CODES))
    _campaign(commands.add_parser("campaign", help="show the results of a campaign", epilog=_CODES))
    _run(commands.add_parser("run", help="run one schedule, simulated or on real processes", epilog=_CODES))
    _drill(commands.add_parser("drill", help="run planned failures and report on each", epilog=_CODES))
    _crashes(commands.add_parser("crashes", help="crash at every boundary of a run, and ask the properties", epilog=_CODES))
    _states(commands.add_parser("states", help="visit every state of a small system", epilog=_CODES))
    _replay(commands.add_parser("replay", help="run a saved schedule again and look at it", epilog=_CODES))
    _diff(commands.add_parser("diff", help="show where two runs first differ", epilog=_DIFF_CODES))
    _shrink(commands.add_parser("shrink", help="go on shrinking a failing schedule", epilog=_CODES))
    _check(commands.add_parser("check", help="decide whether a recorded history is right", epilog=_CODES))
    _convert(commands.add_parser("convert", help="write a history in another format", epilog=_CODES))
    _determinism(commands.add_parser("determinism", help="check that a scenario's runs do not differ", epilog=_CODES))
    scenarios = commands.add_parser("scenarios", help="list the installed scenarios")
    mutants = commands.add_parser("mutants", help="list the planted bugs")
    mutants.add_argument("scenario", nargs="?", metavar="SCENARIO", help="only of this scenario")
    faults = commands.add_parser("faults", help="list the kinds of fault, or tell of one")
    faults.add_argument("kind", nargs="?", metavar="KIND", help="what it models, what may still be asserted, its parameters")
    nemeses = commands.add_parser("nemeses", help="list the generators of schedules")
    nemeses.add_argument("scenario", nargs="?", metavar="SCENARIO", help="include its own, and mark those that do not apply to it")
    for command in (scenarios, mutants, faults, nemeses):
        command.add_argument("--json", action="store_true", help="one JSON document on standard output")
    for name in ("explore", "run", "drill", "crashes", "replay", "diff", "shrink", "determinism"):
        commands.choices[name].add_argument(
            "--escapes",
            choices=("error", "warn"),
            help="where a simulated host reaches the real world: end it with an error (default), or let it, and count",
        )
    options, left = parser.parse_known_args(arguments)
    if options.command == "drill":  # names of drills may stand behind options, where argparse no longer looks for them
        options.drills += [word for word in left if not word.startswith("-")]
        left = [word for word in left if word.startswith("-")]
    if left:
        parser.error(f"unrecognized arguments: {' '.join(left)}")
    if options.command is None:
        parser.error(f"a command is missing: {', '.join(commands.choices)}")
    return options


def _explore(command: argparse.ArgumentParser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=_SCRIPT)
    command.add_argument("--seed", type=_integer, default=0, metavar="N", help="the campaign's seed (default 0)")
    command.add_argument("--examples", type=_count, metavar="N", help="schedules up to this number (default: for a minute)")
    command.add_argument("--start", type=_count, default=0, metavar="N", help="go on with the N-th schedule of the seed")
    command.add_argument("--mutant", metavar="NAME", help="plant a bug (see `killpoint mutants`)")
    command.add_argument(
        "--budget",
        choices=("quorum-safe", "unlimited"),
        help="faults only as far as the system promises to survive them, or any; without it schedules draw either",
    )
    command.add_argument("--faults", metavar="KINDS", help=_FAULTS)
    command.add_argument("--nemesis", action=_Joined, metavar="NAMES", help=_NEMESIS)
    command.add_argument("--persistence", choices=("posix", "ext4"), help=_PERSISTENCE)
    command.add_argument("--jobs", "-j", type=_count, default=1, metavar="N", help="on so many processes, to the same end (default 1)")
    command.add_argument("--dask", metavar="ADDRESS", help="on the workers of the dask.distributed scheduler there, to the same end")
    command.add_argument(
        "--results", type=Path, metavar="FILE", help="do not end with a failure, and keep what is found in FILE (see `killpoint campaign`)"
    )
    command.add_argument("--out", type=Path, default=Path(".killpoint"), metavar="DIR", help="where failures go (default .killpoint)")
    command.add_argument("--json", action="store_true", help="one JSON document on standard output")


def _campaign(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="what `killpoint explore --results` has written")
    command.add_argument("--html", type=Path, metavar="OUT", help="write it as a page")
    command.add_argument("--failures", type=Path, metavar="DIR", help="write every failing schedule to a file of its own")
    command.add_argument("--json", action="store_true", help="one JSON document on standard output")


def _run(command: argparse.ArgumentParser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=f"{_SCENARIO}, or the file of a schedule, ending in .json")
    command.add_argument("--real", type=Path, metavar="DIR", help="on operating-system processes, with their files in DIR")
    command.add_argument("--seed", type=_integer, metavar="N", help="the campaign's seed (default 0)")
    command.add_argument("--number", type=_count, metavar="N", help="which of its schedules (default 0)")
    command.add_argument("--mutant", metavar="NAME", help="plant a bug (see `killpoint mutants`)")
    command.add_argument("--budget", choices=("quorum-safe", "unlimited"), help="without it the schedule draws either")
    command.add_argument("--nemesis", action=_Joined, metavar="NAMES", help=_NEMESIS)
    command.add_argument("--html", type=Path, metavar="OUT", help="write the space-time diagram as a page")
    command.add_argument("--json", action="store_true", help="one JSON document on standard output")


def _drill(command: argparse.ArgumentParser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=f"{_SCENARIO}, or the saved schedule of a drill, ending in .json")
    command.add_argument("drills", nargs="*", metavar="DRILL", help="which of its drills (default: all; see --list)")
    command.add_argument("--list", action="store_true", help="list the scenario's drills")
    command.add_argument(
        "--documents",
        "--requests",
        type=_count,
        metavar="N",
        help="calls of the operation that clients call most, half of them at once when the failure strikes (default 20)",
    )
    command.add_argument("--nodes", type=_count, metavar="N", help="hosts of the system (default: as the scenario has them)")
    command.add_argument("--seed", type=_integer, metavar="N", help="another run of the same drill (default 0)")
    command.add_argument("--mutant", metavar="NAME", help="plant a bug (see `killpoint mutants`)")
    command.add_argument("--real", type=Path, metavar="DIR", help="on operating-system processes, with their files in DIR")
    command.add_argument("--report", type=Path, metavar="DIR", help="write Markdown, a page, a journal and the schedule of each drill")
    command.add_argument("--json", action="store_true", help="one JSON document on standard output")


def _crashes(command: argparse.ArgumentParser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=_SCRIPT)
    command.add_argument(
        "--kinds", action=_Joined, metavar="KINDS", help="kinds of crash to try, separated by commas: kill, power-loss (default: both)"
    )
    command.add_argument("--operations", type=_count, default=20, metavar="N", help="calls of clients in the run (default 20)")
    command.add_argument("--seed", type=_integer, default=0, metavar="N", help="another run (default 0)")
    command.add_argument("--mutant", metavar="NAME", help="plant a bug (see `killpoint mutants`)")
    command.add_argument(
        "--states",
        type=_count,
        metavar="N",
        help="try every disk state where a power loss can leave at most N, and sample elsewhere (default 8; for a plain script 256)",
    )
    command.add_argument(
        "--samples",
        type=_count,
        default=2,
        metavar="N",
        help="pseudo-random disk states in a sample, besides the classic ones (default 2)",
    )
    command.add_argument(
        "--most", type=_count, metavar="N", help="at most so many crashes, of each kind at each kind of boundary as many (default: all)"
    )
    command.add_argument(
        "--exhaustive", action="store_true", help="also try all crashes that differ only in the messages sent within the system"
    )
    command.add_argument("--noise", action="store_true", help="disks take time; messages are late, overtake each other, and come twice")
    command.add_argument("--together", action="store_true", help="all hosts of the system crash at once, so that no replica helps")
    command.add_argument("--persistence", choices=("posix", "ext4"), help=_PERSISTENCE)
    command.add_argument("--again", action="store_true", help="crash a second time, at every boundary of the recovery")
    command.add_argument("--jobs", "-j", type=_count, default=1, metavar="N", help="on so many processes, to the same end (default 1)")
    command.add_argument("--resume", action="store_true", help="go on where the same command was interrupted")
    command.add_argument("--out", type=Path, default=Path(".killpoint"), metavar="DIR", help="where failures go (default .killpoint)")
    command.add_argument("--json", action="store_true", help="one JSON document on standard output")


def _replay(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="a schedule")
    command.add_argument("--until", metavar="T", help="only up to this virtual time (3.2s, 350ms), with the state of every host then")
    command.add_argument("--all", action="store_true", help="every event, messages and disk operations too")
    command.add_argument("--html", type=Path, metavar="OUT", help="write the space-time diagram as a page")
    command.add_argument("--json", action="store_true", help="one JSON document on standard output")
    _variant(command, "the schedule")
    command.add_argument("--save", type=Path, metavar="OUT", help="write the schedule as it was run, for example without its mutant")
    stop = command.add_mutually_exclusive_group()
    stop.add_argument("--break-at", metavar="T", help="start pdb at the first line that a host executes at or after this virtual time")
    stop.add_argument("--pdb", action="store_true", help="start pdb at the crash or the violation")
    command.add_argument("--host", metavar="NAME", help="the host that --break-at or --pdb stops in")


def _diff(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", type=Path, metavar="A", help="a schedule")
    command.add_argument("other", nargs="?", type=Path, metavar="B", help="another schedule (default: A, with --mutant or --no-mutant)")
    _variant(command, "B")
    command.add_argument("--all", action="store_true", help="after the first difference, list messages and disk operations too")
    command.add_argument("--limit", type=_count, default=20, metavar="N", help="at most N lines in each list (default 20, 0 for all)")
    command.add_argument("--json", action="store_true", help="one JSON document on standard output")


def _variant(command: argparse.ArgumentParser, what: str) -> None:
    variant = command.add_mutually_exclusive_group()
    variant.add_argument("--mutant", metavar="NAME", help=f"run {what} with this planted bug (see `killpoint mutants`)")
    variant.add_argument("--no-mutant", action="store_true", help=f"run {what} without its planted bug")


def _shrink(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="a failing schedule")
    command.add_argument("--runs", type=_count, default=10_000, metavar="N", help="how many runs it may take (default 10000)")
    command.add_argument("--seconds", type=_seconds, metavar="S", help="how long it may take (default 60, or KILLPOINT_SHRINKING)")


def _check(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", nargs="?", type=Path, metavar="FILE", help="a recorded history; - is standard input")
    command.add_argument(
        "--model",
        action="append",
        metavar="NAME",
        help="what it is a history of (see --list), or a specification of your own: file.py:Name; several with commas, or given again",
    )
    for_what = "of a model, for example total=100 of bank or initial=0 of register"
    command.add_argument("--option", action="append", default=[], metavar="NAME=VALUE", help=for_what)
    command.add_argument("--isolation", metavar="LEVEL", help="of transactions, for example serializable (default strict-serializable)")
    command.add_argument(
        "--consistency",
        metavar="NAME",
        help="instead of linearizable: sequential, regular, strong-regular, safe, k-atomic=K, staleness=SECONDS, causal, "
        "or a guarantee to sessions (read-your-writes, monotonic-reads, monotonic-writes, writes-follow-reads)",
    )
    command.add_argument("--list", action="store_true", help="list the models")
    command.add_argument("--timeout", type=_seconds, default=60.0, metavar="S", help="give up after S seconds (default 60)")
    command.add_argument("--gaps", action="store_true", help=_GAPS)
    command.add_argument("--ignore", type=_names, default=(), metavar="FIELDS", help=_IGNORE)
    command.add_argument("--html", type=Path, metavar="OUT", help="draw the history, with the order found or why there is none, as a page")
    command.add_argument("--memory", type=_megabytes, metavar="MB", help="give up when it takes more (default: half of what is available)")
    command.add_argument("--json", action="store_true", help="one JSON document on standard output")


def _convert(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="a history in any format that check reads; - is standard input")
    command.add_argument("out", type=Path, metavar="OUT", help="where the other goes; - is standard output")
    command.add_argument(
        "--to",
        choices=("jsonl", "edn", "elle", "porcupine"),
        required=True,
        help="our own JSON Lines; history.edn for Jepsen, Knossos and Elle; JSON for elle-cli; what Porcupine's tests read",
    )
    command.add_argument("--gaps", action="store_true", help=_GAPS)
    command.add_argument("--ignore", type=_names, default=(), metavar="FIELDS", help=_IGNORE)


def _states(command: argparse.ArgumentParser) -> None:
    command.add_argument("space", metavar="SPACE", help="raft, or path/to/file.py:ClassName, or package.module:ClassName, of a StateSpace")
    command.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="give this to the class; may be repeated")
    command.add_argument("--most", type=_count, default=1_000_000, metavar="N", help="give up after so many states (default 1,000,000)")
    command.add_argument("--json", action="store_true", help="one JSON document on standard output")


def _determinism(command: argparse.ArgumentParser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=_SCRIPT)
    command.add_argument("--seeds", type=_count, default=100, metavar="N", help="how many schedules (default 100)")
    command.add_argument("--start", type=_count, default=0, metavar="N", help="the first of them (default 0)")
    command.add_argument("--seed", type=_integer, default=0, metavar="N", help="the campaign's seed (default 0)")
    command.add_argument("--mutant", metavar="NAME", help="plant a bug")
    command.add_argument("--faults", metavar="KINDS", help=_FAULTS)
    command.add_argument("--python", type=Path, metavar="EXE", help="run the second process with this interpreter, which has Killpoint too")
    command.add_argument("--json", action="store_true", help="one JSON document on standard output")


class _Version(argparse.Action):
    """Reading the version from the installed metadata takes longer than all the rest of this module."""

    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> None:
        from importlib.metadata import version  # noqa: PLC0415

        print(f"killpoint {version('killpoint')}")  # noqa: T201  # a result, so on standard output
        parser.exit(0)


class _Joined(argparse.Action):
    """Join the values of a repeated option with commas."""

    def __call__(self, _parser: argparse.ArgumentParser, options: argparse.Namespace, value: object, _option: str | None = None) -> None:
        before = getattr(options, self.dest)
        setattr(options, self.dest, value if before is None else f"{before},{value}")


def _whole(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is no whole number") from None


def _integer(text: str) -> int:
    value = _whole(text)
    if not -(2**63) <= value < 2**63:
        raise argparse.ArgumentTypeError(f"{text} does not fit into 64 bits")
    return value


def _count(text: str) -> int:
    value = _whole(text)
    if value < 0:
        raise argparse.ArgumentTypeError(f"{text} is negative")
    return value


def _names(text: str) -> tuple[str, ...]:
    return tuple(name.strip() for name in text.split(","))


def _seconds(text: str) -> float:
    with suppress(ValueError):
        if float(text) > 0:
            return float(text)
    raise argparse.ArgumentTypeError(f"{text} is no positive number of seconds")


def _megabytes(text: str) -> float:
    with suppress(ValueError):
        if float(text) > 0:
            return float(text)
    raise argparse.ArgumentTypeError(f"{text} is no positive number of megabytes")
