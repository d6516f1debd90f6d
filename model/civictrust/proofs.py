"""Properties of the documents' verdicts and receipts at the end of a run."""

from dataclasses import dataclass, field
from typing import ClassVar, NamedTuple

from ...properties.history import Complete, Event, Invoke, Observe, Outcome, Value
from ...properties.judged import Judged
from ...properties.verdict import Evidence, Status, Verdict
from .document import DocumentVerdict

__all__ = ["FORGED", "ForgedIsSuspect", "Proof", "ReceiptsVerify"]

PROBLEMS = {
    "checkpoint": "its checkpoint is not signed by the log",
    "inclusion": "its proof does not lead to the root of its checkpoint",
    "hash": "it is for another document",
}
"""A description of each failure that `verify_receipt` returns."""

FORGED = "forged"
"""The prefix of the thief's request names.  Checkers and the operator use it, but nodes do not."""


class Proof(NamedTuple):
    """One document's row in the result of `proofs`.  `problem` is its receipt's failure, or "" if none was found."""

    request: str
    key: str
    verdict: str
    problem: str


@dataclass(frozen=True)
class ReceiptsVerify:
    """Every sampled receipt proves that its document is in the transparency log.

    Formula: no `Proof` names a problem.  Evidence: `bad-receipt`.  Cost: linear in the documents.
    """

    name: str = "ReceiptsVerify"

    def start(self) -> _ReceiptsMonitor:
        """Return a new monitor."""
        return _ReceiptsMonitor(self.name)


@dataclass(frozen=True)
class ForgedIsSuspect:
    """Forged documents are suspect once the replacement of the stolen key has been acknowledged.

    Formula: for each key that the operator observes as `acknowledged` before `proofs` begins, no document that the thief signed with it is
    valid.  Evidence: `forged-is-valid`.  Cost: linear in the documents.
    """

    name: str = "ForgedIsSuspect"

    def start(self) -> _ForgedMonitor:
        """Return a new monitor."""
        return _ForgedMonitor(self.name)


@dataclass
class _ProofMonitor:
    """Base class of the monitors that check each row of `proofs`.  `valid_reason` ends the reason in a valid verdict."""

    valid_reason: ClassVar[str]

    name: str
    replaced: set[Value] = field(default_factory=set)
    """The stolen keys whose replacement was acknowledged."""
    open: dict[int, frozenset[Value]] = field(default_factory=dict)
    """The value of `replaced` at the start of each `proofs` operation."""
    seen: int = 0

    kinds = (Invoke, Complete, Observe)
    observations = ("acknowledged",)

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Observe):
            acknowledged = event.values.get("acknowledged")
            if isinstance(acknowledged, tuple):
                self.replaced.add(acknowledged[0])
        elif isinstance(event, Invoke) and event.function == "proofs":
            self.open[event.operation] = frozenset(self.replaced)
        elif isinstance(event, Complete) and event.operation in self.open and event.outcome is Outcome.OK:
            assert isinstance(event.result, tuple)
            self.seen += len(event.result)
            for proof in event.result:
                wrong = self.check(Proof(*proof), self.open[event.operation])
                if wrong is not None:
                    line = f"{event.process} was told so at {event.time:.3f} s"
                    evidence = Evidence(wrong[0], (line,), (event.operation,), (event.index,))
                    return Verdict(self.name, Status.INVALID, wrong[1], evidence)
        return None

    def check(self, proof: Proof, replaced: frozenset[Value]) -> tuple[str, str] | None:
        """Return the evidence kind and the reason if the document violates the property, else None."""
        raise NotImplementedError

    def finish(self) -> Verdict:
        """Return a valid verdict, since no document violated the property."""
        return Verdict(self.name, Status.VALID, f"{self.seen} documents, {self.valid_reason}" if self.seen else "no document was looked at")


class _ReceiptsMonitor(_ProofMonitor):
    valid_reason = "and no sampled receipt is invalid"

    def check(self, proof: Proof, replaced: frozenset[Value]) -> tuple[str, str] | None:  # noqa: ARG002  # part of the interface
        problem = PROBLEMS.get(proof.problem, proof.problem)
        return ("bad-receipt", f"the receipt of {proof.request} proves nothing: {problem}") if problem else None

    def count_judged(self) -> Judged:
        return Judged(self.seen, "document")


@dataclass
class _ForgedMonitor(_ProofMonitor):
    forgeries: int = 0

    valid_reason = "and no forgery is valid after the stolen key was replaced"

    def check(self, proof: Proof, replaced: frozenset[Value]) -> tuple[str, str] | None:
        if proof.key not in replaced or not proof.request.startswith(FORGED):
            return None
        self.forgeries += 1
        if proof.verdict == DocumentVerdict.SUSPECT:
            return None
        reason = f"{proof.request} was forged with the key {proof.key}, but it is {proof.verdict} after the key was replaced"
        return "forged-is-valid", reason

    def count_judged(self) -> Judged:
        return Judged(self.forgeries, "forged document")
