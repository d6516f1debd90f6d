"""Detect saved schedules that pass only because their faults are no longer injected.

A schedule aims its faults at times, roles and injection points.  After a change to the scenario or to the simulator a fault can miss, and
the run then passes without meeting the situation that the schedule was saved for.  The notes in the file identify the cause: the faults
that were injected, the digest of the scenario's source files, and the version of the simulator's behaviour (`codec.BEHAVIOUR`).
"""

from collections import Counter

from ...report.text import action_text
from ...sim import codec
from ...sim.codec import Filed
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Inject, MessageNoise, TcpNoise
from ...sim.session import run
lazy from ...report.formatting import clean, idle_text

__all__ = ["describe_moves", "has_code_changed", "list_server_changes", "stale_warning", "strike_notes", "variant_warning"]

STRUCK = "actions that struck"
"""The note in `made_by` that lists the positions of the injected faults, separated by spaces."""

SERVER = "server of {}"
"""The note in `made_by` that has the version of a host's real server."""

BEGUN = "calls of action {}"
"""The note in `made_by` that has the number of calls that a load has started."""

PLACE = "place of action {}"
"""The note in `made_by` that has the hosts of an injected fault, each with the number of injection points that it had hit."""

_LISTED = 3
"""The number of missed faults that a warning names."""


def strike_notes(record: Record) -> dict[str, str]:
    """Return the notes to save with the schedule of `record`, so that `stale_warning` knows which faults and servers it had."""
    versions = {SERVER.format(host): version for host, version in record.statistics.servers.items()}
    begun = {BEGUN.format(place): str(len(started)) for place, started in record.loads.items()}
    places = {PLACE.format(position): _describe_place(record, position) for position in record.hits_before}
    return {STRUCK: " ".join(map(str, sorted(_find_injected(record)))), **versions, **begun, **places}


def describe_moves(filed: Filed, record: Record) -> str:
    """List the faults that are injected at another place than the file records.  Return "" if there are none."""
    moves = []
    for position in record.hits_before:
        now = _describe_place(record, position)
        then = filed.made_by.get(PLACE.format(position), now)
        if then != now:
            moves.append(f"action {position}: {clean(then, 100)} then, {clean(now, 100)} now")
    return _list_misses(moves)


def _describe_place(record: Record, position: int) -> str:
    return " and ".join(f"{host} at injection point {hits}" for host, hits in record.hits_before[position].items())


def has_code_changed(filed: Filed, scenario: type[Scenario]) -> bool:
    """Return True if the file has the digest of other code.  Up to release 0.7.0, that digest also covered the env files."""
    if filed.code in ("", scenario.code_digest()):
        return False
    return filed.code != scenario._kp_private_hooks().digest_shared_code()


def list_server_changes(filed: Filed, record: Record) -> list[str]:
    """Return a phrase for each real server whose version differs from the one with which the schedule was saved."""
    changes = []
    for host, now in record.statistics.servers.items():
        then = filed.made_by.get(SERVER.format(host), now)
        if then != now:
            changes.append(f"{host} ran {clean(then, 40)} then, {now} now")
    return changes


def stale_warning(filed: Filed, record: Record, scenario: type[Scenario]) -> str | None:
    """Return a warning if a saved schedule passes while faults that it relied on are no longer injected, or a server has changed.

    Cost: one more run, if the schedule passes and overrides the noise of single messages.

    Args:
        filed: The content of the file, from `codec.read`.
        record: The run of `filed.schedule` with the current code.
        scenario: The scenario class, without the mutant applied.

    Returns:
        One line that names the missed faults and says whether the scenario or Killpoint changed.  None if the run fails, if its faults
        are still injected, or if the file records neither a failure nor which faults were injected.
    """
    noted = filed.made_by.get(STRUCK)
    if record.failure is not None or (filed.failure is None and noted is None):
        return None
    if filed.failure is not None and filed.failure.digest == record.digest:
        return None
    if skipped := _describe_skipped_steps(filed, record):
        return skipped
    faults = [place for place, action in enumerate(record.schedule.actions) if isinstance(action, Inject)]
    expected = faults if noted is None else [place for place in faults if str(place) in noted.split()]
    struck = _find_injected(record)
    missed = [_describe_miss(record, place) for place in expected if place not in struck]
    still_strikes = len(missed) < len(expected)
    if any(isinstance(override, MessageNoise | TcpNoise) for override in record.schedule.overrides):
        if _overrides_apply(record, scenario):
            still_strikes = True
        else:
            missed.append("the messages that it drops, delays or duplicates are not sent at those times")
    if not missed:
        return _describe_smaller_load(filed, record) or _describe_other_server(filed, record)
    listed = _list_misses(missed)
    if not still_strikes:
        finding = f"This schedule no longer tests anything: it passes, but none of its faults is injected ({listed})."
    elif noted is None:
        finding = (
            f"This schedule may no longer test anything: it passes, but some of its faults are not injected ({listed}). "
            "The file does not record whether they were injected when it was saved."
        )
    else:
        finding = f"This schedule no longer tests what it was saved for: it passes, but some faults are no longer injected ({listed})."
    return f"{finding} {_describe_cause(filed, scenario)} Edit the schedule, or delete it and explore again."


def _describe_skipped_steps(filed: Filed, record: Record) -> str | None:
    """Return a warning if the machine has left out a saved call of a rule."""
    if record.schedule.machine is None:
        return None
    skipped = Counter(step.rule for step in filed.schedule.steps if step.rule) - Counter(step.rule for step in record.schedule.steps)
    if not skipped:
        return None
    rules = ", ".join(f"{clean(rule, 60)}()" for rule in skipped)
    finding = f"This schedule passes, but leaves out a call of {rules}, whose precondition is now false or whose Bundle lacks the value."
    return f"{finding} If your fix has caused that, delete the file or its step."


def _describe_smaller_load(filed: Filed, record: Record) -> str | None:
    """Return a warning if a load starts fewer calls than it did.  A shrunk load only just reaches the threshold of its bug."""
    for place, started in record.loads.items():
        then = filed.made_by.get(BEGUN.format(place), "")
        if then.isdecimal() and len(started) < float(then):
            finding = f"This schedule passes, but the load of action {place} starts only {len(started)} of its {clean(then, 20)} calls."
            return f"{finding} Raise its count or its gap, or explore again."
    return None


def _describe_other_server(filed: Filed, record: Record) -> str | None:
    changes = list_server_changes(filed, record)
    if not changes:
        return None
    finding = f"This schedule passes, but with another server ({'; '.join(changes)}), so the run may have taken another course."
    return f"{finding} Replay it with the same version, or explore again."


def variant_warning(filed: Filed, record: Record) -> str | None:
    """Return a warning if a saved schedule passes with another mutant, or without one, while some of its faults are not injected."""
    noted, struck = filed.made_by.get(STRUCK), _find_injected(record)
    faults = [place for place, action in enumerate(record.schedule.actions) if isinstance(action, Inject)]
    missed = [_describe_miss(record, place) for place in faults if place not in struck and (noted is None or str(place) in noted.split())]
    if record.failure is not None or not missed:
        return None
    return f"This pass shows little, because faults of the schedule are not injected ({_list_misses(missed)}). Explore this variant too."


def _list_misses(missed: list[str]) -> str:
    return "; ".join(missed[:_LISTED]) + (f"; and {len(missed) - _LISTED} more" if len(missed) > _LISTED else "")


def _find_injected(record: Record) -> set[int]:
    return {strike.action for strike in record.strikes if strike.struck}


def _describe_miss(record: Record, place: int) -> str:
    what = " ".join(action_text(record.schedule.actions[place])).strip()
    strike = next((strike for strike in record.strikes if strike.action == place), None)
    return f"{what}: {'was not injected' if strike is None else idle_text(strike.effect, strike.detail)}"


def _overrides_apply(record: Record, scenario: type[Scenario]) -> bool:
    """Return True if at least one override of the schedule names a message that the run sends."""
    with ignoring_breakpoints():
        applied = {override.key for override in run(record.schedule, scenario, keep_noise=True, judge=False).noise}
    return any(override.key in applied for override in record.schedule.overrides if isinstance(override, MessageNoise | TcpNoise))


def _describe_cause(filed: Filed, scenario: type[Scenario]) -> str:
    """Say whether the scenario or Killpoint changed since the file was saved."""
    now, then = codec.versions(), {name: clean(text, 40) for name, text in filed.made_by.items()}
    scenario_changed = has_code_changed(filed, scenario.mutant(filed.schedule.mutant))
    if not filed.code:
        of_scenario = "The file does not record the scenario's code"
    else:
        of_scenario = f"The scenario's code {'has changed' if scenario_changed else 'is unchanged'}"
    # Every release that wrote no such note had the first behaviour.
    behaviour = then.get("behaviour", "1" if "killpoint" in then else None)
    killpoint_changed = behaviour not in (None, now["behaviour"])
    if behaviour is None:
        of_killpoint = "the file does not record which Killpoint saved it"
    elif killpoint_changed:
        of_killpoint = f"Killpoint's simulator has changed (behaviour version {behaviour} then, {now['behaviour']} now)"
    else:
        of_killpoint = f"Killpoint's simulator is unchanged (behaviour version {behaviour})"
    sentence = f"{of_scenario}, and {of_killpoint}."
    if scenario_changed or killpoint_changed:
        return sentence
    others = [f"{name} ({then[name]} then, {now[name]} now)" for name in ("python", "trio") if then.get(name, now[name]) != now[name]]
    suspects = ", ".join([*others, "the modules that the scenario imports"])
    return f"{sentence} Look for a change in {suspects} or the file itself."
