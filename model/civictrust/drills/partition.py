"""The partition drill: the cluster is split, both sides are asked, and compared once they are together again."""

from __future__ import annotations

from typing import Self

import msgspec

from ....explore.drills import Drill
from ....properties.history import Incident
from ....properties.verdict import Status
from ....sim.faults import Partition
from ....sim.record import Record
from ....sim.schedule import Call
from .looks import agreed_since, contradictions, unfinished
from .phases import DrillResult, PhasedDrill
from .scenario import LOAD, REFERENCE
from .signs import Answers, polled

__all__ = ["PARTITION", "PartitionDrill", "PartitionResult"]

MINORITY = "PARTITION_MINORITY"

APART = 3.0
"""Seconds that the network is split, unless told otherwise."""

SETTLED = 1.5
"""Seconds after which each side must know on which one it is."""


def _cut(record: Record) -> tuple[Incident | None, Incident | None]:
    """The partition, and its end."""
    incidents = [one for one in record.history if isinstance(one, Incident)]
    cut = next((one for one in incidents if one.kind == "cut"), None)
    return cut, next((one for one in incidents if one.kind == "heal" and cut is not None and one.index > cut.index), None)


def _polls(record: Record) -> list[tuple[dict[str, object], dict[str, object]]]:
    """What the minority and the majority answered, each time that all nodes were asked during the partition."""
    cut, heal = _cut(record)
    if cut is None:
        return []
    inside = cut.detail["inside"]
    assert isinstance(inside, tuple)
    until = heal.index if heal is not None else record.statistics.events + 1
    found = []
    for one in record.history.operations:
        if one.function == "poll" and one.ok and one.invoked > cut.index and one.completed is not None and one.completed < until:
            said = polled(one)
            found.append(({host: said[host] for host in inside}, {host: said[host] for host in said if host not in inside}))
    return found


def halted(record: Record) -> str | None:
    """What is wrong if a node of the minority did anything else than say that it is one."""
    polls = _polls(record)
    others = [f"{host} answered {word}" for minority, _ in polls for host, word in minority.items() if word != MINORITY]
    return "; ".join(others) or (None if polls else "nobody was asked")


def continued(record: Record) -> str | None:
    """What is wrong if the majority did not issue."""
    polls = _polls(record)
    if polls and all("issued" in majority.values() for _, majority in polls):
        return None
    return "; ".join(f"{host} answered {word}" for _, majority in polls for host, word in majority.items()) or "nobody was asked"


def split_brain(record: Record) -> str | None:
    """What is wrong if two nodes accepted different documents for one request."""
    number = contradictions(record)
    return f"{number} requests have two contents" if number else None


def partition(seconds: float = APART) -> Drill:
    """The drill with a partition of so many seconds."""
    moments = sorted({SETTLED, max(seconds - 0.7, SETTLED)})
    return Drill(
        "partition",
        Partition(target="leader", shape="halves", duration=seconds),
        expected=f"the minority answers {MINORITY}",
        sign=Answers(MINORITY),
        then=tuple(Call(at, "", "poll", {"number": number}) for number, at in enumerate(moments, 1)),
        load=LOAD,
        about=f"The network splits the cluster for {seconds:g} s, with the leader in the minority.  Both sides are asked to issue.",
        checks={
            "the minority halts": halted,
            "the majority continues": continued,
            "no request has two contents": split_brain,
            "every document is committed or aborted on every node": unfinished,
        },
        variant=REFERENCE,
    )


PARTITION = partition()


class PartitionResult(DrillResult, frozen=True, kw_only=True):
    """`split_brain_count` is the number of requests with two contents.  Durations are milliseconds; None if it did not end."""

    minority_halted: bool
    majority_continued: bool
    converged: bool
    split_brain_count: int
    partition_ms: float | None
    convergence_ms: float | None


class PartitionDrill(PhasedDrill):
    """Split the cluster into a majority and a minority with the leader, ask both sides, heal, and compare.

    ::

        result = PartitionDrill(nodes=5).start_issuance(50).split().heal(after=3.0).wait_and_verify(10)

    All but `wait_and_verify` only plan; it runs the plan (see `phases.py`).
    """

    _drill: Drill | None = None

    def split(self) -> Self:
        """Phase 2: split the nodes in two, with the leader on the side without a majority."""
        self._drill = PARTITION
        return self._planned("split()")

    def heal(self, after: float = APART) -> Self:
        """Phase 3: join both sides again, so many seconds after the split."""
        self._drill = partition(after)
        return self._planned(f"heal({after!r})")

    def wait_and_verify(self, timeout: float = 10.0) -> PartitionResult:
        """Phase 4: the checks, with `timeout` seconds from the split to the recovery.

        Raises:
            DrillError: a phase was not planned.
        """
        drill = self._drill and msgspec.structs.replace(self._drill, within=timeout)
        record, report, schedule = self._conducted(drill, "split()", timeout)
        cut, heal = _cut(record)
        together = None if heal is None else agreed_since(record, report.hosts, heal.time)
        states = {one.name: one.status for one in report.verdicts}
        return PartitionResult(
            passed=report.verdict == "passed",
            reason=report.reason,
            report=report,
            schedule=schedule,
            minority_halted=halted(record) is None,
            majority_continued=continued(record) is None,
            converged=states.get("Converges(state_hash)") is Status.VALID,
            split_brain_count=contradictions(record),
            partition_ms=None if cut is None or heal is None else round(1000 * (heal.time - cut.time), 3),
            convergence_ms=None if heal is None or together is None else round(1000 * (together - heal.time), 3),
        )
