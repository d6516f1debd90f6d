"""The property that a connected quorum serves while a fault lasts.

Only the simulator can keep a fault and make the calls, so `sim/recovery/availability.py` does that.  It records its result as an incident,
which this property turns into a verdict.
"""

from dataclasses import dataclass
from math import inf

import msgspec

from ..history import Event, Incident
from ..judged import Judged, Need
from ..verdict import SERVICE_INCIDENT, Evidence, Monitor, Service, ServiceDemand, ServiceFinding, Status, Verdict

__all__ = ["Available"]

_NEED = "a lasting kill, pause or partition within `tolerates` and `longest`, and clients that try the other hosts"


@dataclass(frozen=True)
class Available(ServiceDemand):
    """A connected quorum serves calls while a fault lasts.  List it in `liveness`.

    Some runs of a search then keep one kill, pause or partition, stop the noise, and call the operations until each has succeeded.
    An operation with `any_key` must also get an answer for each of the first three keys, so one stalled shard fails too.
    Many safe protocols do not promise this under one-way or partial cuts.

    Cost: a run that stalls is simulated for all of `within`.  The evidence's kind is `unavailable`.

    Attributes:
        within: The virtual seconds in which each operation must succeed.  The default is the scenario's `recovery_time`, or 600.
        functions: Check only the operations with these names.  None checks every operation that has a weight and may not block.

    Raises:
        ValueError: `within` is not a positive number, or `functions` is not a collection of names.
    """

    def __post_init__(self) -> None:
        within: object = self.within
        if within is not None and not (isinstance(within, int | float) and 0 < within < inf):
            raise ValueError(f"Available: within is {within!r}; give a positive number of virtual seconds")
        functions: object = self.functions
        if functions is not None and not _is_name_list(functions):
            raise ValueError(f'Available: functions is {functions!r}; give a set of operation names, such as {{"put"}}')

    @property
    def name(self) -> str:
        """The name used in verdicts: `Available`, with the names of its functions if it has any."""
        return "Available" if self.functions is None else f"Available({', '.join(sorted(self.functions))})"

    def start(self) -> Monitor:
        """Return a monitor for one run."""
        return _AvailabilityMonitor(self.name)


def _is_name_list(names: object) -> bool:
    if not isinstance(names, set | frozenset | list | tuple):
        return False
    return len(names) > 0 and all(isinstance(name, str) for name in names)


class _AvailabilityMonitor:
    kinds = (Incident,)

    def __init__(self, name: str) -> None:
        self._name = name
        self._finding: ServiceFinding | None = None

    def feed(self, event: Event) -> Verdict | None:
        if not isinstance(event, Incident) or event.kind != SERVICE_INCIDENT or event.detail.get("name") != self._name:
            return None
        self._finding = msgspec.convert(event.detail, ServiceFinding)
        return self.finish() if self._finding.service == Service.STALLED else None

    def finish(self) -> Verdict:
        finding = self._finding
        if finding is None:
            return Verdict(self._name, Status.VALID, "this run kept no fault")
        if finding.service == Service.STALLED:
            evidence = Evidence("unavailable", finding.output, finding.operations, finding.events, finding.hosts, category="stall")
            return Verdict(self._name, Status.INVALID, finding.message, evidence)
        status = Status.UNKNOWN if finding.service == Service.UNDECIDED else Status.VALID
        return Verdict(self._name, status, finding.message)

    def count_judged(self) -> Judged:
        if self._finding is None:
            return Judged(0, "lasting fault")
        is_decided = self._finding.service in (Service.SERVED, Service.STALLED)
        return Judged(int(is_decided), "lasting fault", (Need(_NEED, is_decided),))
