"""`killpoint run SCENARIO`: run one schedule, simulated or on local processes."""

import shlex
from argparse import Namespace
from collections import Counter
from pathlib import Path

from msgspec.structs import replace

from ..explore.campaign.abandon import abandon_runs
from ..explore.campaign.coverage import make_empty_tally
from ..explore.catalog import find_scenario
from ..explore.explain.failure import FailureReport, ask_lines, explain_failure
from ..explore.generate import check_nemesis, generate
from ..explore.storage.schedule_files import SaveAttempt
from ..properties.history import Outcome
from ..properties.readers.jsonl import write_history
from ..real.run import SCHEDULE, run_for_real
from ..report.campaigns.stats import as_json
from ..report.doubts import format_doubt
from ..report.failures.shared_state import find_shared_state_doubts
from ..report.formatting import format_count
from ..report.text import run_lines, verdict_summary_lines
from ..run import Timeline, reference_from, scenario_of
from ..sim import codec
from ..sim.base.doubts import list_waived
from ..sim.base.run_options import RunOptions
from ..sim.record import Record
from ..sim.scenario import Scenario
from ..sim.scenario.operations import require_sources
from ..sim.schedule import Schedule, find_last_time
from ..sim.session import check_own_memory
from ..sim.session import run as run_simulated
from ..sim.workload.call_targets import ClientSendTrace
from .arguments import INTERRUPTED, UsageError
from .console import ProgressLog, exit_code_for, print_json, progress_bar, refuse_unwritable, show, tell, verdict_to_dict
from .interrupt import Interruptible
from .scenarios import load_valid_scenario

__all__ = ["run"]

HISTORY = "history.jsonl"


def run(options: Namespace) -> int:
    """Run the schedule and return the exit code for its verdict."""
    scenario, schedule = _select_schedule(options)
    if options.html is not None:
        refuse_unwritable(options.html, Path(options.scenario))
        refuse_unwritable(options.html, Path(options.scenario.partition(":")[0]))
    interrupted = False
    if options.real is None:
        drawn = options.html is not None
        options.heartbeat.begin("running the schedule")
        record = run_simulated(schedule, scenario, trace=drawn, trace_to=None if drawn else ClientSendTrace())
        record = check_own_memory(record, scenario, RunOptions(trace=drawn))
        if not drawn:  # the explanations would take the partial trace for the whole
            record = replace(record, trace=None)
        with Interruptible() as interrupt, abandon_runs(interrupt):
            report = explain_failure(record, scenario, interrupt)
    else:
        record, interrupted = _run_on_processes(options, scenario, schedule)
        report = FailureReport(record)  # a real run cannot be repeated
    if options.json:
        print_json(_document(record, options.real) | report.to_dict())
    else:
        show(_format_report(report, options.real, scenario, verbose=options.verbose))
        show(["Interrupted: the verdicts cover only the run up to that point."] if interrupted else [])
    path = Path(options.scenario) if options.scenario.endswith(".json") else None
    if options.html is not None:
        Timeline(record, explain=lambda: report, file=path).save(options.html)
        show([f"The diagram is in {options.html}"] if not options.json else [])
    if report.story is not None and path is not None and not options.json:
        show(ask_lines(path, report))
    return INTERRUPTED if interrupted and record.failure is None else exit_code_for(record.status)


def _select_schedule(options: Namespace) -> tuple[type[Scenario], Schedule]:
    """Return the scenario and the schedule, either read from a file or generated from a seed and a number."""
    path = Path(options.scenario)
    if path.suffix == ".json":
        if any(getattr(options, name) is not None for name in ("seed", "number", "mutant", "budget", "nemesis")):
            raise UsageError("--seed, --number, --mutant, --budget and --nemesis cannot be used with a schedule file: leave them out")
        reference = reference_from(codec.header(path).scenario, path)
        found = scenario_of(reference, path)
        return found, codec.read(path, found).schedule.replace(scenario=reference)
    scenario = load_valid_scenario(options.scenario, options.mutant)
    require_sources(scenario.mutant(options.mutant).operations())
    check_nemesis(scenario, options.nemesis, mutant=options.mutant)
    seed, number = options.seed or 0, options.number or 0
    schedule = generate(scenario, seed, number, mutant=options.mutant, budget=options.budget, nemesis=options.nemesis)
    return scenario, schedule.replace(scenario=options.scenario)


def _run_on_processes(options: Namespace, scenario: type[Scenario], schedule: Schedule) -> tuple[Record, bool]:
    folder: Path = options.real
    last = find_last_time(schedule.actions)
    length = max(last + 1.0, schedule.calm_at, scenario.run_for or 0.0) + scenario.calm
    pulse = ProgressLog(quiet=options.json)
    interrupt = Interruptible()
    with interrupt, progress_bar(quiet=options.json) as progress:
        task = progress.add_task("seconds of the real run", total=length, told="")

        def each(seconds: float, what: str) -> None:
            done = min(seconds, length)
            progress.update(task, completed=done)
            if what:
                progress.update(task, told=what)
            pulse.tell("seconds of the real run", round(done), round(length), what)

        record = run_for_real(schedule, scenario, folder, reference=schedule.scenario, each=each, stop=interrupt)
    with SaveAttempt(folder / HISTORY) as attempt:
        write_history(record.history, folder / HISTORY)
    if attempt.problem:
        tell(attempt.problem)
    return record, bool(interrupt)


def _format_report(report: FailureReport, folder: Path | None, scenario: type[Scenario], *, verbose: bool) -> list[str]:
    """Return the report: a summary, the schedule with the effect of each fault, and the verdicts."""
    record = report.record
    schedule, counts = record.schedule, record.statistics
    where = "simulated" if folder is None else f"on {format_count(len(scenario.hosts) + len(scenario.outsiders), 'real host')}"
    mutant = f" with {schedule.mutant}" if schedule.mutant else ""
    messages = f"{counts.messages_delivered:,} messages delivered, {counts.messages_dropped:,} lost"
    struck = format_count(sum(strike.struck for strike in record.strikes), "fault")
    lines = [f"{schedule.scenario}{mutant}, {where}: {record.ended:.1f} s, {messages}, {struck} injected"]
    ends = Counter((operation.function, operation.outcome) for operation in record.history.operations)
    for function in scenario.mutant(schedule.mutant).operations():
        told = ", ".join(f"{ends[function, outcome]} {outcome.value}" for outcome in Outcome if ends[function, outcome])
        lines += [f"    {function}: {told}"] if told else []
    conditions = f"({schedule.budget}; seed {schedule.seed})"
    if report.is_short(verbose=verbose or folder is not None):  # a real run cannot be repeated with -v
        lines += ["", *report.lines(f"Timeline {conditions}")]
    else:
        lines += ["", f"Schedule {conditions}:", *run_lines(record), "", *verdict_summary_lines(record), *report.lines(None, verbose=True)]
    doubts = list(record.doubts)
    if report.shared_cause is None:
        doubts += find_shared_state_doubts(counts.shared_state, counts.own_shared_state)
    lines += [format_doubt(doubt) for doubt in doubts if not doubt.is_waived(list_waived(scenario.waive))]
    if folder is not None:
        quoted = shlex.quote(str(folder / SCHEDULE))
        lines += ["", f"In {folder}: {HISTORY}, {SCHEDULE}, and each host's disk and output"]
        lines += [f"The same schedule, simulated:   killpoint run {quoted}"]
    return lines


def _document(record: Record, folder: Path | None) -> dict[str, object]:
    tally = make_empty_tally(find_scenario(record.schedule.scenario))
    tally.add(record)
    return {
        "scenario": record.schedule.scenario,
        "mutant": record.schedule.mutant,
        "real": folder is not None,
        "verdict": record.status.value,
        "verdicts": [verdict_to_dict(verdict) for verdict in record.verdicts],
        "strikes": record.strikes,
        "summary": as_json(tally),
    }
