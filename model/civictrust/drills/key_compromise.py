"""The key-compromise drill: a signing key is stolen and used, and the operator follows the runbook."""

from collections.abc import Callable
from typing import Self

import msgspec

from ....explore.drills import Drill, DrillError
from ....properties.history import Observe
from ....sim.faults import CompromiseKey, Kill
from ....sim.record import Record
from ....sim.schedule import Action, Call, Inject
from ..document import DocumentVerdict
from .failures import ToldAgain
from .looks import last_answer
from .phases import DrillResult, PhasedDrill
from .scenario import LOAD, REFERENCE, DrilledCivicTrust
from .signs import Accepted, Revoked

__all__ = ["KEY_COMPROMISE", "KeyCompromiseResult", "KeyCompromiseRunbook"]

NOTICED = 1.0
"""The default time between the theft and its discovery, in seconds."""

INTERRUPTED = 0.015
"""Seconds after the discovery at which an interrupted operator is killed, early in the runbook."""

LOOKS = (3.0, 4.5)
"""Seconds after the discovery at which the documents' verdicts are read."""


class _VerdictCounts(msgspec.Struct, frozen=True):
    """The numbers of valid and suspect documents of the stolen key."""

    valid: int
    suspect: int


def _count_verdicts(record: Record) -> _VerdictCounts | None:
    look = last_answer(record, "documents")
    if look is None or not isinstance(look.result, tuple):
        return None
    verdicts = [row[4] for row in look.result]
    return _VerdictCounts(verdicts.count(DocumentVerdict.VALID), verdicts.count(DocumentVerdict.SUSPECT))


def _find_first_acceptance(record: Record, key: str) -> tuple[float, int] | None:
    """Return the time and log index of the first accepted document signed with `key`, or None."""
    for one in record.history:
        accepted = one.values.get("accepted") if isinstance(one, Observe) else None
        if isinstance(accepted, tuple) and accepted[2] == key:
            return one.time, accepted[0]
    return None


def _find_revocation(record: Record, key: str) -> tuple[float, int] | None:
    """Return the time and log index of the key's revocation, or None."""
    for one in record.history:
        revoked = one.values.get("revoked") if isinstance(one, Observe) else None
        if isinstance(revoked, tuple) and revoked[0] == key:
            return one.time, revoked[1]
    return None


def _make_revocation_check(issuer: str) -> Callable[[Record], str | None]:
    def describe_late_signature(record: Record) -> str | None:
        """Return a failure message if the key was not revoked or signed a document after its revocation."""
        cut = _find_revocation(record, issuer)
        if cut is None:
            return "it was never revoked"
        for one in record.history:
            accepted = one.values.get("accepted") if isinstance(one, Observe) else None
            if isinstance(accepted, tuple) and accepted[2] == issuer and accepted[0] > cut[1]:
                return f"{one.host if isinstance(one, Observe) else ''} accepted {accepted[1]} at log index {accepted[0]}, after {cut[1]}"
        return None

    return describe_late_signature


def _check_flagged(record: Record) -> str | None:
    """Return a failure message unless the stolen key has both valid and suspect documents."""
    rows = _count_verdicts(record)
    if rows is None:
        return "the documents' verdicts could not be read"
    return None if rows.suspect and rows.valid else f"{rows.valid} are valid and {rows.suspect} suspect"


def key_compromise(issuer: str, noticed: float = NOTICED, *, interrupted: bool = False) -> Drill:
    """Return the drill that steals an issuer's first key.  `interrupted` kills the operator in the middle of the runbook."""
    then: list[Action] = [Call(noticed + at, "", "documents", {"issuer": issuer}) for at in LOOKS]
    if interrupted:
        then.append(Inject(noticed + INTERRUPTED, Kill(target="operator", duration=0.3)))
        then.append(Inject(noticed + 1.0, ToldAgain(issuer=issuer)))
    return Drill(
        "key-compromise",
        CompromiseKey(issuer=issuer, duration=noticed),
        expected="the key is revoked",
        sign=Revoked(issuer),
        recovery=Accepted(f"{issuer}-2"),
        then=tuple(then),
        load=LOAD,
        about=f"The key of {issuer} is stolen and used; it is noticed after {noticed:g} s, and the operator follows the runbook.",
        checks={
            "the stolen key signs nothing behind its revocation": _make_revocation_check(issuer),
            "earlier documents stay valid, later ones are suspect": _check_flagged,
        },
        variant=REFERENCE,
    )


KEY_COMPROMISE = key_compromise("registry")


class KeyCompromiseResult(DrillResult, frozen=True, kw_only=True):
    """The result of `KeyCompromiseRunbook`.  Times are seconds since the start of the run, or None if the step was not reached.

    `flagged` and `still_valid` count the old key's suspect and valid documents.  `completed` is True if every step of the runbook ran.
    """

    stolen: float | None
    detected: float | None
    revoked: float | None
    new_key_active: float | None
    old_key: str
    new_key: str
    flagged: int
    still_valid: int
    completed: bool


class KeyCompromiseRunbook(PhasedDrill):
    """A drill that steals an issuer's key, revokes and replaces it, and checks the verdicts of its documents.

    Only `wait_and_verify` runs anything.  The other methods add phases to the plan::

        drill = KeyCompromiseRunbook().start_issuance(50).steal_key("registry")
        result = drill.notice(after=1.0).wait_and_verify(10)

    Add `interrupt()` to kill the operator midway and have the runbook start over.
    """

    _issuer = ""
    _noticed = NOTICED
    _interrupted = False

    def steal_key(self, issuer: str) -> Self:
        """Plan phase 2: a thief obtains the issuer's key and signs documents with it.

        Raises:
            DrillError: The issuer does not exist.
        """
        if issuer not in DrilledCivicTrust.keys:
            raise DrillError(f"there is no issuer {issuer!r}; there are {', '.join(DrilledCivicTrust.keys)}")
        self._issuer = issuer
        return self._record_phase_call(f"steal_key({issuer!r})")

    def notice(self, after: float = NOTICED) -> Self:
        """Plan phase 3: the operator learns of the theft `after` seconds later and starts the runbook."""
        self._noticed = after
        return self._record_phase_call(f"notice({after!r})")

    def interrupt(self) -> Self:
        """Plan to kill the operator during the runbook and to notify it again afterwards."""
        self._interrupted = True
        return self._record_phase_call("interrupt()")

    def wait_and_verify(self, timeout: float = 10.0) -> KeyCompromiseResult:
        """Run the plan and return the result.  The issuer must sign with a new key within `timeout` seconds of the theft.

        Raises:
            DrillError: A required phase was not planned.
        """
        drill = key_compromise(self._issuer, self._noticed, interrupted=self._interrupted) if self._issuer else None
        drill = drill and msgspec.structs.replace(drill, within=timeout)
        record, report, schedule = self._run_plan(drill, "steal_key(issuer)", timeout)
        stolen, new_key = report.at("injected"), f"{self._issuer}-2"
        revoked, renewed, rows = _find_revocation(record, self._issuer), _find_first_acceptance(record, new_key), _count_verdicts(record)
        return KeyCompromiseResult(
            passed=report.verdict == "passed",
            reason=report.reason,
            report=report,
            schedule=schedule,
            stolen=stolen,
            detected=None if stolen is None else stolen + self._noticed,
            revoked=None if revoked is None else revoked[0],
            new_key_active=None if renewed is None else renewed[0],
            old_key=self._issuer,
            new_key=new_key if renewed is not None else "",
            flagged=rows.suspect if rows is not None else 0,
            still_valid=rows.valid if rows is not None else 0,
            completed=revoked is not None and renewed is not None and rows is not None,
        )
