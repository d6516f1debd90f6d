"""The base of the built-in models whose calls can be rejected: locks and compare-and-set registers."""

from collections.abc import Sequence

from ..history import FAIL, OK, Operation
from ..rejections import ATTEMPTS, REJECTED, reject_if_false, rejected
from ..specification import Call, Refusal, Specification, State
from .independent import Independent

__all__ = ["AttemptModel", "Lock", "find_attempt_model", "mark_all_rejections", "mark_rejections"]


class AttemptModel(Specification):
    """A model in which an `ok` result of false is a rejection.  `step` gets such a call with the outcome `fail`."""

    def evidence_of_failure(self, operation: Operation) -> bool:
        """Return True for an attempt whose result says that it was rejected."""
        return operation.error == REJECTED


class Lock(AttemptModel):
    """A lock that rejects exactly the calls that could not succeed."""

    def pure(self, call: Call) -> bool:
        """Return True for a rejected call."""
        return call.outcome is FAIL

    def _kp_step_rejected(self, state: State, call: Call) -> State | Refusal:
        if isinstance(self.step(state, Call(call.function, call.argument, None, OK)), Refusal):
            return state
        why = "the lock is available" if call.function == "acquire" else "the lock is held"
        return Refusal(f"{why}, so this {call.function} could not be rejected")


def find_attempt_model(specification: Specification) -> AttemptModel | None:
    """Return the model, or that of each key, if it is an `AttemptModel`."""
    each = specification.each if isinstance(specification, Independent) else specification
    return each if AttemptModel in type(each).__mro__ else None  # type: ignore[return-value]


def mark_rejections(specification: Specification, operations: Sequence[Operation]) -> Sequence[Operation]:
    """Return the operations with each attempt that returned false as a failure, if the model has attempts."""
    model = find_attempt_model(specification)
    if model is None:
        return operations
    returns = getattr(model, "cas_returns", "")
    return [reject_if_false(one, returns) if one.function in ATTEMPTS else one for one in operations]


def mark_all_rejections(specification: Specification, operations: Sequence[Operation]) -> Sequence[Operation]:
    """Do as `mark_rejections` for a whole history, from which the convention of its cas results is inferred.

    Raises:
        SpecificationError: The results do not show whether some cas was rejected.
    """
    model = find_attempt_model(specification)
    if model is None:
        return operations
    return rejected(operations, returns=getattr(model, "cas_returns", ""), initial=model.initial)
