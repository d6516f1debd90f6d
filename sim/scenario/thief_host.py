"""The host that the methods of `KeyTheft` get, and the events that they add to a run.

The digest omits these events.  They follow from the thief's messages and observations, which it has.
"""

from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from ...properties.history import INFO, REVOKE, THIEF, Complete, Invoke, Outcome, Value
from ...properties.values import CopyError, take_snapshot
from ...properties.verdict import kinds_of, takes_revocations
from ..machine import SimHost
from ..recording.event_log import EventLog
from ..recording.payload import capture_result
from .file_view import FileView, find_machine

__all__ = ["Revocations", "Thief"]


class Thief:
    """The `host` of `steal`, `present` and `revoke`.  It also has the members of `Host`.

    Attributes:
        memory: A dictionary in which the thief can keep state between its calls, as a client does.
    """

    def __init__(self, host: SimHost) -> None:
        self._host = host
        self.memory: dict[str, Any] = {}

    def __getattr__(self, name: str) -> Any:
        return getattr(self._host, name)

    def files(self, host: str) -> FileView:
        """Return a read-only view of a host's files.  The trace has the path and the size of each file that is read.

        Args:
            host: The host's name.

        Raises:
            ScenarioError: There is no such host.
        """
        locate = partial(find_machine, self._host.world, host)
        locate()
        return FileView(host, locate, partial(self._trace_read, host))

    def _trace_read(self, owner: str, path: str, size: int) -> None:
        if not self._host.fenced:
            _trace(self._host.world.event_log, "file-read", None, {"owner": owner, "path": path, "size": size})


class Revocations:
    """Records the thief's calls of `revoke` as operations, over all its incarnations.

    Their ids count down from -1, so that the ids of the clients' calls do not depend on the thief.
    """

    def __init__(self) -> None:
        self._count = 0
        self._processes = 1
        self._open: Invoke | None = None
        """The latest call, unless its outcome is known."""

    def begin(self, host: SimHost, key: Value) -> None:
        """Record an invocation."""
        if host.fenced:
            return
        if self._open is not None:
            self._processes += 1
        self._count += 1
        key = take_snapshot(key)
        process = THIEF if self._processes == 1 else f"{THIEF}.{self._processes}"
        log = host.world.event_log
        detail = {"process": process, "operation": -self._count, "function": REVOKE, "argument": key}
        self._open = Invoke(_trace(log, "invoke", None, detail), host.world.now, process, -self._count, REVOKE, key)
        _record(log, self._open)

    def end(self, host: SimHost, outcome: Outcome, returned: object = None, error: str | None = None) -> None:
        """Record the completion of the latest call."""
        invoke, log = self._open, host.world.event_log
        if invoke is None or host.fenced:
            return
        result = None
        with suppress(CopyError):  # `revoke` may return any object, such as a library's response
            result, _ = capture_result(returned)
        if outcome is not INFO:
            self._open = None
        detail = {"process": invoke.process, "operation": invoke.operation, "outcome": str(outcome), "result": result, "error": error}
        index = _trace(log, "complete", invoke.index, detail)
        _record(log, Complete(index, host.world.now, invoke.process, invoke.operation, outcome, result, error))


def _trace(log: EventLog, kind: str, cause: int | None, detail: Mapping[str, Value]) -> int:
    """Allocate and return the index of an event, and trace the event if tracing is on."""
    index = log.next_index()
    log.unhashed.append(index)
    if log.trace is not None:
        log.traced(index, kind, THIEF, cause, detail)
    return index


def _record(log: EventLog, event: Invoke | Complete) -> None:
    """Add an event to the history, and feed it only to the properties that take revocations."""
    log.history.append(event)
    if log.verdict is not None:
        return
    watched = zip(log.properties, log.monitors, strict=False)  # the probes after a run have no monitors
    takers = [(place, monitor) for place, (prop, monitor) in enumerate(watched) if takes_revocations(prop)]
    log.record(event, [(place, monitor) for place, monitor in takers if type(event) in kinds_of(monitor)])
