"""Find the lost items that a server still holds, and test whether a longer recovery phase brings them back.

This module queries the servers, because their traffic does not show the effects of scripts, expiry, rollbacks or power losses.
"""

from collections.abc import Callable
from contextlib import closing

from ...properties.verdict import Status
from ...report.failures.redelivery import HeldItem, Redelivery
from ...report.wire import decode_base64_json, list_entries
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.servers.contents import read_contents
from ...sim.session import Session
from .items import OFFSET, count_words, enlarge_values, is_small, list_lost_items
from .longer_calm import run_with_calm
from .story.locks import find_stale_locks

__all__ = ["explain_redelivery"]

_WAITS = (150.0, 1000.0, 4000.0)
"""The values of `calm` to try.  They exceed the common timeouts, of which Celery's hour is the longest."""


def explain_redelivery(record: Record, scenario: type[Scenario], stop: Callable[[], bool]) -> Redelivery | None:
    """Return None unless a server holds a lost item.  Cost: one run for a loss with servers, and up to three long ones if it is held."""
    if not record.statistics.servers:
        return None
    held = _find_held(record, scenario)
    if not held:
        return None
    fails_with = scenario.mutant(record.schedule.mutant).calm
    locks = find_stale_locks(list_entries(record.trace), record.trace) if record.trace else []
    lock = next((each.name for each in locks if not each.expires), "")
    for calm in _WAITS:
        if calm <= fails_with:
            continue
        longer = run_with_calm(record.schedule, scenario, calm, stop)
        if longer is None:
            break
        if longer.status is Status.VALID:
            return Redelivery(held, fails_with, calm)
        if not list_lost_items(longer):
            break
        fails_with = calm
        if lock:  # one wait shows that nothing cleans it up
            break
    return Redelivery(held, fails_with, lock=lock)


def _find_held(record: Record, scenario: type[Scenario]) -> tuple[HeldItem, ...]:
    lost = list_lost_items(record)
    schedule = record.schedule
    sought: dict[int | str, int | str] = {item: item for item in lost if not is_small(item)}
    if lost and not sought:  # a small integer also occurs as a row id or a count
        schedule, changed = enlarge_values(schedule, scenario)
        sought = {item: item + OFFSET for item in lost if isinstance(item, int) and item in changed}
    if not sought:
        return ()
    with ignoring_breakpoints(), closing(Session.under(schedule, scenario)) as session:
        for action in schedule.actions:
            session.apply(action)
        lost_again = list_lost_items(session.conclude())
        contents = read_contents(session.world)
    held = []
    for container in contents:
        text = decode_base64_json(container.text)
        for item, stored in sought.items():
            if stored in lost_again and count_words(stored, text):
                name = container.name.replace(str(stored), str(item))
                held.append(HeldItem(item, container.host, container.database, container.kind, name))
    return tuple(held)
