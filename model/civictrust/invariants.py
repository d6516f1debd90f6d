"""CivicTrust's properties about revocations, log entries, storage and modes.

Some check the nodes' observations during the run.  Others check the inventory taken at the end, when every node is up again.  See also
`causality.py`, `proofs.py` and `acknowledgements.py`.  Cost: a few dictionary look-ups per event.
"""

from dataclasses import dataclass, field
from typing import ClassVar, NamedTuple, cast

from ...properties.history import Complete, Event, Incident, Invoke, Observe, Outcome, Value
from ...properties.invariants.selectors import exemption_reason
from ...properties.judged import Judged
from ...properties.verdict import Evidence, Status, Verdict, flatten_items, link_events, type_line

__all__ = [
    "CORRUPTING",
    "Anchored",
    "CopiesEverywhere",
    "FilesIntact",
    "LoggedIsStored",
    "NothingPartial",
    "OnePlacePerRequest",
    "RevocationHolds",
    "RevocationIsLogged",
    "WorksAgain",
]

TEMPORARY_MODES = ("disk-error", "minority", "overloaded")
"""The modes that must end when their cause ends."""


@dataclass(frozen=True)
class RevocationHolds:
    """No node accepts a signature by a key at a log index after the key's revocation, whatever time the document claims.

    Formula: for all hosts, accepted(index, key) and revoked(key, r) imply index <= r.  Evidence: `accepted-after-revocation`.  Cost: a
    dictionary look-up per event.
    """

    name: str = "RevocationHolds"

    def start(self) -> _RevocationMonitor:
        """Return a new monitor."""
        return _RevocationMonitor(self.name)


@dataclass
class _RevocationMonitor:
    name: str
    revoked: dict[str, tuple[int, int]] = field(default_factory=dict)
    """The (index, event) of the first revocation, by key."""
    highest: dict[str, tuple[int, str, str, int]] = field(default_factory=dict)
    """The (index, request, host, event) of the highest accepted entry, by key."""

    kinds = (Observe,)
    observations = ("accepted", "revoked")

    def feed(self, event: Event) -> Verdict | None:
        if not isinstance(event, Observe):
            return None
        accepted = event.values.get("accepted")
        if isinstance(accepted, tuple):
            index, request, issuer, _ = accepted
            if index > self.highest.get(issuer, (0, "", "", 0))[0]:
                self.highest[issuer] = (index, request, event.host, event.index)
            return self._check_key(issuer)
        revoked = event.values.get("revoked")
        if isinstance(revoked, tuple):
            issuer, index = revoked
            self.revoked.setdefault(issuer, (index, event.index))
            return self._check_key(issuer)
        return None

    def _check_key(self, issuer: str) -> Verdict | None:
        cut, revocation = self.revoked.get(issuer, (None, 0))
        index, request, host, event = self.highest.get(issuer, (0, "", "", 0))
        if cut is None or index <= cut:
            return None
        reason = f"{host} accepted a signature by the key of {issuer} at log index {index}, though it was revoked at index {cut}"
        lines = (
            f"index {cut}   the key of {issuer} is revoked",
            f"index {index}   {host} accepts document {request}, signed with that key",
        )
        events = revocation, event
        evidence = Evidence("accepted-after-revocation", link_events(lines, events), (), events, (host,), items=flatten_items([request]))
        return Verdict(self.name, Status.INVALID, reason, evidence)

    def finish(self) -> Verdict:
        """Return a valid verdict, since nothing was accepted after a revocation."""
        if not self.revoked:
            return Verdict(self.name, Status.VALID, "no key was revoked")
        keys = ", ".join(sorted(self.revoked))
        return Verdict(self.name, Status.VALID, f"{keys} revoked, and no later log entry signed with a revoked key was accepted")

    def count_judged(self) -> Judged:
        """Count the revoked keys."""
        return Judged(len(self.revoked), "revoked key")


@dataclass(frozen=True)
class RevocationIsLogged:
    """Every revocation that was acknowledged to the operator is in the replicated log.

    Formula: for every (key, index) that the operator observes as `acknowledged`, some node observes `revoked` with that key and index by
    the end of the run.  Evidence: `revocation-lost`.  Cost: a dictionary look-up per event.
    """

    name: str = "RevocationIsLogged"
    judges_final_state: ClassVar[bool] = True

    def start(self) -> _AcknowledgedRevocationsMonitor:
        """Return a new monitor."""
        return _AcknowledgedRevocationsMonitor(self.name)


@dataclass
class _AcknowledgedRevocationsMonitor:
    name: str
    logged: dict[Value, Observe] = field(default_factory=dict)
    """The first observation of each logged revocation, by (key, index)."""
    reported: dict[Value, Observe] = field(default_factory=dict)

    kinds = (Observe,)
    observations = ("revoked", "acknowledged")

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Observe):
            if "revoked" in event.values:
                self.logged.setdefault(event.values["revoked"], event)
            elif "acknowledged" in event.values:
                self.reported.setdefault(event.values["acknowledged"], event)
        return None

    def finish(self) -> Verdict:
        """Return an invalid verdict if an acknowledged revocation was never logged."""
        for revocation, event in self.reported.items():
            if revocation not in self.logged:
                assert isinstance(revocation, tuple)
                key, index = revocation
                reason = f"{event.host} was told that the key {key} is revoked at log index {index}, but no node logged that revocation"
                lines = [f"{event.time:.3f} s   {event.host} is told of the revocation"]
                events = [event.index]
                for other, node in self.logged.items():
                    if isinstance(other, tuple) and other[0] == key:
                        lines.append(f"{node.time:.3f} s   {node.host} has it at log index {other[1]}")
                        events.append(node.index)
                evidence = Evidence("revocation-lost", link_events(lines, events), (), (*events[1:], event.index), (event.host,))
                return Verdict(self.name, Status.INVALID, reason, evidence)
        if not self.reported:
            return Verdict(self.name, Status.VALID, "no revocation was acknowledged")
        return Verdict(self.name, Status.VALID, f"{len(self.reported)} revocations were acknowledged, and all are in the log")

    def count_judged(self) -> Judged:
        """Count the acknowledged revocations."""
        return Judged(len(self.reported), "revocation")


@dataclass(frozen=True)
class OnePlacePerRequest:
    """Each request has at most one log entry, and each suspect document has at most one successor.

    Formula: all nodes accept a request, or a document's successor, at the same index.  That index is the one returned to the client.
    Evidence: `two-places`, `wrong-index`.  Cost: one dictionary entry per document.
    """

    name: str = "OnePlacePerRequest"

    def start(self) -> _IndexMonitor:
        """Return a new monitor."""
        return _IndexMonitor(self.name)


@dataclass
class _IndexMonitor:
    name: str
    first: dict[tuple[str, Value], tuple[Value, Observe]] = field(default_factory=dict)
    own: dict[tuple[str, tuple[str, Value]], tuple[Value, Observe]] = field(default_factory=dict)
    """Like `first`, but per host."""
    open: dict[int, str] = field(default_factory=dict)
    """The names of pending requests, by operation."""
    reported: dict[str, Complete] = field(default_factory=dict)
    """The clients' completions, by request name."""

    kinds = (Invoke, Complete, Observe)
    observations = ("accepted",)

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Invoke) and event.function == "issue" and isinstance(event.argument, tuple):
            self.open[event.operation] = f"d{event.argument[0]}"
        elif isinstance(event, Complete) and event.operation in self.open:
            request = self.open.pop(event.operation)
            if event.outcome is Outcome.OK:
                self.reported[request] = event
                return self._compare_indices(request)
        if not isinstance(event, Observe):
            return None
        accepted, replaced = event.values.get("accepted"), event.values.get("replaced")
        if not isinstance(accepted, tuple):
            return None
        index, request, _, _ = accepted
        verdict = self._check_index(("request", request), index, event)
        verdict = self._compare_indices(request) if verdict is None else verdict
        return verdict if replaced is None or verdict is not None else self._check_index(("successor of", replaced), index, event)

    def _compare_indices(self, request: str) -> Verdict | None:
        """Return an invalid verdict if the index returned to the client differs from the accepted index."""
        answer, (index, accepted) = self.reported.get(request), self.first.get(("request", request), (None, None))
        if answer is None or accepted is None or answer.result == index:
            return None
        told = f"{answer.time:.3f} s   {answer.process} is told that request {request} is at index {answer.result}"
        lines = [
            type_line(f"{accepted.time:.3f} s   {accepted.host} accepts request {request} at log index {index}", event=accepted.index),
            type_line(told, operation=answer.operation),
        ]
        if answer.index < accepted.index:
            lines.reverse()
        evidence = Evidence(
            "wrong-index", (*lines,), (answer.operation,), (accepted.index, answer.index), (accepted.host,), items=flatten_items([request])
        )
        reported = f"{answer.process} was told that request {request} is at log index {answer.result}"
        reason = f"{reported}, and {accepted.host} accepted it at {index}"
        return Verdict(self.name, Status.INVALID, reason, evidence)

    def _check_index(self, what: tuple[str, Value], index: Value, event: Observe) -> Verdict | None:
        known, earlier = self.first.setdefault(what, (index, event))
        mine = self.own.setdefault((event.host, what), (index, event))
        if known == index:
            return None
        if mine[0] != index:  # one host with both entries is stronger evidence than two hosts that differ
            known, earlier = mine
        named = f"a {'document for request' if what[0] == 'request' else what[0]} {str(what[1])[:40]}"
        lines = (
            f"{earlier.time:.3f} s   {earlier.host} accepts {named} at log index {known}",
            f"{event.time:.3f} s   {event.host} accepts {named} at log index {index}",
        )
        events = earlier.index, event.index
        evidence = Evidence("two-places", link_events(lines, events), (), events, tuple(dict.fromkeys((earlier.host, event.host))))
        other = "another" if earlier.host == event.host else f"{event.host} one"  # two hosts' logs may have diverged
        reason = f"{earlier.host} accepted {named} at log index {known}, and {other} at {index}"
        return Verdict(self.name, Status.INVALID, reason, evidence)

    def finish(self) -> Verdict:
        """Return a valid verdict, since no request had a second entry."""
        requests = sum(kind == "request" for kind, _which in self.first)
        successors = f", and so have {len(self.first) - requests} successors" if requests < len(self.first) else ""
        return Verdict(self.name, Status.VALID, f"{requests} requests have one place each{successors}")

    def count_judged(self) -> Judged:
        """Count the accepted requests."""
        return Judged(sum(kind == "request" for kind, _which in self.first), "request")


CORRUPTING = frozenset({"bit-rot", "truncated-file", "misdirected-write", "lost-fsync", "disk-swap", "disk-loss", "disk-rollback", "twin"})
"""The fault kinds that corrupt durable data."""


@dataclass(frozen=True)
class FilesIntact:
    """No node finds a damaged file unless a fault has corrupted durable data.

    Formula: a node observes `damaged` only after a fault in `CORRUPTING`.  Power loss is not such a fault: stored documents and logs must
    stay readable after it.  Evidence: `damaged-file`.  Cost: a comparison per event.
    """

    name: str = "FilesIntact"

    def start(self) -> _DamageMonitor:
        """Return a new monitor."""
        return _DamageMonitor(self.name)


@dataclass
class _DamageMonitor:
    name: str
    corrupted: str = ""
    """The kind of the first corrupting fault, or ""."""
    starts: int = 0

    kinds = (Incident, Observe)
    observations = ("damaged",)

    def feed(self, event: Event) -> Verdict | None:
        self.corrupted = self.corrupted or _corrupting_fault(event)
        if isinstance(event, Incident) and event.kind in ("start", "restart") and not self.corrupted:
            self.starts += 1
        if not isinstance(event, Observe) or "damaged" not in event.values or self.corrupted:
            return None
        damaged = event.values["damaged"]
        assert isinstance(damaged, tuple)
        file, problem = damaged
        reason = f"{event.host} could not use {str(file)[:20]}, though no fault had corrupted durable data"
        evidence = Evidence("damaged-file", (str(problem),), (), (event.index,), (event.host,))
        return Verdict(self.name, Status.INVALID, reason, evidence)

    def finish(self) -> Verdict:
        """Return a valid verdict, since no damage was unexplained."""
        return Verdict(self.name, Status.VALID, exemption_reason(self.corrupted) if self.corrupted else "every node could use its files")

    def count_judged(self) -> Judged:
        """Count the program starts before any corrupting fault, because a program reads its files when it starts."""
        return Judged(self.starts, "start")


def _corrupting_fault(event: Event) -> str:
    """Return the fault kind if `event` injects a corrupting fault, else ""."""
    fault = event.detail.get("fault") if isinstance(event, Incident) and event.kind == "strike" else None
    return str(fault) if fault in CORRUPTING else ""


@dataclass(frozen=True)
class Anchored:
    """Every issued document has a leaf in the transparency log by the end of the run.

    This liveness property assumes that the transparency log and a majority of the nodes were up for long enough.  Evidence: `not-anchored`.
    Cost: one dictionary entry per document and leaf.
    """

    name: str = "Anchored"
    judges_final_state: ClassVar[bool] = True

    def start(self) -> _AnchoredMonitor:
        """Return a new monitor."""
        return _AnchoredMonitor(self.name)


@dataclass
class _AnchoredMonitor:
    name: str
    issued: dict[str, Observe] = field(default_factory=dict)
    leaves: set[bytes] = field(default_factory=set)
    log: str = ""

    kinds = (Observe,)
    observations = ("accepted", "leaves")

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Observe):
            accepted, leaves = event.values.get("accepted"), event.values.get("leaves")
            if isinstance(accepted, tuple):
                self.issued.setdefault(str(accepted[3]), event)
            elif isinstance(leaves, tuple):
                self.log = event.host
                self.leaves.update(leaves[1])
        return None

    def finish(self) -> Verdict:
        """Return an invalid verdict if a document has no leaf."""
        if not self.log:
            return Verdict(self.name, Status.UNKNOWN, "no transparency log has published anything")
        missing = {digest: event for digest, event in self.issued.items() if bytes.fromhex(digest) not in self.leaves}
        if not missing:
            return Verdict(self.name, Status.VALID, f"all {len(self.issued)} documents have their leaf")
        digest, event = next(iter(missing.items()))
        reason = f"{len(missing)} of {len(self.issued)} issued documents have no leaf in the transparency log, such as {digest[:8]}"
        lines = (type_line(f"{event.time:.3f} s   {event.host} accepts document {digest[:8]}", event=event.index),)
        return Verdict(
            self.name, Status.INVALID, reason, Evidence("not-anchored", lines, (), (event.index,), (event.host, self.log), items=(digest,))
        )

    def count_judged(self) -> Judged:
        """Count the issued documents, or none if the transparency log published nothing."""
        return Judged(len(self.issued) if self.log else 0, "document")


@dataclass(frozen=True)
class WorksAgain:
    """No node is still in the mode `minority`, `overloaded` or `disk-error` at the end of the run.

    This is a liveness property.  It ignores `read-only` and `grace`, which last until the log or the clock is repaired.  Evidence: `mode`.
    Cost: one dictionary update per mode change.
    """

    name: str = "WorksAgain"
    judges_final_state: ClassVar[bool] = True

    def start(self) -> _ModeMonitor:
        """Return a new monitor."""
        return _ModeMonitor(self.name)


@dataclass
class _ModeMonitor:
    name: str
    reported: dict[str, Observe] = field(default_factory=dict)
    """Each node's latest `mode` observation since its last start."""
    nodes: set[str] = field(default_factory=set)

    kinds = (Incident, Observe)
    observations = ("mode", "phase")

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Incident) and event.kind == "remove" and event.host is not None:
            self.reported.pop(event.host, None)
        elif isinstance(event, Observe):
            if "mode" in event.values:
                self.reported[event.host] = event
                self.nodes.add(event.host)
            elif event.values.get("phase") == "recovery":
                self.reported.pop(event.host, None)
                self.nodes.add(event.host)
        return None

    def finish(self) -> Verdict:
        """Return an invalid verdict if a node is still in a temporary mode."""
        for host, event in self.reported.items():
            mode = event.values["mode"]
            if mode in TEMPORARY_MODES:
                reason = f"{host} has been in the mode {mode} since {event.time:.3f} s, though all faults have ended"
                lines = (type_line(f"{event.time:.3f} s   {host} reports its mode: {mode}", event=event.index),)
                return Verdict(self.name, Status.INVALID, reason, Evidence("mode", lines, (), (event.index,), (host,)))
        others = {host: event.values["mode"] for host, event in self.reported.items() if event.values["mode"] != "normal"}
        lasting = "; ".join(f"{host} is in the mode {mode}, which lasts until it is repaired" for host, mode in others.items())
        return Verdict(self.name, Status.VALID, lasting or "no node refuses to work")

    def count_judged(self) -> Judged:
        """Count the nodes whose final mode is known."""
        return Judged(len(self.nodes), "node")


@dataclass(frozen=True)
class LoggedIsStored:
    """Every document in the ledger is stored on a majority of the nodes.

    Formula: at no moment do more than half of the nodes observe the same document as `absent`.  In the inventory, every document in any
    ledger is in more than half of the stores.  Evidence: `log-without-document`.  Cost: linear in the absent documents per event, and in
    the inventory.
    """

    name: str = "LoggedIsStored"

    def start(self) -> _StoredMonitor:
        """Return a new monitor."""
        return _StoredMonitor(self.name)


@dataclass(frozen=True)
class NothingPartial:
    """No issuance is left half done: every stored document is in the log, and no intent is open.

    This liveness property is checked on the inventory, after the recovery phase.  Evidence: `document-without-log`, `open-intent`.  Cost:
    linear in the inventory.
    """

    name: str = "NothingPartial"
    judges_final_state: ClassVar[bool] = True

    def start(self) -> _PartialMonitor:
        """Return a new monitor."""
        return _PartialMonitor(self.name)


@dataclass(frozen=True)
class CopiesEverywhere:
    """At the end of the run, every node stores all the documents in its ledger, so that it can serve them as leader.

    This liveness property is checked on the inventory.  It is skipped after a corrupting fault, because the inventory itself may be the
    first to notice a damaged copy.  Evidence: `no-copy`.  Cost: linear in the inventory.
    """

    name: str = "CopiesEverywhere"
    judges_final_state: ClassVar[bool] = True

    def start(self) -> _CopiesMonitor:
        """Return a new monitor."""
        return _CopiesMonitor(self.name)


class _NodeInventory(NamedTuple):
    """One node's row of the inventory."""

    host: str
    logged: tuple[str, ...]
    stored: tuple[str, ...]
    intents: int


@dataclass
class _InventoryMonitor:
    """Base class of the monitors that check the result of the `inventory` operation."""

    name: str
    open: set[int] = field(default_factory=set)
    taken: bool = False
    documents: set[str] = field(default_factory=set)
    """The digests of the documents that were checked."""

    valid_reason: ClassVar[str]
    """The end of the reason in a valid verdict."""

    kinds: ClassVar[tuple[type[Event], ...]] = (Invoke, Complete)

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Invoke) and event.function == "inventory":
            self.open.add(event.operation)
        if not isinstance(event, Complete) or event.operation not in self.open or event.outcome is not Outcome.OK:
            return None
        assert isinstance(event.result, tuple)
        self.taken = True
        return self.check_inventory(event, [_NodeInventory(*row) for row in event.result])

    def check_inventory(self, event: Complete, nodes: list[_NodeInventory]) -> Verdict | None:
        raise NotImplementedError

    def invalid_verdict(self, kind: str, reason: str, event: Complete, node: _NodeInventory) -> Verdict:
        evidence = Evidence(kind, (f"inventory taken at {event.time:.3f} s",), (event.operation,), (event.index,), (node.host,))
        return Verdict(self.name, Status.INVALID, reason, evidence)

    def finish(self) -> Verdict:
        """Return a valid verdict if an inventory was taken, else `unknown`."""
        if not self.taken:
            return Verdict(self.name, Status.UNKNOWN, "the inventory failed" if self.open else "no inventory was taken")
        return Verdict(self.name, Status.VALID, f"in the inventory {self.valid_reason}")

    def count_judged(self) -> Judged:
        """Count the documents that were checked in the inventory."""
        return Judged(len(self.documents), "document")


@dataclass
class _StoredMonitor(_InventoryMonitor):
    absent: dict[str, Observe] = field(default_factory=dict)
    """Each node's latest report of the documents that it lacks."""
    nodes: dict[str, None] = field(default_factory=dict)
    accepted: dict[Value, tuple[Value, Observe]] = field(default_factory=dict)
    """The log index of each digest and its first acceptance."""

    valid_reason = "a majority of the nodes stores each logged document"
    kinds = (Observe, Invoke, Complete)
    observations = ("role", "accepted", "absent")

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Observe):
            if "role" in event.values:
                self.nodes[event.host] = None
            accepted = event.values.get("accepted")
            if isinstance(accepted, tuple):
                self.accepted.setdefault(accepted[3], (accepted[0], event))
            absent = event.values.get("absent")
            return self._check_absent(event, absent) if isinstance(absent, tuple) else None
        return super().feed(event)

    def _check_absent(self, event: Observe, absent: tuple[Value, ...]) -> Verdict | None:
        self.absent[event.host] = event
        for digest in absent:
            reports = [report for report in self.absent.values() if digest in cast("tuple[Value, ...]", report.values["absent"])]
            without = tuple(report.host for report in reports)
            if 2 * len(without) > len(self.nodes):
                # A damaged copy is reported as absent even if its document was never logged.
                logged, events = "", sorted(report.index for report in reports)
                if digest in self.accepted:
                    index, accepted = self.accepted[digest]
                    logged = f", which {accepted.host} accepted at log index {index}"
                    events.insert(0, accepted.index)
                reason = f"{len(without)} of {len(self.nodes)} nodes lack document {str(digest)[:8]}{logged}: {', '.join(without)}"
                lines = (type_line(f"{event.time:.3f} s   {event.host} reports that it lacks the document", event=event.index),)
                return Verdict(
                    self.name,
                    Status.INVALID,
                    reason,
                    Evidence("log-without-document", lines, (), tuple(events), without, items=flatten_items([digest])),
                )
        return None

    def check_inventory(self, event: Complete, nodes: list[_NodeInventory]) -> Verdict | None:
        stored = {node.host: frozenset(node.stored) for node in nodes}
        for node in nodes:
            self.documents.update(node.logged)
            for digest in node.logged:
                holders = [host for host, documents in stored.items() if digest in documents]
                if 2 * len(holders) <= len(nodes):
                    where = f"{len(holders)} of {len(nodes)} nodes ({', '.join(holders)})" if holders else "no node"
                    reason = f"document {digest[:8]} is in the log of {node.host}, and {where} had it in store"
                    return self.invalid_verdict("log-without-document", reason, event, node)
        return None


@dataclass
class _PartialMonitor(_InventoryMonitor):
    valid_reason = "each stored document is in the log of some node, and no intent is open"

    def check_inventory(self, event: Complete, nodes: list[_NodeInventory]) -> Verdict | None:
        logged = {digest: node.host for node in nodes for digest in node.logged}
        for node in nodes:
            self.documents.update(node.stored)
            for digest in node.stored:
                if digest not in logged:
                    reason = f"document {digest[:8]} is in the store of {node.host}, and no node has it in its log"
                    return self.invalid_verdict("document-without-log", reason, event, node)
            if node.intents:
                return self.invalid_verdict("open-intent", f"{node.host} still has {node.intents} open intents", event, node)
        return None


@dataclass
class _CopiesMonitor(_InventoryMonitor):
    corrupted: str = ""
    """The kind of the first corrupting fault, or ""."""

    valid_reason = "each node stores every document in its log"
    kinds = (Incident, Invoke, Complete)

    def feed(self, event: Event) -> Verdict | None:
        self.corrupted = self.corrupted or _corrupting_fault(event)
        return super().feed(event)

    def finish(self) -> Verdict:
        """Return a valid verdict after a corrupting fault, which skips the check.  Otherwise defer to the base class."""
        return Verdict(self.name, Status.VALID, exemption_reason(self.corrupted)) if self.corrupted else super().finish()

    def check_inventory(self, event: Complete, nodes: list[_NodeInventory]) -> Verdict | None:
        for node in [] if self.corrupted else nodes:
            stored = frozenset(node.stored)
            self.documents.update(node.logged)
            for digest in node.logged:
                if digest not in stored:
                    return self.invalid_verdict(
                        "no-copy", f"{node.host} has document {digest[:8]} in its log, and not in its store", event, node
                    )
        return None
