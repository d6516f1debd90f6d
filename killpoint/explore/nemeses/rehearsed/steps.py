"""List the steps of each operation that can be held: its messages, single copies of them, and its syncs."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import cycle
from typing import Literal, NamedTuple

from ....sim.noise import LATENCY
from ....sim.scenario import OperationSpec
from ....sim.schedule import Boundary
from ..director.calls import Attempt
from .rehearsal import CLIENT, Rehearsal, Site

__all__ = ["REST", "Hit", "Sample", "Step", "list_steps", "sample_operations", "warm_up"]

_MOST_STEPS = 24
"""The most steps of one operation.  Of a longer one, the first and the last are listed."""
_MOST_PRELUDES = 3
"""The most other operations that are tried before one that fails by itself."""
REST = 30.0
"""The most seconds for which a run waits for the leases of earlier calls to expire."""
_MOST_WARMED = 5
_SETTLING = 3 * LATENCY
"""The seconds after a call in which its late copies and replies arrive."""


class Hit(NamedTuple):
    """Pass number `ordinal` of a host through an event during a call, `offset` seconds after its start."""

    site: Site
    ordinal: int
    offset: float

    @property
    def key(self) -> tuple[str, str, str, int]:
        """Its identity in another call of the operation, whose contents differ."""
        return self.site.host, self.site.event, self.site.peer, self.ordinal


@dataclass(frozen=True)
class Sample:
    """One call of an operation.  Its client has called `prelude` first, if the operation failed without that."""

    spec: OperationSpec
    prelude: OperationSpec | None
    attempt: Attempt
    began: float
    seconds: float
    hits: tuple[Hit, ...]


@dataclass(frozen=True)
class Step:
    """An entry of the list.  `copies` are simultaneous hits that look alike, and `held` says how many of them wait."""

    name: str
    sample: Sample
    copies: tuple[Hit, ...]
    held: Literal["all", "one", "all but one"]
    is_long: bool


def warm_up(rehearsal: Rehearsal) -> None:
    """Let each client call once.  Its first call has steps that never come again, such as a login."""
    succeeded = [rehearsal.finish(rehearsal.call(rehearsal.operations[0], None, client)) for client in rehearsal.ctx.clients[:_MOST_WARMED]]
    if not all(succeeded):
        rehearsal.watch(REST)


def sample_operations(rehearsal: Rehearsal, idle: set[Site]) -> list[Sample]:
    """Call each operation alone.  One that fails is repeated after others, as a release needs an acquire."""
    samples = []
    # The clients take turns, so that one operation does not succeed by what the previous one has left in its client.
    for spec, client in zip(rehearsal.operations, cycle(rehearsal.ctx.clients)):
        others = [other for other in rehearsal.operations if other is not spec]
        tries: list[Sample] = []
        for prelude in (None, *others[:_MOST_PRELUDES]):
            if (sample := _sample(rehearsal, client, spec, prelude, idle)) is None:
                break
            tries.append(sample)
            if sample.attempt.succeeded and sample.hits:
                if prelude is not None and (again := _sample(rehearsal, client, spec, prelude, idle)) and again.attempt.succeeded:
                    tries = [again]  # its first success may have loaded a script
                break
        if tries:
            samples.append(max(tries, key=lambda each: (each.attempt.succeeded, len(each.hits))))
    return samples


def _sample(rehearsal: Rehearsal, client: str, spec: OperationSpec, prelude: OperationSpec | None, idle: set[Site]) -> Sample | None:
    world = rehearsal.run.world
    first = None
    if prelude is not None and not rehearsal.finish(first := rehearsal.call(prelude, None, client)):
        rehearsal.watch(REST)
        rehearsal.finish(first := rehearsal.call(prelude, None, client))
    rehearsal.run.wait(_SETTLING)
    hits: list[Hit] = []
    counts: Counter[tuple[str, str, str]] = Counter()

    def note(site: Site, _boundary: Boundary) -> bool:
        if site not in idle:
            counts[site[:3]] += 1
            hits.append(Hit(site, counts[site[:3]], world.now - began))
        return False

    began = world.now
    rehearsal.aim(note)
    attempt = None if rehearsal.run.is_over else rehearsal.call(spec, first, client)
    rehearsal.finish(attempt)
    seconds = world.now - began
    rehearsal.run.wait(_SETTLING)
    rehearsal.aim(None)
    return None if attempt is None else Sample(spec, prelude, attempt, began, seconds, tuple(hits))


def list_steps(samples: Sequence[Sample]) -> Iterator[Step]:
    """Yield each way to hold each step, briefly and for long.  The names have no hosts, which differ from run to run."""
    for sample in samples:
        groups = _group_copies(sample.hits)
        numbered = list(enumerate(groups, 1))
        del numbered[_MOST_STEPS // 2 : -_MOST_STEPS // 2]
        for number, copies in numbered:
            forms: tuple[Literal["all", "one", "all but one"], ...] = ("all", "one", "all but one")
            for held in forms[: len(copies)]:
                name = f"{_describe(copies[0].site)} at step {number} of {sample.spec.name}" + ("" if held == "all" else f", {held}")
                yield Step(name, sample, copies, held, is_long=False)
                yield Step(f"{name}, long", sample, copies, held, is_long=True)


def _group_copies(hits: Sequence[Hit]) -> list[tuple[Hit, ...]]:
    """Return the sends and syncs.  A broadcast is one group, and so are the replies to it."""
    groups: list[list[Hit]] = []
    for hit in hits:
        if not hit.site.event.startswith(("send", "disk:fsync")):
            continue
        for group in groups:
            is_alike = (group[0].site.event, group[0].site.content) == (hit.site.event, hit.site.content)
            is_other_link = all(each.site[:3] != hit.site[:3] for each in group)
            if is_alike and is_other_link and hit.offset - group[0].offset < LATENCY / 2:
                group.append(hit)
                break
        else:
            groups.append([hit])
    return list(map(tuple, groups))


def _describe(site: Site) -> str:
    if site.event != "send":
        return "sync"
    if site.host == CLIENT:
        return "request"
    return "reply" if site.peer == CLIENT else "message"
