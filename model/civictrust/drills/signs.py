"""Signs that detect the degraded states which a node's `mode` observation does not show."""

from collections.abc import Iterator

import msgspec

from ....explore.drills import Scene, Sighting
from ....properties.history import Observe, Operation, Value

__all__ = ["Accepted", "Anchoring", "Answers", "Revoked", "replies_by_node"]


def replies_by_node(operation: Operation) -> dict[str, Value]:
    """Return the result of a `poll` or `statuses` operation as a dictionary by node."""
    assert isinstance(operation.result, tuple)
    return dict(operation.result)


def _successful_calls(scene: Scene, function: str) -> Iterator[Operation]:
    return (one for one in scene.operations if one.function == function and one.ok and one.invoked > scene.since)


class Answers(msgspec.Struct, frozen=True):
    """A drill expectation: every node hit by the fault answers the same `poll` operation with the reply `word`."""

    word: str

    def find(self, scene: Scene) -> Sighting | None:
        """Return the first poll in which all of these nodes answered with `word`, or None."""
        for one in _successful_calls(scene, "poll"):
            said = replies_by_node(one)
            if scene.struck and all(said.get(host) == self.word for host in scene.struck):
                return Sighting(scene.ends[one.id], one.completed_at or 0.0, f"{' '.join(scene.struck)} answer {self.word}")
        return None

    def instead(self, scene: Scene) -> str:
        """Describe these nodes' answers to the first poll."""
        for one in _successful_calls(scene, "poll"):
            said = replies_by_node(one)
            return "; ".join(f"{host} answered {said.get(host)}" for host in scene.struck)
        return "no poll completed"


class Anchoring(msgspec.Struct, frozen=True):
    """A drill expectation: some node has documents that await the transparency log or, if `waiting` is False, no node has any."""

    waiting: bool

    def find(self, scene: Scene) -> Sighting | None:
        """Return the first `statuses` call that shows this state, or None."""
        for one in _successful_calls(scene, "statuses"):
            numbers = _list_unanchored_counts(one)
            if numbers and (max(numbers) > 0) is self.waiting:
                said = f"{max(numbers)} documents wait to be anchored" if self.waiting else "every document is anchored"
                return Sighting(scene.ends[one.id], one.completed_at or 0.0, said)
        return None

    def instead(self, scene: Scene) -> str:
        """Describe the number of unanchored documents at each `statuses` call."""
        looks = ", ".join(str(max(_list_unanchored_counts(one), default=0)) for one in _successful_calls(scene, "statuses"))
        return f"waiting to be anchored: {looks or 'no status was read'}"


def _list_unanchored_counts(operation: Operation) -> list[int]:
    rows = (dict(said) for said in replies_by_node(operation).values() if isinstance(said, tuple))
    return [number for row in rows if isinstance(number := row.get("anchoring"), int)]


class Revoked(msgspec.Struct, frozen=True):
    """A drill expectation: a node reports the revocation of `key`."""

    key: str

    def find(self, scene: Scene) -> Sighting | None:
        """Return the first such report, or None."""
        for event in scene.events:
            said = event.values.get("revoked") if isinstance(event, Observe) else None
            if isinstance(event, Observe) and isinstance(said, tuple) and said[0] == self.key:
                return Sighting(event.index, event.time, f"{event.host} says that {self.key} is revoked from log index {said[1]} on")
        return None

    def instead(self, scene: Scene) -> str:  # noqa: ARG002  # the interface of signs
        """Return the message to show if the key was never revoked."""
        return f"the key {self.key} was not revoked"


class Accepted(msgspec.Struct, frozen=True):
    """A drill expectation: a node accepts a document signed with `key`."""

    key: str

    def find(self, scene: Scene) -> Sighting | None:
        """Return the first such acceptance, or None."""
        for event in scene.events:
            said = event.values.get("accepted") if isinstance(event, Observe) else None
            if isinstance(event, Observe) and isinstance(said, tuple) and said[2] == self.key:
                return Sighting(event.index, event.time, f"{event.host} accepts a document signed with {self.key}")
        return None

    def instead(self, scene: Scene) -> str:  # noqa: ARG002  # the interface of signs
        """Return the message to show if the key signed nothing."""
        return f"no document was signed with {self.key}"
