"""Parse the command line.  This module imports nothing heavy, so `killpoint --help` is fast."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NoReturn

from .. import __version__
from ..errors import BAD_INPUT, BROKEN_PIPE, FAILED, INTERRUPTED, UNKNOWN, VALID, UsageError
from ..sim.base.budgets import BUDGETS

__all__ = ["BAD_INPUT", "BROKEN_PIPE", "FAILED", "INTERRUPTED", "UNKNOWN", "VALID", "UsageError", "build_parser", "parse"]

_CODES = "exit codes: 0 valid, 1 a property failed, 2 unknown, 3 bad input or usage, 4 internal error, 130 interrupted, 141 broken pipe"
_DIFF_CODES = "exit codes: 0 the runs are identical, 1 they differ, 3 bad input or usage, 4 internal error, 130 interrupted"
_SCENARIO = "a scenario's name (see `killpoint scenarios`), or path/to/file.py:ClassName, or package.module:ClassName"
_SCRIPT = f"{_SCENARIO}, or the path of a plain script with main() and check()"
_GAPS = "allow gaps in the event indices, for a history that omits operations on purpose"
_IGNORE = "comma-separated JSON fields to ignore; any other unknown field is an error"
_FAULTS = "comma-separated fault kinds, or all, to use instead of the scenario's faults (see `killpoint faults`)"
_PERSISTENCE = "disk model for power losses: posix guarantees only synced data, ext4 adds its ordering (default: the scenario's, or posix)"
_BUDGET = "inject only faults that leave a quorum, or any faults (default: chosen at random for each schedule)"
_JOBS = "run on N processes; the result is the same (default 1)"
_EXPLORE_JOBS = "run on N processes; the result is the same (default: one, and all cores after a few seconds)"
_OUT = "folder for failing schedules (default .killpoint)"
_NEMESIS = "draw schedules with these nemeses only, separated by commas (see `killpoint nemeses`)"


class _Parser(argparse.ArgumentParser):
    """A parser that exits with 3 on a usage error.  argparse would exit with 2, which here means `unknown`."""

    def error(self, message: str) -> NoReturn:
        self.exit(BAD_INPUT, f"{self.prog}: {message}; see {self.prog} --help\n")


def build_parser() -> argparse.ArgumentParser:
    """Return the parser of all commands."""
    parser = _Parser(prog="killpoint", description="Break a simulated cluster until a property fails, and say why.", epilog=_CODES)
    parser.add_argument("--version", action="version", version=f"killpoint {__version__}", help="show the version and exit")
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", parser_class=_Parser)
    _add_explore_options(commands.add_parser("explore", help="run random schedules until a property fails", epilog=_CODES))
    _add_campaign_options(commands.add_parser("campaign", help="show the results of a campaign", epilog=_CODES))
    _add_run_options(commands.add_parser("run", help="run one schedule, simulated or as a real run", epilog=_CODES))
    _add_drill_options(commands.add_parser("drill", help="run planned failures and report on each", epilog=_CODES))
    _add_crashes_options(commands.add_parser("crashes", help="try a crash at every injection point of a run", epilog=_CODES))
    _add_states_options(commands.add_parser("states", help="visit every state of a small system", epilog=_CODES))
    _add_replay_options(commands.add_parser("replay", help="rerun a saved schedule and show its events", epilog=_CODES))
    _add_diff_options(commands.add_parser("diff", help="show where two runs first differ", epilog=_DIFF_CODES))
    _add_shrink_options(commands.add_parser("shrink", help="continue shrinking a failing schedule", epilog=_CODES))
    _add_check_options(commands.add_parser("check", help="check a recorded history against a model", epilog=_CODES))
    _add_convert_options(commands.add_parser("convert", help="convert a history to another format", epilog=_CODES))
    _add_determinism_options(commands.add_parser("determinism", help="check that a scenario's runs are reproducible", epilog=_CODES))
    commands.add_parser("scenarios", help="list the installed scenarios")
    mutants = commands.add_parser("mutants", help="list the planted bugs")
    mutants.add_argument("scenario", nargs="?", metavar="SCENARIO", help="list only this scenario's planted bugs")
    faults = commands.add_parser("faults", help="list the fault kinds, or describe one")
    faults.add_argument("kind", nargs="?", metavar="KIND", help="describe this fault kind and its parameters")
    nemeses = commands.add_parser("nemeses", help="list the nemeses, which generate schedules")
    nemeses.add_argument("scenario", nargs="?", metavar="SCENARIO", help="add this scenario's nemeses, and mark those that do not apply")
    for name, command in commands.choices.items():
        if name not in ("shrink", "convert"):
            command.add_argument("--json", action="store_true", help="print the result as JSON")
        if name not in ("convert", "scenarios", "mutants", "faults", "nemeses"):
            command.add_argument("--show-secrets", action="store_true", help="do not mask passwords, keys and tokens")
    for name in ("explore", "run", "drill", "crashes", "replay", "diff", "shrink", "determinism"):
        commands.choices[name].add_argument(
            "--escapes",
            choices=("error", "warn"),
            help="when a simulated host reaches the real world, raise an error (default) or allow it and warn",
        )
    for name in ("run", "crashes", "replay", "shrink"):
        commands.choices[name].add_argument("--verbose", "-v", action="store_true", help="print a failure in full")
    for name in ("explore", "campaign", "crashes"):
        commands.choices[name].add_argument("--strict", action="store_true", help="exit with 2 on any doubt that is not waived")
    return parser


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    """Parse the arguments.  The `command` attribute of the result names the module of this package that runs the command.

    Raises:
        SystemExit: The help or the version was shown (0), or the usage is wrong (3).
    """
    parser = build_parser()
    options, left = parser.parse_known_args(arguments)
    if options.command == "drill":  # argparse does not collect drill names that follow an option
        options.drills += [word for word in left if not word.startswith("-")]
        left = [word for word in left if word.startswith("-")]
    if left:
        parser.error(f"unrecognized arguments: {' '.join(left)}")
    if options.command is None:
        (commands,) = (action for action in parser._actions if isinstance(action, argparse._SubParsersAction))
        parser.error(f"a command is missing: {', '.join(commands.choices)}")
    return options


def _add_explore_options(command: argparse.ArgumentParser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=_SCRIPT)
    command.add_argument("--seed", type=_integer, default=0, metavar="N", help="the campaign's seed (default 0)")
    command.add_argument("--examples", type=_count, metavar="N", help="stop before schedule N (default: run for a minute)")
    command.add_argument("--start", type=_count, default=0, metavar="N", help="start at schedule N of the seed (default 0)")
    command.add_argument("--mutant", metavar="NAME", help="plant a bug (see `killpoint mutants`)")
    command.add_argument("--budget", choices=BUDGETS, help=_BUDGET)
    command.add_argument("--faults", metavar="KINDS", help=_FAULTS)
    command.add_argument("--nemesis", action=_Joined, metavar="NAMES", help=_NEMESIS)
    command.add_argument("--persistence", choices=("posix", "ext4"), help=_PERSISTENCE)
    command.add_argument("--jobs", "-j", type=_count, metavar="N", help=_EXPLORE_JOBS)
    command.add_argument("--dask", metavar="ADDRESS", help="run on the workers of this dask.distributed scheduler")
    command.add_argument(
        "--results", type=Path, metavar="FILE", help="continue after failures and store all results in FILE (see `killpoint campaign`)"
    )
    command.add_argument("--verbose", "-v", action="store_true", help="print a failure in full, the details of a pass, and all tables")
    command.add_argument("--out", type=Path, default=Path(".killpoint"), metavar="DIR", help=_OUT)


def _add_campaign_options(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="a file written by `killpoint explore --results`")
    command.add_argument("--html", type=Path, metavar="OUT", help="write the results as an HTML page")
    command.add_argument("--failures", type=Path, metavar="DIR", help="write every failing schedule to a file of its own")


def _add_run_options(command: argparse.ArgumentParser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=f"{_SCENARIO}, or the file of a schedule, ending in .json")
    command.add_argument("--real", type=Path, metavar="DIR", help="run without the simulator, with the hosts' files in DIR")
    command.add_argument("--seed", type=_integer, metavar="N", help="the campaign's seed (default 0)")
    command.add_argument("--number", type=_count, metavar="N", help="run schedule N of the seed (default 0)")
    command.add_argument("--mutant", metavar="NAME", help="plant a bug (see `killpoint mutants`)")
    command.add_argument("--budget", choices=BUDGETS, help=_BUDGET)
    command.add_argument("--nemesis", action=_Joined, metavar="NAMES", help=_NEMESIS)
    command.add_argument("--html", type=Path, metavar="OUT", help="write the space-time diagram as an HTML page")


def _add_drill_options(command: argparse.ArgumentParser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=f"{_SCENARIO}, or the saved schedule of a drill, ending in .json")
    command.add_argument("drills", nargs="*", metavar="DRILL", help="the drills to run (default: all; see --list)")
    command.add_argument("--list", action="store_true", help="list the scenario's drills")
    command.add_argument(
        "--documents",
        "--requests",
        type=_count,
        metavar="N",
        help="number of calls of the most frequent operation; half are sent together as the fault is injected (default 20)",
    )
    command.add_argument("--nodes", type=_count, metavar="N", help="number of hosts in the system (default: the scenario's)")
    command.add_argument("--seed", type=_integer, metavar="N", help="the seed of the run (default 0)")
    command.add_argument("--mutant", metavar="NAME", help="plant a bug (see `killpoint mutants`)")
    command.add_argument("--real", type=Path, metavar="DIR", help="run without the simulator, with the hosts' files in DIR")
    command.add_argument("--report", type=Path, metavar="DIR", help="write each drill's Markdown, HTML, journal and schedule to DIR")


def _add_crashes_options(command: argparse.ArgumentParser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=_SCRIPT)
    command.add_argument(
        "--kinds", action=_Joined, metavar="KINDS", help="kinds of crash to try, separated by commas: kill, power-loss (default: both)"
    )
    command.add_argument("--operations", type=_count, default=20, metavar="N", help="number of client calls in the run (default 20)")
    command.add_argument("--seed", type=_integer, default=0, metavar="N", help="the seed of the run (default 0)")
    command.add_argument("--mutant", metavar="NAME", help="plant a bug (see `killpoint mutants`)")
    command.add_argument(
        "--states",
        type=_count,
        metavar="N",
        help="try all disk states after a power loss if there are at most N, otherwise sample (default 8; for a plain script 256)",
    )
    command.add_argument(
        "--samples",
        type=_count,
        default=2,
        metavar="N",
        help="random disk states per sample, in addition to the standard ones (default 2)",
    )
    command.add_argument(
        "--most", type=_count, metavar="N", help="try at most N crashes, spread over the kinds of crash and injection point (default: all)"
    )
    command.add_argument(
        "--exhaustive", action="store_true", help="also try all crashes that differ only in the messages sent within the system"
    )
    command.add_argument("--noise", action="store_true", help="add disk latency, and delay, reorder and duplicate messages")
    command.add_argument("--together", action="store_true", help="crash all hosts at once, so that no replica can hide a data loss")
    command.add_argument("--failure-list", type=Path, help=argparse.SUPPRESS)  # how `check_crashes` learns the saved schedules
    command.add_argument("--persistence", choices=("posix", "ext4"), help=_PERSISTENCE)
    command.add_argument("--again", action="store_true", help="crash a second time, at every injection point of the recovery")
    command.add_argument("--jobs", "-j", type=_count, default=1, metavar="N", help=_JOBS)
    command.add_argument("--fail-fast", "-x", action="store_true", help="stop at the first failure, and shrink it")
    command.add_argument("--resume", action="store_true", help="resume an interrupted sweep that had the same options")
    command.add_argument("--out", type=Path, default=Path(".killpoint"), metavar="DIR", help=_OUT)


def _add_replay_options(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="a schedule file")
    command.add_argument("--until", metavar="T", help="show events up to virtual time T (3.2s, 350ms), and each host's state at T")
    command.add_argument("--all", action="store_true", help="list every event, including messages and disk operations")
    command.add_argument("--html", type=Path, metavar="OUT", help="write the space-time diagram as an HTML page")
    _add_mutant_options(command, "the schedule")
    command.add_argument("--save", type=Path, metavar="OUT", help="write the schedule as it was run, for example without its mutant")
    stop = command.add_mutually_exclusive_group()
    stop.add_argument("--break-at", metavar="T", help="start pdb at the first line that a host executes at or after this virtual time")
    stop.add_argument("--pdb", action="store_true", help="start pdb at the crash or the violation")
    command.add_argument("--row", type=int, metavar="N", help="start pdb at the source line of row N of the story (implies --pdb)")
    command.add_argument("--host", metavar="NAME", help="the host that --break-at or --pdb stops in")
    command.add_argument("--unexplained", action="store_true", help=argparse.SUPPRESS)  # a confirmation needs only the verdict


def _add_diff_options(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", type=Path, metavar="A", help="a schedule file")
    command.add_argument("other", nargs="?", type=Path, metavar="B", help="another schedule (default: A, with --mutant or --no-mutant)")
    _add_mutant_options(command, "B")
    command.add_argument("--all", action="store_true", help="after the first difference, list messages and disk operations too")
    command.add_argument("--limit", type=_count, default=20, metavar="N", help="at most N lines in each list (default 20, 0 for all)")


def _add_mutant_options(command: argparse.ArgumentParser, what: str) -> None:
    variant = command.add_mutually_exclusive_group()
    variant.add_argument("--mutant", metavar="NAME", help=f"run {what} with this planted bug (see `killpoint mutants`)")
    variant.add_argument("--no-mutant", action="store_true", help=f"run {what} without its planted bug")


def _add_shrink_options(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="a failing schedule")
    command.add_argument("--runs", type=_count, default=10_000, metavar="N", help="stop after N runs (default 10000)")
    command.add_argument("--seconds", type=_seconds, metavar="S", help="stop after S seconds (default 60, or KILLPOINT_SHRINKING)")


def _add_check_options(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", nargs="?", type=Path, metavar="FILE", help="a recorded history; - is standard input")
    command.add_argument(
        "--model",
        action="append",
        metavar="NAME",
        help="the model to check against (see --list), or your own as file.py:Name; repeat the option or use commas for several",
    )
    option_help = "set a model option, for example total=100 for bank or initial=0 for register"
    command.add_argument("--option", action="append", default=[], metavar="NAME=VALUE", help=option_help)
    command.add_argument("--isolation", metavar="LEVEL", help="isolation level, such as serializable (default strict-serializable)")
    command.add_argument(
        "--consistency",
        metavar="NAME",
        help="check this instead of linearizability: sequential, regular, strong-regular, safe, k-atomic=K, staleness=SECONDS, causal, "
        "or a session guarantee (read-your-writes, monotonic-reads, monotonic-writes, writes-follow-reads)",
    )
    command.add_argument("--list", action="store_true", help="list the models")
    command.add_argument("--timeout", type=_seconds, default=60.0, metavar="S", help="give up after S seconds (default 60)")
    command.add_argument("--gaps", action="store_true", help=_GAPS)
    command.add_argument("--ignore", type=_names, default=(), metavar="FIELDS", help=_IGNORE)
    command.add_argument("--html", type=Path, metavar="OUT", help="draw the history and its order or violation as an HTML page")
    command.add_argument("--memory", type=_megabytes, metavar="MB", help="give up above MB megabytes (default: half of available memory)")


def _add_convert_options(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="a history in any format that check reads; - is standard input")
    command.add_argument("out", type=Path, metavar="OUT", help="the file to write; - is standard output")
    command.add_argument(
        "--to",
        choices=("jsonl", "edn", "elle", "porcupine"),
        required=True,
        help="jsonl for Killpoint, edn for Jepsen, Knossos and Elle, elle (JSON) for elle-cli, porcupine for Porcupine's tests",
    )
    command.add_argument("--gaps", action="store_true", help=_GAPS)
    command.add_argument("--ignore", type=_names, default=(), metavar="FIELDS", help=_IGNORE)


def _add_states_options(command: argparse.ArgumentParser) -> None:
    command.add_argument("space", metavar="SPACE", help="a StateSpace: raft, path/to/file.py:ClassName or package.module:ClassName")
    command.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="pass an argument to the class; repeatable")
    command.add_argument("--most", type=_count, default=1_000_000, metavar="N", help="give up after N states (default 1,000,000)")


def _add_determinism_options(command: argparse.ArgumentParser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=f"{_SCRIPT}; or a saved schedule, FILE.json")
    command.add_argument("--seeds", type=_count, metavar="N", help="number of schedules to compare (default 100)")
    command.add_argument("--start", type=_count, default=0, metavar="N", help="start at schedule N of the seed (default 0)")
    command.add_argument("--seed", type=_integer, default=0, metavar="N", help="the campaign's seed (default 0)")
    command.add_argument("--mutant", metavar="NAME", help="plant a bug")
    command.add_argument("--faults", metavar="KINDS", help=_FAULTS)
    command.add_argument("--python", type=Path, metavar="EXE", help="interpreter for the second process; it needs Killpoint installed")


class _Joined(argparse.Action):
    """Join the values of a repeated option with commas."""

    def __call__(self, _parser: argparse.ArgumentParser, options: argparse.Namespace, value: object, _option: str | None = None) -> None:
        before = getattr(options, self.dest)
        setattr(options, self.dest, value if before is None else f"{before},{value}")


def _whole(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number") from None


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


def _positive(unit: str, text: str) -> float:
    with suppress(ValueError):
        if float(text) > 0:
            return float(text)
    raise argparse.ArgumentTypeError(f"{text} is not a positive number of {unit}")


_seconds = partial(_positive, "seconds")
_megabytes = partial(_positive, "megabytes")
