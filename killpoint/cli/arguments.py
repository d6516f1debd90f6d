"""Parse the command line.  This module imports nothing heavy, so `killpoint --help` is fast.

The help shows the most common options first.  A command's essential options are added to its parser, and the others to a titled group.
`docs/generate.py` builds the manual's page from the same parsers.
"""

import argparse
import textwrap
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NoReturn

from .. import __version__
from ..errors import BAD_INPUT, BROKEN_PIPE, FAILED, INTERRUPTED, UNKNOWN, VALID, UsageError
from ..sim.base.budgets import BUDGETS

__all__ = ["BAD_INPUT", "BROKEN_PIPE", "COMMANDS", "FAILED", "INTERRUPTED", "UNKNOWN", "VALID", "UsageError", "build_parser", "parse"]

COMMANDS = {
    "main commands": {
        "explore": "run random schedules until a property fails",
        "replay": "rerun a saved schedule and show its events",
        "ask": "ask a replay for its trace, calls, lines, writes, errors or traffic",
        "crashes": "try a crash at every injection point of a run",
        "check": "check a recorded history against a model",
    },
    "other ways to test": {
        "run": "run one schedule, simulated or as a real run",
        "drill": "run planned failures and report on each",
        "states": "visit every state of a small system",
        "determinism": "check that a scenario's runs are reproducible",
        "safeguards": "list the safeguards whose removal a test does not notice",
    },
    "saved results": {
        "shrink": "continue shrinking a failing schedule",
        "diff": "show where two runs first differ",
        "campaign": "show the results of a campaign",
        "convert": "convert a history to another format",
    },
    "lists": {
        "scenarios": "list the installed scenarios",
        "mutants": "list the planted bugs",
        "faults": "list the fault kinds, or describe one",
        "nemeses": "list the nemeses, which generate schedules",
    },
}
"""The summary of each command, under the headings of `killpoint --help`."""

_SIMULATION = "simulation"
_OUTPUT = "output"
_CODES = "exit codes: 0 valid, 1 a property failed, 2 unknown, 3 bad input or usage, 4 internal error, 130 interrupted, 141 broken pipe"
_ASK_CODES = "exit codes: 0 answered, 3 bad input or usage, 4 internal error, 130 interrupted, 141 broken pipe"
_DIFF_CODES = "exit codes: 0 the runs are identical, 1 they differ, 3 bad input or usage, 4 internal error, 130 interrupted"
_SAFEGUARDS_CODES = "exit codes: 0 reported, 1 the scenario already fails, 2 see --strict, 3 bad input, 4 internal error, 130 interrupted"
_SCENARIO = "a scenario's name (see `killpoint scenarios`), or path/to/file.py:ClassName, or package.module:ClassName"
_SCRIPT = f"{_SCENARIO}, or the path of a plain script with main() and check()"
_GAPS = "allow gaps in the event indices, for a history that omits operations on purpose"
_IGNORE = "comma-separated JSON fields to ignore; any other unknown field is an error"
_FAULTS = "comma-separated fault kinds, or all, to use instead of the scenario's faults (see `killpoint faults`)"
_PERSISTENCE = "disk model for power losses: posix guarantees only synced data, ext4 adds its ordering (default: the scenario's, or posix)"
_BUDGET = "inject only faults that leave a quorum, or any faults (default: chosen at random for each schedule)"
_JOBS = "run on N processes; the result is the same (default 1)"
_EXPLORE_JOBS = "run on N processes; the result is the same (default: one, and all cores after a few seconds)"
_DASK = "run on the workers of this dask.distributed scheduler"
_OUT = "folder for failing schedules (default .killpoint)"
_NEMESIS = "draw schedules with these nemeses only, separated by commas (see `killpoint nemeses`)"


class _Parser(argparse.ArgumentParser):
    """A parser that exits with 3 on a usage error.  argparse would exit with 2, which here means `unknown`."""

    def error(self, message: str) -> NoReturn:
        self.exit(BAD_INPUT, f"{self.prog}: {message}; see {self.prog} --help\n")

    def get_group(self, title: str) -> argparse._ArgumentGroup:
        """Return the section of the help that has this title.  A new section comes last."""
        for group in self._action_groups:
            if group.title == title:
                return group
        return self.add_argument_group(title)


def build_parser() -> argparse.ArgumentParser:
    """Return the parser of all commands."""
    parser = _Parser(
        prog="killpoint",
        usage="%(prog)s COMMAND [options]",
        description=_describe_commands(),
        epilog=textwrap.fill(_CODES),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--version", action="version", version=f"killpoint {__version__}", help="show the version and exit")
    # argparse cannot group commands, so the description replaces its list.
    commands = parser.add_subparsers(prog="killpoint", dest="command", metavar="COMMAND", parser_class=_Parser, help=argparse.SUPPRESS)
    summaries = {name: summary for group in COMMANDS.values() for name, summary in group.items()}

    def add(name: str, operands: str, epilog: str | None = _CODES) -> _Parser:
        # argparse's own usage would list every option before the operands.
        usage = " ".join(["%(prog)s", *operands.split(), "[options]"])
        return commands.add_parser(name, usage=usage, description=f"{summaries[name].capitalize()}.", epilog=epilog)

    _add_explore_options(add("explore", "SCENARIO"))
    _add_campaign_options(add("campaign", "FILE"))
    _add_run_options(add("run", "SCENARIO"))
    _add_drill_options(add("drill", "SCENARIO [DRILL ...]"))
    _add_crashes_options(add("crashes", "SCENARIO"))
    _add_states_options(add("states", "SPACE"))
    _add_replay_options(add("replay", "FILE"))
    _add_ask_options(add("ask", "FILE QUESTION [SUBJECT ...]", epilog=_ASK_CODES))
    _add_diff_options(add("diff", "A [B]", epilog=_DIFF_CODES))
    _add_shrink_options(add("shrink", "FILE"))
    _add_check_options(add("check", "FILE --model NAME"))
    _add_convert_options(add("convert", "FILE OUT --to FORMAT"))
    _add_determinism_options(add("determinism", "SCENARIO"))
    _add_safeguards_options(add("safeguards", "SCENARIO", epilog=_SAFEGUARDS_CODES))
    add("scenarios", "", epilog=None)
    mutants = add("mutants", "[SCENARIO]", epilog=None)
    mutants.add_argument("scenario", nargs="?", metavar="SCENARIO", help="list only this scenario's planted bugs")
    faults = add("faults", "[KIND]", epilog=None)
    faults.add_argument("kind", nargs="?", metavar="KIND", help="describe this fault kind and its parameters")
    nemeses = add("nemeses", "[SCENARIO]", epilog=None)
    nemeses.add_argument("scenario", nargs="?", metavar="SCENARIO", help="add this scenario's nemeses, and mark those that do not apply")
    for name, command in commands.choices.items():
        _add_shared_options(name, command)
    return parser


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    """Parse the arguments.  The `command` attribute of the result names the module of this package that runs the command.

    Raises:
        SystemExit: The help or the version was shown (0), or the usage is wrong (3).
    """
    parser = build_parser()
    options, left = parser.parse_known_args(arguments)
    if options.command in ("drill", "ask"):  # argparse does not collect the operands that follow an option
        operands = options.drills if options.command == "drill" else options.subjects
        operands += [word for word in left if not word.startswith("-")]
        left = [word for word in left if word.startswith("-")]
    if left:
        parser.error(f"unrecognized arguments: {' '.join(left)}")
    if options.command is None:
        (commands,) = (action for action in parser._actions if isinstance(action, argparse._SubParsersAction))
        parser.error(f"a command is missing: {', '.join(commands.choices)}")
    return options


def _describe_commands() -> str:
    lines = ["Break a simulated cluster until a property fails, and say why."]
    for title, group in COMMANDS.items():
        lines += ["", f"{title}:"]
        lines += [f"  {name:<12} {summary}" for name, summary in group.items()]
    lines += ["", "Start with `killpoint explore file.py:Scenario`.  Each command has a --help."]
    return "\n".join(lines)


def _add_shared_options(name: str, command: _Parser) -> None:
    if name in ("run", "crashes", "replay", "shrink"):
        command.add_argument("--verbose", "-v", action="store_true", help="print a failure in full")
    if name in ("explore", "campaign", "crashes"):
        command.add_argument("--strict", action="store_true", help="exit with 2 on any doubt that is not waived")
    if name in ("explore", "run", "drill", "crashes", "replay", "ask", "diff", "shrink", "determinism", "safeguards"):
        command.get_group(_SIMULATION).add_argument(
            "--escapes",
            choices=("error", "warn"),
            help="when a simulated host reaches the real world, raise an error (default) or allow it and warn",
        )
    if name not in ("shrink", "convert"):
        command.get_group(_OUTPUT).add_argument("--json", action="store_true", help="print the result as JSON")
    if name not in ("convert", "scenarios", "mutants", "faults", "nemeses"):
        command.get_group(_OUTPUT).add_argument("--show-secrets", action="store_true", help="do not mask passwords, keys and tokens")


def _add_explore_options(command: _Parser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=_SCRIPT)
    command.add_argument("--seed", type=_integer, default=0, metavar="N", help="the campaign's seed (default 0)")
    command.add_argument("--examples", type=_count, metavar="N", help="stop before schedule N (default: run for a minute)")
    command.add_argument("--verbose", "-v", action="store_true", help="print a failure in full, the details of a pass, and all tables")

    long = command.get_group("long searches")
    long.add_argument("--start", type=_count, default=0, metavar="N", help="start at schedule N of the seed (default 0)")
    long.add_argument("--jobs", "-j", type=_count, metavar="N", help=_EXPLORE_JOBS)
    long.add_argument(
        "--results", type=Path, metavar="FILE", help="continue after failures and store all results in FILE (see `killpoint campaign`)"
    )
    long.add_argument("--dask", metavar="ADDRESS", help=_DASK)

    _add_search_options(command)


def _add_safeguards_options(command: _Parser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=f"{_SCRIPT}, or a pytest test's id")
    command.add_argument(
        "--files", action="extend", nargs="+", type=Path, metavar="PATH", help="only these files and folders (default: the hosts' code)"
    )
    command.add_argument("--comparisons", action="store_true", help="also remove comparisons and duplicate checks, which is noisier")
    command.add_argument("--verbose", "-v", action="store_true", help="also list the safeguards whose removal was noticed")
    command.add_argument("--strict", action="store_true", help="exit with 2 unless every removal is noticed and the search has no doubt")

    search = command.get_group("the search")
    search.add_argument("--seed", type=_integer, default=0, metavar="N", help="the campaign's seed (default 0)")
    search.add_argument(
        "--examples", type=_count, metavar="N", help="stop before schedule N (default: limit the search and each removal by CPU time)"
    )
    search.add_argument("--start", type=_count, default=0, metavar="N", help="start at schedule N of the seed (default 0)")
    search.add_argument("--jobs", "-j", type=_count, metavar="N", help="run on N processes (default: all cores)")
    search.add_argument("--results", type=Path, metavar="FILE", help="keep all results in FILE, and reuse those that it has")
    search.add_argument("--dask", metavar="ADDRESS", help=_DASK)
    _add_search_options(command)


def _add_search_options(command: _Parser) -> None:
    simulation = command.get_group(_SIMULATION)
    simulation.add_argument("--faults", metavar="KINDS", help=_FAULTS)
    simulation.add_argument("--budget", choices=BUDGETS, help=_BUDGET)
    simulation.add_argument("--nemesis", action=_Joined, metavar="NAMES", help=_NEMESIS)
    simulation.add_argument("--persistence", choices=("posix", "ext4"), help=_PERSISTENCE)
    simulation.add_argument("--mutant", metavar="NAME", help="plant a bug (see `killpoint mutants`)")

    output = command.get_group(_OUTPUT)
    output.add_argument("--out", type=Path, default=Path(".killpoint"), metavar="DIR", help=_OUT)


def _add_campaign_options(command: _Parser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="a file written by `killpoint explore --results`")
    command.add_argument("--html", type=Path, metavar="OUT", help="write the results as an HTML page")
    command.add_argument("--failures", type=Path, metavar="DIR", help="write every failing schedule to a file of its own")


def _add_run_options(command: _Parser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=f"{_SCENARIO}, or the file of a schedule, ending in .json")
    command.add_argument("--real", type=Path, metavar="DIR", help="run without the simulator, with the hosts' files in DIR")
    command.add_argument("--seed", type=_integer, metavar="N", help="the campaign's seed (default 0)")
    command.add_argument("--number", type=_count, metavar="N", help="run schedule N of the seed (default 0)")
    command.add_argument("--html", type=Path, metavar="OUT", help="write the space-time diagram as an HTML page")

    simulation = command.get_group(_SIMULATION)
    simulation.add_argument("--budget", choices=BUDGETS, help=_BUDGET)
    simulation.add_argument("--nemesis", action=_Joined, metavar="NAMES", help=_NEMESIS)
    simulation.add_argument("--mutant", metavar="NAME", help="plant a bug (see `killpoint mutants`)")


def _add_drill_options(command: _Parser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=f"{_SCENARIO}, or the saved schedule of a drill, ending in .json")
    command.add_argument("drills", nargs="*", metavar="DRILL", help="the drills to run (default: all; see --list)")
    command.add_argument("--list", action="store_true", help="list the scenario's drills")
    command.add_argument("--real", type=Path, metavar="DIR", help="run without the simulator, with the hosts' files in DIR")
    command.add_argument("--report", type=Path, metavar="DIR", help="write each drill's Markdown, HTML, journal and schedule to DIR")

    simulation = command.get_group(_SIMULATION)
    simulation.add_argument(
        "--documents",
        "--requests",
        type=_count,
        metavar="N",
        help="number of calls of the most frequent operation; half are sent together as the fault is injected (default 20)",
    )
    simulation.add_argument("--nodes", type=_count, metavar="N", help="number of hosts in the system (default: the scenario's)")
    simulation.add_argument("--seed", type=_integer, metavar="N", help="the seed of the run (default 0)")
    simulation.add_argument("--mutant", metavar="NAME", help="plant a bug (see `killpoint mutants`)")


def _add_crashes_options(command: _Parser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=_SCRIPT)
    command.add_argument(
        "--kinds", action=_Joined, metavar="KINDS", help="kinds of crash to try, separated by commas: kill, power-loss (default: both)"
    )
    command.add_argument("--operations", type=_count, default=20, metavar="N", help="number of client calls in the run (default 20)")
    command.add_argument("--fail-fast", "-x", action="store_true", help="stop at the first failure, and shrink it")

    crashes = command.get_group("choice of crashes")
    crashes.add_argument("--again", action="store_true", help="crash a second time, at every injection point of the recovery")
    crashes.add_argument("--together", action="store_true", help="crash all hosts at once, so that no replica can hide a data loss")
    crashes.add_argument(
        "--exhaustive", action="store_true", help="also try all crashes that differ only in the messages sent within the system"
    )
    crashes.add_argument(
        "--states",
        type=_count,
        metavar="N",
        help="try all disk states after a power loss if there are at most N, otherwise sample (default 8; for a plain script 256)",
    )
    crashes.add_argument(
        "--samples",
        type=_count,
        default=2,
        metavar="N",
        help="random disk states per sample, in addition to the standard ones (default 2)",
    )

    long = command.get_group("long sweeps")
    long.add_argument(
        "--most", type=_count, metavar="N", help="try at most N crashes, spread over the kinds of crash and injection point (default: all)"
    )
    long.add_argument("--jobs", "-j", type=_count, default=1, metavar="N", help=_JOBS)
    long.add_argument("--resume", action="store_true", help="resume an interrupted sweep that had the same options")

    simulation = command.get_group(_SIMULATION)
    simulation.add_argument("--seed", type=_integer, default=0, metavar="N", help="the seed of the run (default 0)")
    simulation.add_argument("--noise", action="store_true", help="add disk latency, and delay, reorder and duplicate messages")
    simulation.add_argument("--persistence", choices=("posix", "ext4"), help=_PERSISTENCE)
    simulation.add_argument("--mutant", metavar="NAME", help="plant a bug (see `killpoint mutants`)")

    output = command.get_group(_OUTPUT)
    output.add_argument("--out", type=Path, default=Path(".killpoint"), metavar="DIR", help=_OUT)
    output.add_argument("--failure-list", type=Path, help=argparse.SUPPRESS)  # how `check_crashes` learns the saved schedules
    output.add_argument("--import-path", type=Path, action="append", help=argparse.SUPPRESS)  # the folders of its test


def _add_replay_options(command: _Parser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="a schedule file")
    command.add_argument("--until", metavar="T", help="show events up to virtual time T (3.2s, 350ms), and each host's state at T")
    command.add_argument("--all", action="store_true", help="list every event, including messages and disk operations")
    command.add_argument("--html", type=Path, metavar="OUT", help="write the space-time diagram as an HTML page")

    debugger = command.get_group("debugger")
    stop = debugger.add_mutually_exclusive_group()
    stop.add_argument("--break-at", metavar="T", help="start pdb at the first line that a host executes at or after this virtual time")
    stop.add_argument("--pdb", action="store_true", help="start pdb at the crash or the violation")
    debugger.add_argument("--row", type=int, metavar="N", help="start pdb at the source line of row N of the story (implies --pdb)")
    debugger.add_argument("--host", metavar="NAME", help="the host that --break-at or --pdb stops in")

    _add_mutant_options(command, "the schedule")

    output = command.get_group(_OUTPUT)
    output.add_argument("--save", type=Path, metavar="OUT", help="write the schedule as it was run, for example without its mutant")
    output.add_argument("--unexplained", action="store_true", help=argparse.SUPPRESS)  # a confirmation needs only the verdict
    output.add_argument("--glance", action="store_true", help=argparse.SUPPRESS)  # and no second proof of a hang


def _add_ask_options(command: _Parser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="a schedule file")
    command.add_argument("question", metavar="QUESTION", help="trace, calls, lines, writes, errors or traffic")
    subjects = "for trace, an operation, a client or the id of a call; for calls and lines, a function or the number of a call; "
    subjects += "for writes, a variable or file; for traffic, one or two hosts"
    command.add_argument("subjects", nargs="*", default=[], metavar="SUBJECT", help=subjects)
    command.add_argument("--host", metavar="NAME", help="ask about this host only")
    command.add_argument("--since", metavar="T", help="start at virtual time T (3.2s, 350ms)")
    command.add_argument("--until", metavar="T", help="end at virtual time T")
    command.add_argument("--row", type=_integer, metavar="N", help="take the host and the time from row N of the story")
    command.add_argument("--only", metavar="PATH", help="show only code whose path contains PATH, such as a package's name")
    command.add_argument("--depth", type=_integer, metavar="N", help="show N levels of calls")
    _add_mutant_options(command, "the schedule")

    output = command.get_group(_OUTPUT)
    output.add_argument("--limit", type=_count, metavar="N", help="show N rows (default: one screen, 0 for all)")
    output.add_argument("--full", action="store_true", help="show values uncut, and the bytes of traffic")


def _add_diff_options(command: _Parser) -> None:
    command.add_argument("file", type=Path, metavar="A", help="a schedule file")
    command.add_argument("other", nargs="?", type=Path, metavar="B", help="another schedule (default: A, with --mutant or --no-mutant)")
    _add_mutant_options(command, "B")
    command.add_argument("--all", action="store_true", help="after the first difference, list messages and disk operations too")
    command.add_argument("--limit", type=_count, default=20, metavar="N", help="at most N lines in each list (default 20, 0 for all)")


def _add_mutant_options(command: _Parser, what: str) -> None:
    variant = command.get_group(_SIMULATION).add_mutually_exclusive_group()
    variant.add_argument("--mutant", metavar="NAME", help=f"run {what} with this planted bug (see `killpoint mutants`)")
    variant.add_argument("--no-mutant", action="store_true", help=f"run {what} without its planted bug")


def _add_shrink_options(command: _Parser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="a failing schedule")
    command.add_argument("--runs", type=_count, default=10_000, metavar="N", help="stop after N runs (default 10000)")
    command.add_argument("--seconds", type=_seconds, metavar="S", help="stop after S seconds (default 60, or KILLPOINT_SHRINKING)")


def _add_check_options(command: _Parser) -> None:
    command.add_argument("file", nargs="?", type=Path, metavar="FILE", help="a recorded history; - is standard input")
    command.add_argument(
        "--model",
        action="append",
        metavar="NAME",
        help="the model to check against (see --list), or your own as file.py:Name; repeat the option or use commas for several",
    )
    option_help = "set a model option, for example total=100 for bank or initial=0 for register"
    command.add_argument("--option", action="append", default=[], metavar="NAME=VALUE", help=option_help)
    fault_help = "for a plain class: a failure whose error begins with TEXT was caused by a fault, not by the data; repeat the option"
    command.add_argument("--fault-error", action="append", default=[], metavar="TEXT", help=fault_help)
    command.add_argument("--isolation", metavar="LEVEL", help="isolation level, such as serializable (default strict-serializable)")
    command.add_argument(
        "--consistency",
        metavar="NAME",
        help="check this instead of linearizability: sequential, regular, strong-regular, safe, k-atomic=K, staleness=SECONDS, causal, "
        "or a session guarantee (read-your-writes, monotonic-reads, monotonic-writes, writes-follow-reads)",
    )
    command.add_argument("--list", action="store_true", help="list the models")
    command.add_argument("--html", type=Path, metavar="OUT", help="draw the history and its order or violation as an HTML page")

    reading = command.get_group("reading the file")
    reading.add_argument("--gaps", action="store_true", help=_GAPS)
    reading.add_argument("--ignore", type=_names, default=(), metavar="FIELDS", help=_IGNORE)

    limits = command.get_group("limits")
    limits.add_argument("--timeout", type=_seconds, metavar="S", help="give up after S seconds (default: 60 of CPU time)")
    limits.add_argument("--memory", type=_megabytes, metavar="MB", help="give up above MB megabytes (default: half of available memory)")


def _add_convert_options(command: _Parser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="a history in any format that check reads; - is standard input")
    command.add_argument("out", type=Path, metavar="OUT", help="the file to write; - is standard output")
    command.add_argument(
        "--to",
        choices=("jsonl", "edn", "elle", "porcupine"),
        required=True,
        help="jsonl for Killpoint, edn for Jepsen, Knossos and Elle, elle (JSON) for elle-cli, porcupine for Porcupine's tests",
    )

    reading = command.get_group("reading the file")
    reading.add_argument("--gaps", action="store_true", help=_GAPS)
    reading.add_argument("--ignore", type=_names, default=(), metavar="FIELDS", help=_IGNORE)


def _add_states_options(command: _Parser) -> None:
    command.add_argument("space", metavar="SPACE", help="a StateSpace: raft, path/to/file.py:ClassName or package.module:ClassName")
    command.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="pass an argument to the class; repeatable")
    command.add_argument("--most", type=_count, default=1_000_000, metavar="N", help="give up after N states (default 1,000,000)")


def _add_determinism_options(command: _Parser) -> None:
    command.add_argument("scenario", metavar="SCENARIO", help=f"{_SCRIPT}; or a saved schedule, FILE.json")
    command.add_argument("--seeds", type=_count, metavar="N", help="number of schedules to compare (default 100)")
    command.add_argument("--python", type=Path, metavar="EXE", help="interpreter for the second process; it needs Killpoint installed")

    simulation = command.get_group(_SIMULATION)
    simulation.add_argument("--seed", type=_integer, default=0, metavar="N", help="the campaign's seed (default 0)")
    simulation.add_argument("--start", type=_count, default=0, metavar="N", help="start at schedule N of the seed (default 0)")
    simulation.add_argument("--faults", metavar="KINDS", help=_FAULTS)
    simulation.add_argument("--mutant", metavar="NAME", help="plant a bug")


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
