"""Find the doubts that the counts of a search give.

A search can pass because it tested nothing, like a Jepsen test in which every request failed.  But a short search also misses things by
chance.  So a doubt about something that never happened fails the test only once chance no longer explains it.
"""

from collections.abc import Iterator

import msgspec

from ...properties.judged import FAILURE_LIMIT
from ...sim.base.doubts import Doubt, Severity
from ...sim.engines import NO_REFUSAL
from ...sim.engines.watchdog import THREAD_YIELDS
from ...sim.record import Record
from ..failures.shared_state import find_shared_state_doubts
from ..formatting import clean, format_count
from ..handled import find_error_doubts
from ..unreached import find_unreached_doubts
from .checked import describe_idle, describe_unmet
from .counts import Counts
from .failover import find_failover_doubts
from .key_use import find_key_doubts, find_unreadable_doubts
from .threaded_code import find_code_doubts

__all__ = ["FEW", "OF_ONE_RUN", "SOON", "find_baseline_doubts", "find_call_doubts", "find_doubts", "find_event_doubts", "find_unmet_needs"]

SOON = 20
"""A search that fails within this many schedules gets no doubts about what it had no time to try."""

FEW = 10
"""In fewer schedules, something may never happen by chance."""

_MANY_CALLS, _SEVERAL_RUNS = 30, 3
"""This many unsuccessful calls void a check even in fewer than `FEW` schedules, unless one or two long outages can explain them."""

_MANY_ATTEMPTS, _MANY_INJECTIONS, _MANY_SCHEDULES = 5, 15, 100
"""With this much evidence, chance does not explain an idle kind of fault.  A brief `loss` often misses two times out of three."""

_FEW_OK = 0.1
"""The share of successful calls below which a pass says little."""

_DAMAGES = ("bit-rot", "truncated-file")

_SUBJECTS = {
    **dict.fromkeys(("slow-disk", "disk-full", "write-error", "misdirected-write", *_DAMAGES), ("disk",)),
    **dict.fromkeys(("fsync-error", "lost-fsync"), ("disk:fsync", "disk:fsync_directory")),
    **dict.fromkeys(("partition", "delay", "loss", "duplicate", "reorder", "throttle", "hold"), ("send",)),
    "read-error": ("disk:read",),
    "disk-rollback": ("disk",),
}
"""The injection points without which a kind of fault can do nothing."""

OF_ONE_RUN = frozenset({"refused-call", "server-unused", "host-unreached", "unwatched-python", "hidden-files"})
"""The codes that do not depend on how much was tried.  A script and a crash sweep report them too."""

_MORE = "Run more schedules, or add the faults and calls that lead there."
_SEE_ERRORS = "Correct the cause of the calls' errors."


def find_doubts(counts: Counts) -> list[Doubt]:
    """Return the doubts, waived or not, gravest first.  `decide` adds those about checks that were never judged."""
    if not counts.schedules:
        return [
            Doubt("few-schedules", Severity.UNKNOWN, "No schedule was run to its end.", "Give the search more time.", can_waive=False),
            *counts.given_doubts,
        ]
    doubts = [
        *_check_faults(counts),
        *_check_operations(counts),
        *_check_hosts(counts),
        *_check_names(counts),
        *find_failover_doubts(counts.failover),
        *find_error_doubts(counts.errors),
        *find_unreached_doubts(counts.unreached),
        *find_shared_state_doubts(counts.shared_state, counts.own_shared_state),
        *_check_verdicts(counts, is_void=not counts.has_ended_run),
        *_list_run_doubts(counts),
    ]
    if not counts.has_failed:
        if counts.dead is None:
            doubts += _check_properties(counts)
            doubts += _check_workload(counts)
            doubts += find_key_doubts(counts.key_use)
            doubts += find_unreadable_doubts(counts.unreadable_runs, counts.first_unreadable)
        doubts += find_code_doubts(counts.threaded_code)
        doubts += _list_given(counts)
    return sorted(doubts, key=lambda doubt: doubt.severity.rank)


def find_baseline_doubts(record: Record) -> tuple[Doubt, ...]:
    """Return the doubts of a sweep's run without a crash that hold for the whole sweep."""
    counts = Counts()
    counts.add(record)
    return tuple(doubt for doubt in find_doubts(counts) if doubt.code in OF_ONE_RUN or doubt.code in counts.run_doubts)


def find_event_doubts(alone: Counts) -> Iterator[Doubt]:
    """Yield the doubts about things that happened in one run.  No single run shows that something never happened."""
    yield from alone.run_doubts.values()
    yield from _check_verdicts(alone)
    yield from (doubt for doubt in _check_hosts(alone) if doubt.code != "server-unused")
    yield from find_error_doubts(alone.errors)
    yield from find_unreached_doubts(alone.unreached)
    yield from find_unreadable_doubts(alone.unreadable_runs, alone.first_unreadable)


def find_call_doubts(alone: Counts) -> list[Doubt]:
    """Return the doubts about the operations that one run has called without any success."""
    return [doubt for doubt in _check_operations(alone) if doubt.subject or doubt.code == "nothing-ok"]


def _quote_first_run(doubt: Doubt, counts: Counts) -> Doubt:
    """Return the doubt of the run that is saved, so that its replay has the same words.  The severity never changes."""
    first = counts.first_runs.get(doubt.key)
    return first.doubt if first is not None and first.doubt.severity is doubt.severity else doubt


def _is_cut_short(counts: Counts) -> bool:
    """Return True if a violation has ended the search so early that low coverage is expected."""
    return counts.schedules <= SOON and counts.has_failed


def _weigh(*, is_beyond_chance: bool) -> Severity:
    """Return the severity of a declared check that never happened."""
    return Severity.UNKNOWN if is_beyond_chance else Severity.WARNING


def _describe_share(runs: int, counts: Counts) -> str:
    return f"{runs:,} of {format_count(counts.schedules, 'run')}"


def _list_run_doubts(counts: Counts) -> Iterator[Doubt]:
    has_hung = bool(counts.properties.get("NoHang", {}).get("invalid"))
    for code, example in sorted(counts.run_doubts.items()):
        doubt = _quote_first_run(example, counts)
        if has_hung and code in ("no-recovery", "excused-stall"):  # its remedy is how to get that failure
            continue
        if counts.schedules == 1:
            yield doubt
        else:
            share = _describe_share(counts.doubtful_runs[code], counts)
            yield msgspec.structs.replace(doubt, message=f"{doubt.message.removesuffix('.')} (in {share}).")


def _list_given(counts: Counts) -> Iterator[Doubt]:
    """Yield the given doubts that the runs have not refuted."""
    has_own_faults = counts.has_chosen_nemeses and any(counts.struck.values())  # the user's nemesis needs no mix
    for doubt in counts.given_doubts:
        if doubt.code == "no-faults" and (counts.mix or has_own_faults):
            continue
        if doubt.code != "fault-ineffective":
            yield doubt
        elif not counts.damaged_reads:
            damages = sum(sum(counts.struck.get(kind, {}).values()) for kind in _DAMAGES)
            yield _allow_for_chance(doubt, counts, is_proven=damages >= _MANY_INJECTIONS or not counts.boundaries.get("disk:read"))


def _check_faults(counts: Counts) -> Iterator[Doubt]:
    unasked = [] if counts.has_chosen_nemeses else counts.background_kinds
    for kind in sorted(counts.struck.keys() - unasked):
        injected = sum(counts.struck[kind].values())
        allowed = injected - counts.unlimited.get(kind, 0)
        idle = counts.idle.get(kind, {})
        tried = sum(idle.values()) - idle.get("run-ended", 0)
        if not injected and tried:
            problem = f"was never injected in {format_count(tried, 'attempt')}"
            is_proven = tried - idle.get("never-reached", 0) >= _MANY_ATTEMPTS
            doubt = _doubt_fault(counts, "fault-never-injected", kind, problem, is_proven=is_proven)
            # A fault that has nothing to strike leaves nothing unchecked.  Runs over the budget have their own doubt.
            if idle.get("nothing", 0) >= _MANY_INJECTIONS and not _lacks_subject(counts, kind):
                doubt = msgspec.structs.replace(doubt, severity=Severity.UNKNOWN)
            yield doubt
        elif _is_cut_short(counts):
            continue
        elif not injected:
            yield _doubt_fault(counts, "fault-never-injected", kind, "was never injected: it was never tried", is_proven=False)
        elif injected == counts.ineffective.get(kind):
            problem = f"was injected {format_count(injected, 'time')}, but never changed anything"
            yield _doubt_fault(counts, "fault-ineffective", kind, problem, is_proven=injected >= _MANY_INJECTIONS)
        elif counts.ineffective_in_budget.get(kind) == allowed and allowed >= _MANY_ATTEMPTS and _skips_liveness(counts):
            message = f"{kind} never changed anything in quorum-safe runs, so liveness was not checked under it."
            yield Doubt("fault-ineffective", Severity.ADVICE, message, "Run more schedules, or raise `tolerates`.", kind)
        yield from _check_budget(counts, kind, injected, allowed)


def _skips_liveness(counts: Counts) -> bool:
    """Return True if a search has passed, and some of its runs did not check liveness."""
    return not counts.has_failed and any(sum(counts.properties.get(name, {}).values()) < counts.schedules for name in counts.liveness)


def _doubt_fault(counts: Counts, code: str, kind: str, problem: str, *, is_proven: bool) -> Doubt:
    remedy = "Run more schedules, or remove it from `faults`."
    if code == "fault-ineffective" and kind == "disk-rollback" and _lacks_subject(counts, kind):
        problem += ", because no host used its disk"
        remedy = "Remove it from `faults`.  `faults.kills()` tests a program without files."
    elif code == "fault-ineffective":  # a bug may be the only code that reacts to it
        remedy = f'Run more schedules.  If a correct system ignores it, keep the fault and add "{code}:{kind}" to `waive`.'
    elif kind == "compromise-key" and counts.idle.get(kind, {}).get("nothing"):
        problem += ", because `compromise` returned no host"
        remedy = "Let it return the hosts that get the key, or derive the scenario from `KeyTheft`."
    doubt = Doubt(code, Severity.WARNING, f"{kind} {problem}.", remedy, kind)
    return _allow_for_chance(doubt, counts, is_proven=is_proven or _lacks_subject(counts, kind))


def _lacks_subject(counts: Counts, kind: str) -> bool:
    """Return True if no run had an event that a kind of fault could affect."""
    if kind not in _SUBJECTS or counts.servers:  # the disk operations of a real server are not counted
        return False
    return not any(counts.boundaries.get(event) for event in _SUBJECTS[kind])


def _allow_for_chance(doubt: Doubt, counts: Counts, *, is_proven: bool) -> Doubt:
    """Reduce a doubt to advice in a short search that begins with single faults, which try each kind only about once."""
    if is_proven or not counts.single_faults or counts.schedules >= _MANY_SCHEDULES:
        return doubt
    return msgspec.structs.replace(doubt, severity=Severity.ADVICE)


def _check_budget(counts: Counts, kind: str, injected: int, allowed: int) -> Iterator[Doubt]:
    """Yield a doubt if the budget held back every fault of a kind, or every effective one in the runs that check liveness."""
    refused = counts.idle.get(kind, {}).get("over-budget", 0)
    if not refused or allowed > counts.ineffective_in_budget.get(kind, 0):
        return
    times = format_count(refused, "time")
    # The budget is drawn once for each schedule, so a few schedules with many faults prove little.
    is_often = refused >= _MANY_INJECTIONS and counts.schedules >= SOON
    if not injected:
        message = f"{kind} was always over budget ({times})."
        remedy = "Raise `tolerates`, or use the unlimited budget."
        if kind in ("twin", "disk-rollback", "disk-loss"):
            remedy += "  `max_faulty_hosts` limits it in every run."
        yield Doubt("fault-over-budget", _weigh(is_beyond_chance=is_often), message, remedy, kind)
    elif _skips_liveness(counts):
        unless = " or changed nothing" if allowed else ""
        message = f"{kind} was always over budget in quorum-safe runs ({times}){unless}, so liveness was not checked under it."
        may_be_chance = allowed and refused < max(allowed, _MANY_ATTEMPTS)
        severity = Severity.ADVICE if may_be_chance else _weigh(is_beyond_chance=is_often and not allowed)
        yield Doubt("fault-over-budget", severity, message, "Raise `tolerates`.", kind)


def _check_operations(counts: Counts) -> Iterator[Doubt]:
    if counts.dead is not None and not _is_cut_short(counts):
        yield Doubt("nothing-ok", Severity.UNKNOWN, counts.dead, _SEE_ERRORS)
    if counts.needs_calls and not counts.operations:
        yield Doubt("no-calls", Severity.UNKNOWN, "No operation was called.", "Add an @operation with a positive weight.")
    for function, outcomes in sorted(counts.operations.items()):
        if outcomes.get("ok") or _is_cut_short(counts):
            continue
        code = "write-never-ok" if function in (counts.writers or ()) else "operation-never-ok"
        if calls := sum(outcomes.values()):
            severity = _weigh(is_beyond_chance=_is_beyond_chance(counts, calls))
            yield Doubt(code, severity, f"No {function} was ok of {calls:,}.", _SEE_ERRORS, function)
        else:
            yield Doubt(code, Severity.WARNING, f"No {function} was ok: it was never called.", "Run more schedules, or raise its weight.")


def _check_workload(counts: Counts) -> Iterator[Doubt]:
    """Yield advice if the calls of a search were too weak to show most bugs."""
    called = sum(sum(outcomes.values()) for outcomes in counts.operations.values())
    succeeded = sum(outcomes.get("ok", 0) for outcomes in counts.operations.values())
    if counts.schedules < FEW or called < _MANY_CALLS or not counts.needs_calls:
        return
    if 0 < succeeded < _FEW_OK * called:
        message = f"Only {succeeded:,} of {called:,} calls succeeded, so little was checked."
        yield Doubt("few-ok", Severity.ADVICE, message, "Look for a state that the system never leaves, such as a lock that stays taken.")
    if counts.serial_runs == counts.schedules and not counts.has_chosen_nemeses:
        message = "No two calls ever overlapped, so no race between calls could show."
        yield Doubt("serial-calls", Severity.ADVICE, message, "Use at least two `clients`, and operations that wait for the system.")


def _is_beyond_chance(counts: Counts, calls: int) -> bool:
    """Return True if bad luck cannot explain that an operation has failed in all of its `calls`."""
    if any(counts.operations.get(name, {}).get("ok") for name in counts.writers or ()):
        # A call such as `cas` or `get` may succeed only after the right write, so it needs more evidence.
        return counts.schedules >= FEW and calls >= _MANY_CALLS
    if counts.schedules >= FEW:
        return calls >= FAILURE_LIMIT
    return counts.schedules >= _SEVERAL_RUNS and calls >= _MANY_CALLS


def _check_hosts(counts: Counts) -> Iterator[Doubt]:
    if not _is_cut_short(counts) or any(outcomes.get("ok") for outcomes in counts.operations.values()):
        remedy = "Check the address that the programs use; an app gets only the variables in its `env`."
        for name, runs in counts.servers.items():
            if not runs:
                yield Doubt("server-unused", Severity.WARNING, f"No host ever connected to the server {clean(name, 40)}.", remedy)
    for host, runs in counts.absent.items():
        if runs:
            message = f"{host} was not running at the end of {_describe_share(runs, counts)}: its program had returned."
            if host in counts.last_output:
                message += f"  Its last output: {clean(counts.last_output[host], 200)}"
            remedy = "Let it keep serving.  If it is a job of a release, name it in `release_jobs`."
            yield Doubt("host-exited", Severity.UNKNOWN, message, remedy, host)
    for place, runs in sorted(counts.escapes.items()):
        message = f"Hosts reached the real world in {_describe_share(runs, counts)}: {place}."
        yield Doubt("escape", Severity.WARNING, message, "Replace the call, or runs may not replay.", place)


def _check_names(counts: Counts) -> Iterator[Doubt]:
    """Yield a doubt for each role, phase, kill point, condition and nemesis that never occurred."""
    if _is_cut_short(counts):
        return
    reached = {f"kill point {name}" for name in counts.boundaries}
    for aim, runs in counts.aims.items():
        if not runs and counts.schedules > SOON and aim not in reached:
            message = f"The scenario names the {aim}, but no host ever reported it."
            yield Doubt("name-never-reported", Severity.WARNING, message, "Check the spelling.")
    for name in counts.never_held:
        yield Doubt("condition-never-held", Severity.WARNING, f'The condition "{clean(name, 80)}" never held.', _MORE)
    for name, schedules in counts.nemeses.items():
        if not schedules:
            remedy = "`killpoint nemeses SCENARIO` shows whether it applies."
            yield Doubt(
                "nemesis-unused",
                _weigh(is_beyond_chance=counts.schedules > SOON),
                f"The nemesis {clean(name, 40)} drew no schedule.",
                remedy,
            )


def _check_verdicts(counts: Counts, *, is_void: bool = False) -> Iterator[Doubt]:
    # The first violation stops a run, and leaves its other properties unknown.
    expected = sum(verdicts.get("invalid", 0) for verdicts in counts.properties.values())
    for name, verdicts in counts.properties.items():
        undecided = verdicts.get("unknown", 0)
        if undecided <= expected or verdicts.get("invalid"):
            continue
        message = f"{clean(name, 60)}: {clean(counts.reasons.get(name, 'unknown'), 1500)}"
        if first := counts.first_runs.get(f"undecided {name}"):  # a later run may have been counted earlier
            message = first.doubt.message
        if name == NO_REFUSAL:
            yield Doubt("failed-after-refusal", Severity.UNKNOWN, message, "Replace the call, or catch and tolerate it.")
        elif is_void:
            yield Doubt("never-decided", Severity.UNKNOWN, message, "Remove the cause: no run has reached its end.", name, can_waive=False)
        elif name == THREAD_YIELDS:  # the loop may be endless, and then a pass would hide it
            yield Doubt("never-decided", Severity.UNKNOWN, message, "Otherwise make it end.", name)
        elif name in counts.judged and undecided >= FEW and not verdicts.get("valid"):
            yield Doubt("never-decided", Severity.UNKNOWN, message, "Remove the cause: no run decided this property.", name)
        else:
            yield Doubt("undecided", Severity.UNKNOWN, message, f"Remove the cause to decide {_describe_share(undecided, counts)}.", name)


def find_unmet_needs(counts: Counts) -> Iterator[Doubt]:
    """Yield a doubt for each property with a need that no run met."""
    severity = _weigh(is_beyond_chance=counts.schedules >= FEW)
    for message in describe_unmet(counts.judged, counts.operations, counts.observed):
        yield Doubt("need-unmet", severity, message, "Provide it, or remove the property.")


def _check_properties(counts: Counts) -> Iterator[Doubt]:
    yield from find_unmet_needs(counts)
    for name, judged in counts.judged.items():
        if combinations := judged.list_unmet_combinations():
            lacked = ", or ".join(clean(need.what, 120) for need in combinations)
            message = f"{clean(name, 80)} is only partly tested: no run had {lacked}."
            yield Doubt("combination-untested", Severity.WARNING, message, "Provide it, or waive this if the system rules it out.", name)
        if judged.count and judged.writes == 0:
            is_certain = counts.schedules >= FEW or counts.writers == []
            severity = _weigh(is_beyond_chance=is_certain and not judged.is_preset)
            message = f"{clean(name, 80)} saw only the initial state: no write was ever called."
            yield Doubt("never-written", severity, message, "Add a write, or check that it has its @operation.")
    for message in describe_idle(counts.judged):
        yield Doubt("judged-nothing", _weigh(is_beyond_chance=counts.schedules > SOON), message, _MORE)
