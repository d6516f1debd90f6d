"""The restore drill: take a checkpoint, start a new cluster from it on empty disks and check that cluster.

The state must match the checkpoint, every document must verify, every revocation must be present, and a new document must be issued and
anchored.  Revocations are compared with the first cluster's observations, because the checkpoint itself might lack one.
"""

from base64 import b64encode
from io import BytesIO
from typing import Self

import msgspec

from ....explore.drills import DrillError
from ....properties.history import Observe
from ....sim.record import Record
from ....sim.scenario import HOSTS
from ....sim.schedule import UPTIME, Call, Schedule
from ...raft import Snapshot
from ..checkpoint import DocumentCounts, check_documents, read_checkpoint
from ..keys import KeyRing
from ..ledger import Ledger
from .key_compromise import key_compromise
from .looks import last_answer
from .phases import DrillResult, PhasedDrill
from .restored import CHECKPOINT, RESTORED, RestoredCivicTrust
from .running import run_on
from .scenario import DrilledCivicTrust

__all__ = ["RestoreResult", "RestoreValidator"]

TAKEN = 6.0
"""Seconds after the theft at which the checkpoint is taken."""

FRESH = 900_001
"""The document that the restored cluster is asked to issue."""


class RestoreResult(DrillResult, frozen=True, kw_only=True):
    """The result of `RestoreValidator`.  `report` describes the original cluster, and `schedule` is the restored cluster's.

    `checkpoint_index` is the last log index in the checkpoint.  `verified` counts the documents that were checked.  `revocations` counts
    the revocations in the restored ledger.
    """

    checkpoint_matches: bool
    checkpoint_index: int
    verified: int
    valid: int
    revoked: int
    suspect: int
    invalid: int
    registry_intact: bool
    revocations: int
    issuance: bool
    anchoring: bool


class RestoreValidator(PhasedDrill):
    """A drill that issues documents, revokes a stolen key, takes a checkpoint, restores it on empty hosts and checks the result.

    Only `wait_and_verify` runs anything.  The other methods add phases to the plan::

        result = RestoreValidator().start_issuance(50).take_checkpoint().wait_and_verify(10)
    """

    _taken = False

    def take_checkpoint(self) -> Self:
        """Plan phase 2: take a checkpoint after documents were issued and a key was revoked."""
        self._taken = True
        return self._record_phase_call("take_checkpoint()")

    def wait_and_verify(self, timeout: float = 10.0) -> RestoreResult:
        """Run the plan, restore the checkpoint and return the result.  The new cluster has `timeout` seconds to anchor a document.

        Raises:
            DrillError: A required phase was not planned, or the first cluster gave no checkpoint.
        """
        drill = key_compromise("registry") if self._taken else None
        about = "Documents are issued, a key is stolen and revoked, and a checkpoint is taken, with which another cluster begins."
        then = () if drill is None else (*drill.then, Call(TAKEN, "", "checkpoint"))
        drill = drill and msgspec.structs.replace(drill, name="restore", about=about, then=then)
        before, report, _ = self._run_plan(drill, "take_checkpoint()", timeout)
        taken = last_answer(before, "checkpoint")
        if taken is None or not isinstance(taken.result, bytes):
            raise DrillError("the cluster gave no checkpoint, so there is nothing to restore: no checkpoint request succeeded")
        schedule = _restore_schedule(taken.result, self.nodes, self.seed, timeout)
        after = run_on(schedule, RestoredCivicTrust, None if self.real is None else self.real / "restored")
        return _validate_restore(
            before, after, taken.result, schedule, DrillResult(passed=True, reason="", report=report, schedule=schedule)
        )


def _restore_schedule(checkpoint: bytes, nodes: int, seed: int, timeout: float) -> Schedule:
    settings = {name: values[0] for name, values in RestoredCivicTrust.settings.items()}
    settings |= {CHECKPOINT: b64encode(checkpoint).decode(), HOSTS: nodes}
    calls = (
        Call(1.0, "c1", "checkpoint"),
        Call(1.5, "c2", "issue", {"document": FRESH, "issuer": "registry"}),
        Call(1.6, "c3", "anchored", {"document": FRESH, "within": timeout}),
        Call(1.6 + timeout, "c1", "statuses"),
    )
    return Schedule(RESTORED, seed, calls, settings=settings, uptime=UPTIME)


def _validate_restore(before: Record, after: Record, checkpoint: bytes, schedule: Schedule, first: DrillResult) -> RestoreResult:
    taken, _ = read_checkpoint(BytesIO(checkpoint))
    states: dict[str, object] = {}
    for one in after.history:
        if isinstance(one, Observe) and "state_hash" in one.values:
            states.setdefault(one.host, one.values["state_hash"])
    matches = bool(states) and set(states.values()) == {taken.state_hash}
    standing, ledger = _verify_restored(after)
    said = (event.values.get("revoked") for event in before.history if isinstance(event, Observe))
    promised = {str(pair[0]): pair[1] for pair in said if isinstance(pair, tuple)}
    known = {} if ledger is None else ledger.revocations
    lacking = sorted(key for key, index in promised.items() if known.get(key) != index)
    issued, anchored = last_answer(after, "issue"), last_answer(after, "anchored")
    wrong = [
        ("the first cluster failed", bool(first.report.evidence), first.report.reason),
        ("the state is not the checkpoint's", not matches, f"{taken.state_hash} became {sorted(map(str, set(states.values())))}"),
        ("documents do not verify", ledger is None or bool(standing.problem), standing.problem or "the restored cluster gave none"),
        ("revocations are missing", bool(lacking), ", ".join(lacking)),
        ("no new document is issued", issued is None, "the restored cluster did not answer"),
        ("a new document is not anchored", anchored is None, "there is no receipt"),
    ]
    reason = next((f"{what}: {why}" for what, is_wrong, why in wrong if is_wrong), "")
    return RestoreResult(
        passed=not reason,
        reason=reason,
        report=first.report,
        schedule=schedule,
        checkpoint_matches=matches,
        checkpoint_index=taken.index,
        verified=standing.verified,
        valid=standing.valid,
        revoked=standing.revoked,
        suspect=standing.suspect,
        invalid=standing.invalid + standing.missing,
        registry_intact=ledger is not None and not lacking,
        revocations=len(known),
        issuance=issued is not None,
        anchoring=anchored is not None,
    )


def _verify_restored(after: Record) -> tuple[DocumentCounts, Ledger | None]:
    """Verify the restored cluster's documents from a new checkpoint of it.  Return the counts and its ledger."""
    given = last_answer(after, "checkpoint")
    if given is None or not isinstance(given.result, bytes):
        return DocumentCounts(), None
    checkpoint, documents = read_checkpoint(BytesIO(given.result))
    ledger = Ledger.load(KeyRing(tuple(DrilledCivicTrust.keys)).public, Snapshot.decode(checkpoint.state).data)
    return check_documents(documents, ledger), ledger
