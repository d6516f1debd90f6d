"""Run the monitors of properties and report errors in them.

A property is user code and may raise.  That is neither a violation nor a host crash.  The run ends with a `PropertyError` that names the
property, the user's source line, the cause and the event being checked.
"""

from collections.abc import Iterable, Sequence

from ...properties._support.interruption import CheckScope, Interrupted
from ...properties.history import Complete, Event, Incident, Invoke, call_text, render
from ...properties.judged import EventCounts, Judged, collect_judged
from ...properties.verdict import Monitor, Periodic, Property, ReadChecker, Status, Verdict, select_for
from ..base.frames import defined_at
from ..base.user_errors import AuthorError, describe_user_error, format_location

__all__ = [
    "InterruptedMonitor",
    "PropertyError",
    "check_events",
    "check_same_read",
    "count_judged",
    "excuse_progress",
    "finish_monitor",
    "replay_events",
    "start_monitor",
    "validate_feed_result",
    "verdict_after_stop",
    "wrap_monitor_error",
]


class PropertyError(AuthorError):
    """A property or specification raised an error or returned an invalid result while checking a run."""


def start_monitor(prop: Property) -> Monitor:
    """Start a property and return its monitor.

    Raises:
        PropertyError: `start` raised an exception or did not return a monitor.
    """
    try:
        monitor = prop.start()
    except Exception as error:
        raise PropertyError(f"the property {property_name(prop)} cannot start: {describe_user_error(error)}") from error
    missing = [name for name in ("feed", "finish") if not callable(getattr(monitor, name, None))]
    if isinstance(monitor, type) or missing:
        what = f"the class {monitor.__name__}" if isinstance(monitor, type) else render(monitor)
        where = format_location(defined_at(prop.start))
        needed = "it must return a monitor, with feed() and finish()"
        raise PropertyError(f"start() of the property {property_name(prop)} returned {what}{where}: {needed}")
    return monitor


def validate_feed_result(prop: Property | None, monitor: Monitor, verdict: object, event: Event) -> Verdict:
    """Validate and return a result of `feed` that is not None.

    Raises:
        PropertyError: The result is not an `invalid` verdict.
    """
    if isinstance(verdict, Verdict) and verdict.status is Status.INVALID:
        return verdict
    said = f"a verdict that is {verdict.status}" if isinstance(verdict, Verdict) else render(verdict)
    where = format_location(defined_at(monitor.feed))
    who = property_name(prop) if prop is not None else type(monitor).__name__
    raise PropertyError(
        f"feed() of the property {who} returned {said}{where}, after {_describe_event(event)}: "
        "it must return an invalid Verdict as soon as nothing can repair the run, else None"
    )


def excuse_progress(monitors: Sequence[Monitor]) -> None:
    """Notify the monitors that have a method of this name that the system has more permanent damage than it tolerates."""
    for monitor in monitors:
        if hasattr(monitor, "list_parts"):
            excuse_progress([part for _, part in monitor.list_parts()])
        elif hasattr(monitor, "excuse_progress"):
            monitor.excuse_progress()


def finish_monitor(prop: Property, monitor: Monitor, events: Sequence[Event]) -> Verdict:
    """Return a monitor's final verdict, or `unknown` if the check is interrupted (see `properties/_support/interruption.py`).

    Raises:
        PropertyError: `finish` raised an exception or did not return a verdict.
    """
    try:
        with CheckScope(lambda: f"the property {property_name(prop)}, {len(events):,} events", property_name(prop)):
            verdict: object = monitor.finish()
    except Interrupted as stop:
        stop.heard = True
        return Verdict(property_name(prop), Status.UNKNOWN, str(stop))
    except Exception as error:
        raise wrap_monitor_error(prop, monitor, error, None, len(events)) from error
    if not isinstance(verdict, Verdict):
        where = format_location(defined_at(monitor.finish))
        raise PropertyError(f"finish() of the property {property_name(prop)} returned {render(verdict)}{where}: it must return a Verdict")
    return verdict


class InterruptedMonitor:
    """A replacement for a monitor that was interrupted inside `feed`, and whose state is therefore unreliable."""

    kinds = ()

    def __init__(self, prop: Property | None, monitor: Monitor, why: str) -> None:
        self._name = type(monitor).__name__ if prop is None else property_name(prop)
        self._why = why

    def feed(self, event: Event) -> Verdict | None:
        """Ignore the event."""

    def finish(self) -> Verdict:
        """Return an `unknown` verdict with the reason for the interruption."""
        return Verdict(self._name, Status.UNKNOWN, self._why)


def verdict_after_stop(prop: Property, monitor: Monitor) -> Verdict:
    """Return a property's verdict after another property stopped the run.

    The verdict is `unknown`, unless a periodic monitor finds a violation in the events so far.
    """
    if isinstance(monitor, InterruptedMonitor):
        return monitor.finish()
    try:
        verdict = monitor.so_far() if isinstance(monitor, Periodic) else None
    except Interrupted as stop:
        stop.heard = True
        return Verdict(prop.name, Status.UNKNOWN, str(stop))
    if verdict is not None:
        return verdict
    return Verdict(prop.name, Status.UNKNOWN, "the run was stopped at the first violation of another property")


def check_same_read(prop: Property, events: Sequence[Event], violation: Verdict | None) -> Verdict | None:
    """Return an `invalid` verdict if the read at which `violation` stopped the run violates `prop` too."""
    if violation is None or not isinstance(prop, ReadChecker):
        return None
    try:
        return prop.check_same_read(select_for(prop, events), violation)
    except Exception:  # noqa: BLE001  # a user's selector may reject the faulty result, which must not hide the violation
        return None


def count_judged(monitors: Iterable[tuple[Property, Monitor]], events: Sequence[Event]) -> dict[str, Judged]:
    """Return what each property judged, by name.

    Raises:
        PropertyError: A monitor's `count_judged` raised an exception or did not return a `Judged`.
    """
    counts = EventCounts(events)
    found: dict[str, Judged] = {}
    for prop, monitor in monitors:
        try:
            for name, judged in collect_judged(property_name(prop), monitor, counts):
                found[name] = found[name].add(judged) if name in found else judged
        except Exception as error:
            raise wrap_monitor_error(prop, monitor, error, None, len(events)) from error
    return found


def check_events(prop: Property, events: Sequence[Event]) -> Verdict:
    """Check the events of a finished run against a property and return the verdict.

    Raises:
        PropertyError: The property raised an exception or returned an invalid result.
    """
    return replay_events(prop, start_monitor(prop), events)


def replay_events(prop: Property, monitor: Monitor, events: Sequence[Event]) -> Verdict:
    """Feed the events of a finished run to a new monitor and return its verdict.

    Raises:
        PropertyError: The property raised an exception or returned an invalid result.
    """
    try:
        with CheckScope(lambda: f"the property {property_name(prop)}, {len(events):,} events"):
            for event in select_for(prop, events):
                try:
                    verdict = monitor.feed(event)
                except Exception as error:
                    raise wrap_monitor_error(prop, monitor, error, event) from error
                if verdict is not None:
                    return validate_feed_result(prop, monitor, verdict, event)
            return finish_monitor(prop, monitor, events)
    except Interrupted as stop:
        stop.heard = True
        return Verdict(property_name(prop), Status.UNKNOWN, str(stop))


def wrap_monitor_error(prop: Property | None, monitor: Monitor, error: Exception, event: Event | None, seen: int = 0) -> PropertyError:
    """Build the `PropertyError` for a monitor that raised `error`.  `event` is None if it raised in `finish`."""
    who = property_name(prop) if prop is not None else type(monitor).__name__
    when = f"when it was fed {_describe_event(event)}" if event is not None else f"at the end, after {seen:,} events"
    return PropertyError(f"the property {who} failed to check the run: {describe_user_error(error)}, {when}")


def property_name(prop: Property) -> str:
    """Return a property's name, or its class name if reading `name` raises."""
    try:
        return str(prop.name)
    except Exception:  # noqa: BLE001  # `name` may be user code
        return type(prop).__name__


def _describe_event(event: Event) -> str:
    if isinstance(event, Invoke):
        what = f"the invocation {call_text(event.function, event.argument)} of {event.process}"
    elif isinstance(event, Complete):
        what = f"the completion of operation {event.operation} of {event.process}, {event.outcome} with {render(event.result)}"
    elif isinstance(event, Incident):
        what = f"the incident {event.kind}{f' of {event.host}' if event.host else ''}"
    else:
        what = f"the observation {', '.join(f'{name}={render(value)}' for name, value in event.values.items())} of {event.host}"
    return f"{what} (event {event.index}, at {event.time:.6f} s)"
