"""The partial-issuance drill: the leader is killed after it stores a document and before it logs it.

A client's retry would finish the issuance before recovery runs, so this drill's clients send each request once.
"""

from collections.abc import Iterable, Iterator, Mapping

import msgspec
import trio

from ....explore.drills import Drill, Scene, Sighting
from ....properties.history import Event, Observe
from ....sim.faults import Kill
from ....sim.record import Record
from ....sim.scenario import Client, Failed, Unknown
from ..outsiders import ask_cluster
from ..scenario import CivicTrust
from .looks import unfinished
from .scenario import LOAD

__all__ = ["PARTIAL_ISSUANCE", "CivicTrustWithoutRetries"]

TIMEOUT = 1.0
"""Seconds that a client waits for the answer to its one attempt."""

ENDED = ("completed", "rolled back")


class CivicTrustWithoutRetries(CivicTrust):
    """The issuance cluster, with clients that never repeat a request to issue."""

    async def issue(self, client: Client, document: int, issuer: str) -> int:
        """Find the leader, ask it once to issue the document, and return the log index."""
        name = f"d{document}"
        await ask_cluster(client, client.servers, ("lookup", name), client.memory)
        request = ("issue", name, issuer, f"subject {document}", trio.current_time())
        match await client.request(str(client.memory["leader"]), request, timeout=TIMEOUT):
            case ("issued", int(index)):
                return index
            case ("rejected", str(why)):
                raise Failed(why)
            case other:
                raise Unknown(repr(other))


def _find_partial_issuances(events: Iterable[Event]) -> Iterator[tuple[Observe, str, str]]:
    """Yield the (event, request, state) of each `partial` observation."""
    for event in events:
        if isinstance(event, Observe) and isinstance(partial := event.values.get("partial"), tuple):
            yield event, partial[0], partial[1]


class _RecoveryExpectation(msgspec.Struct, frozen=True):
    """A drill expectation: recovery reports a partial issuance in one of `states`."""

    states: tuple[str, ...]

    def find(self, scene: Scene) -> Sighting | None:
        """Return the first such report."""
        for event, request, state in _find_partial_issuances(scene.events):
            if state in self.states:
                return Sighting(event.index, event.time, f"recovery on {event.host}: partial issuance {request} is {state}")
        return None

    def instead(self, scene: Scene) -> str:  # noqa: ARG002  # the interface of signs
        """Return the message to show if recovery made no such report."""
        return f"recovery reported no partial issuance as {' or '.join(self.states)}"


def _list_outcomes(record: Record) -> Mapping[str, object]:
    """Return the requests that recovery found, completed and rolled back."""
    reports = [(request, state) for _, request, state in _find_partial_issuances(record.history)]
    requests = {state: dict.fromkeys(request for request, other in reports if other == state) for state in ("found", *ENDED)}
    return {f"partial issuances {state}": " ".join(found) or "none" for state, found in requests.items()}


PARTIAL_ISSUANCE = Drill(
    "partial-issuance",
    Kill(target="leader", duration=3.0),
    killpoint="after-cas-store",
    expected="recovery finds the partial issuance",
    sign=_RecoveryExpectation(("found",)),
    recovery=_RecoveryExpectation(ENDED),
    load=LOAD,
    about="The leader is killed after it has stored a document and before it has logged it.  No client repeats its request.",
    checks={"every document is committed or aborted on every node": unfinished},
    facts=_list_outcomes,
    variant=f"{__name__}:CivicTrustWithoutRetries",
)
