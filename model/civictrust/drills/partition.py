"""The partition drill: split the cluster, send requests to both sides, heal the network and compare the nodes."""

from typing import Self

import msgspec

from ....explore.drills import Drill
from ....properties.history import Incident
from ....properties.verdict import Status
from ....sim.faults import Partition
from ....sim.record import Record
from ....sim.schedule import Call
from .looks import count_conflicting_requests, find_convergence_time, unfinished
from .phases import DrillResult, PhasedDrill
from .scenario import LOAD, REFERENCE
from .signs import Answers, replies_by_node

__all__ = ["PARTITION", "PartitionDrill", "PartitionResult"]

MINORITY = "PARTITION_MINORITY"

APART = 3.0
"""The default duration of the partition, in seconds."""

SETTLED = 1.5
"""Seconds after which each node must know whether it is in the minority."""


def _find_partition_incidents(record: Record) -> tuple[Incident | None, Incident | None]:
    """Return the incidents that started and healed the partition.  Either may be None."""
    incidents = [one for one in record.history if isinstance(one, Incident)]
    cut = next((one for one in incidents if one.kind == "cut"), None)
    return cut, next((one for one in incidents if one.kind == "heal" and cut is not None and one.index > cut.index), None)


def _collect_poll_replies(record: Record) -> list[tuple[dict[str, object], dict[str, object]]]:
    """Return the minority's and the majority's replies to each `poll` made during the partition."""
    cut, heal = _find_partition_incidents(record)
    if cut is None:
        return []
    inside = cut.detail["inside"]
    assert isinstance(inside, tuple)
    until = heal.index if heal is not None else record.statistics.events + 1
    found = []
    for one in record.history.operations:
        if one.function == "poll" and one.ok and one.invoked > cut.index and one.completed is not None and one.completed < until:
            replies = replies_by_node(one)
            found.append(({host: replies[host] for host in inside}, {host: replies[host] for host in replies if host not in inside}))
    return found


def halted(record: Record) -> str | None:
    """Return a failure message unless every minority node answered every poll with `PARTITION_MINORITY`."""
    polls = _collect_poll_replies(record)
    others = [f"{host} answered {word}" for minority, _ in polls for host, word in minority.items() if word != MINORITY]
    return "; ".join(others) or (None if polls else "no poll completed")


def continued(record: Record) -> str | None:
    """Return a failure message unless the majority issued a document in every poll."""
    polls = _collect_poll_replies(record)
    if polls and all("issued" in majority.values() for _, majority in polls):
        return None
    return "; ".join(f"{host} answered {word}" for _, majority in polls for host, word in majority.items()) or "no poll completed"


def split_brain(record: Record) -> str | None:
    """Return a failure message if different documents were accepted for one request."""
    number = count_conflicting_requests(record)
    return f"{number} requests have two contents" if number else None


def partition(seconds: float = APART) -> Drill:
    """Return the drill with a partition that lasts `seconds`."""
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
    """The result of `PartitionDrill`.  Durations are in milliseconds, or None if the interval never ended.

    `split_brain_count` is the number of requests that were accepted with two different contents.
    """

    minority_halted: bool
    majority_continued: bool
    converged: bool
    split_brain_count: int
    partition_ms: float | None
    convergence_ms: float | None


class PartitionDrill(PhasedDrill):
    """A drill that partitions the leader into a minority, sends requests to both sides, heals the network and compares the nodes.

    Only `wait_and_verify` runs anything.  The other methods add phases to the plan::

        result = PartitionDrill().start_issuance(50).split().heal(3.0).wait_and_verify(10)
    """

    _drill: Drill | None = None

    def split(self) -> Self:
        """Plan phase 2: split the nodes in two, with the leader in the minority."""
        self._drill = PARTITION
        return self._record_phase_call("split()")

    def heal(self, after: float = APART) -> Self:
        """Plan phase 3: heal the partition `after` seconds after the split."""
        self._drill = partition(after)
        return self._record_phase_call(f"heal({after!r})")

    def wait_and_verify(self, timeout: float = 10.0) -> PartitionResult:
        """Run the plan and return the result.  The cluster must recover within `timeout` seconds of the split.

        Raises:
            DrillError: A required phase was not planned.
        """
        drill = self._drill and msgspec.structs.replace(self._drill, within=timeout)
        record, report, schedule = self._run_plan(drill, "split()", timeout)
        cut, heal = _find_partition_incidents(record)
        together = None if heal is None else find_convergence_time(record, report.hosts, heal.time)
        states = {one.name: one.status for one in report.verdicts}
        return PartitionResult(
            passed=report.verdict == "passed",
            reason=report.reason,
            report=report,
            schedule=schedule,
            minority_halted=halted(record) is None,
            majority_continued=continued(record) is None,
            converged=states.get("Converges(state_hash)") is Status.VALID,
            split_brain_count=count_conflicting_requests(record),
            partition_ms=None if cut is None or heal is None else round(1000 * (heal.time - cut.time), 3),
            convergence_ms=None if heal is None or together is None else round(1000 * (together - heal.time), 3),
        )
