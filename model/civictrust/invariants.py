"""What must hold of CivicTrust in particular.

Some are folds over what nodes say of themselves while they run; others look at the inventory that the run takes at its end, when every
node is up again.  `proofs.py` has those that look at documents.  Cost: a few dictionary look-ups per event.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import ClassVar, NamedTuple

from ...properties.history import Complete, Event, Incident, Invoke, Observe, Outcome, Value
from ...properties.invariants.selectors import excused
from ...properties.verdict import Evidence, Status, Verdict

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

PASSING = ("disk-error", "minority", "overloaded")
"""Modes that end with what caused them."""


@dataclass(frozen=True)
class RevocationHolds:
    """From a key's revocation on, by place in the log, no node accepts a signature by it, whatever time the signature claims.

    Formula: for all hosts, accepted(index, key) and revoked(key, r) imply index <= r.  Evidence: `accepted-after-revocation`.  Cost: a
    dictionary look-up per event.
    """

    name: str = "RevocationHolds"

    def start(self) -> _RevocationMonitor:
        """A fresh monitor."""
        return _RevocationMonitor(self.name)


@dataclass
class _RevocationMonitor:
    name: str
    revoked: dict[str, int] = field(default_factory=dict)
    highest: dict[str, tuple[int, str, str, int]] = field(default_factory=dict)
    """Per key the accepted entry with the highest index: (index, request, host, event)."""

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
            return self._judge(issuer)
        revoked = event.values.get("revoked")
        if isinstance(revoked, tuple):
            issuer, index = revoked
            self.revoked.setdefault(issuer, index)
            return self._judge(issuer)
        return None

    def _judge(self, issuer: str) -> Verdict | None:
        cut = self.revoked.get(issuer)
        index, request, host, event = self.highest.get(issuer, (0, "", "", 0))
        if cut is None or index <= cut:
            return None
        reason = f"{host} accepted a signature by the key of {issuer} at log index {index}, though it was revoked at index {cut}"
        lines = (
            f"index {cut}   the key of {issuer} is revoked",
            f"index {index}   {host} accepts document {request}, signed with that key",
        )
        return Verdict(self.name, Status.INVALID, reason, Evidence("accepted-after-revocation", lines, (), (event,), (host,)))

    def finish(self) -> Verdict:
        """Valid: nothing was accepted too late."""
        if not self.revoked:
            return Verdict(self.name, Status.VALID, "no key was revoked")
        keys = ", ".join(sorted(self.revoked))
        return Verdict(self.name, Status.VALID, f"{keys} revoked, and nothing signed with it was accepted at a later place in the log")


@dataclass(frozen=True)
class RevocationIsLogged:
    """A revocation that the operator was told is done stands in the log.

    Formula: for every (key, index) that the operator observes as `acknowledged`, some node has observed `revoked` with that key and
    index by the end of the run.  Evidence: `revocation-lost`.  Cost: a dictionary look-up per event.
    """

    name: str = "RevocationIsLogged"

    def start(self) -> _AcknowledgedRevocations:
        """A fresh monitor."""
        return _AcknowledgedRevocations(self.name)


@dataclass
class _AcknowledgedRevocations:
    name: str
    logged: dict[Value, Observe] = field(default_factory=dict)
    """By key and index, the first node that had it."""
    told: dict[Value, Observe] = field(default_factory=dict)

    kinds = (Observe,)
    observations = ("revoked", "acknowledged")

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Observe):
            if "revoked" in event.values:
                self.logged.setdefault(event.values["revoked"], event)
            elif "acknowledged" in event.values:
                self.told.setdefault(event.values["acknowledged"], event)
        return None

    def finish(self) -> Verdict:
        """Invalid if one is missing."""
        for revocation, event in self.told.items():
            if revocation not in self.logged:
                assert isinstance(revocation, tuple)
                key, index = revocation
                reason = f"{event.host} was told that the key {key} is revoked at log index {index}, and no node has told of such an entry"
                lines = [f"{event.time:.3f} s   {event.host} is told of the revocation"]
                for other, node in self.logged.items():
                    if isinstance(other, tuple) and other[0] == key:
                        lines.append(f"{node.time:.3f} s   {node.host} has it at log index {other[1]}")
                return Verdict(self.name, Status.INVALID, reason, Evidence("revocation-lost", (*lines,), (), (event.index,), (event.host,)))
        if not self.told:
            return Verdict(self.name, Status.VALID, "no revocation was acknowledged")
        return Verdict(self.name, Status.VALID, f"{len(self.told)} revocations were acknowledged, and all are in the log")


@dataclass(frozen=True)
class OnePlacePerRequest:
    """A request has one document, at one place in the log; so has a suspect document one successor.

    Formula: nodes that accept documents for the same request, or in place of the same suspect document, accept them at the same index,
    which is the one that the client was told.  Evidence: `two-places`, `wrong-index`.  Cost: one dictionary entry per document.
    """

    name: str = "OnePlacePerRequest"

    def start(self) -> _Places:
        """A fresh monitor."""
        return _Places(self.name)


@dataclass
class _Places:
    name: str
    first: dict[tuple[str, Value], tuple[Value, Observe]] = field(default_factory=dict)
    own: dict[tuple[str, tuple[str, Value]], tuple[Value, Observe]] = field(default_factory=dict)
    """The same for each host."""
    open: dict[int, str] = field(default_factory=dict)
    """Requests under way, by operation."""
    told: dict[str, Complete] = field(default_factory=dict)
    """What clients were told, by request."""

    kinds = (Invoke, Complete, Observe)
    observations = ("accepted",)

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Invoke) and event.function == "issue" and isinstance(event.argument, tuple):
            self.open[event.operation] = f"d{event.argument[0]}"
        elif isinstance(event, Complete) and event.operation in self.open:
            request = self.open.pop(event.operation)
            if event.outcome is Outcome.OK:
                self.told[request] = event
                return self._compare(request)
        if not isinstance(event, Observe):
            return None
        accepted, replaced = event.values.get("accepted"), event.values.get("replaced")
        if not isinstance(accepted, tuple):
            return None
        index, request, _, _ = accepted
        verdict = self._place(("request", request), index, event)
        verdict = self._compare(request) if verdict is None else verdict
        return verdict if replaced is None or verdict is not None else self._place(("successor of", replaced), index, event)

    def _compare(self, request: str) -> Verdict | None:
        """Whether a request stands where its client was told."""
        answer, (index, accepted) = self.told.get(request), self.first.get(("request", request), (None, None))
        if answer is None or accepted is None or answer.result == index:
            return None
        lines = [
            f"{accepted.time:.3f} s   {accepted.host} accepts request {request} at log index {index}",
            f"{answer.time:.3f} s   {answer.process} is told that request {request} stands at {answer.result}",
        ]
        if answer.index < accepted.index:
            lines.reverse()
        evidence = Evidence("wrong-index", (*lines,), (answer.operation,), (accepted.index, answer.index), (accepted.host,))
        told = f"{answer.process} was told that request {request} stands at log index {answer.result}"
        reason = f"{told}, and {accepted.host} accepted it at {index}"
        return Verdict(self.name, Status.INVALID, reason, evidence)

    def _place(self, what: tuple[str, Value], index: Value, event: Observe) -> Verdict | None:
        known, earlier = self.first.setdefault(what, (index, event))
        mine = self.own.setdefault((event.host, what), (index, event))
        if known == index:
            return None
        if mine[0] != index:  # a host that has both says more than two that differ
            known, earlier = mine
        named = f"a {'document for request' if what[0] == 'request' else what[0]} {str(what[1])[:40]}"
        lines = (
            f"{earlier.time:.3f} s   {earlier.host} accepts {named} at log index {known}",
            f"{event.time:.3f} s   {event.host} accepts {named} at log index {index}",
        )
        evidence = Evidence("two-places", lines, (), (earlier.index, event.index), tuple(dict.fromkeys((earlier.host, event.host))))
        other = "another" if earlier.host == event.host else f"{event.host} one"  # then their logs may differ
        reason = f"{earlier.host} accepted {named} at log index {known}, and {other} at {index}"
        return Verdict(self.name, Status.INVALID, reason, evidence)

    def finish(self) -> Verdict:
        """Valid: there was no second one."""
        requests = sum(kind == "request" for kind, _which in self.first)
        successors = f", and so have {len(self.first) - requests} successors" if requests < len(self.first) else ""
        return Verdict(self.name, Status.VALID, f"{requests} requests have one place each{successors}")


CORRUPTING = frozenset({"bit-rot", "truncated-file", "misdirected-write", "lost-fsync", "disk-swap", "disk-loss"})
"""Kinds of fault that damage what was durable."""


@dataclass(frozen=True)
class FilesIntact:
    """Every node can use its files unless a disk was made to damage them.

    Formula: a node observes `damaged`, a file and what is wrong with it, only after a fault that corrupts what is durable.  A power loss is
    none: a name in the store stands for a whole document, and a log can be read, whatever was lost.  Evidence: `damaged-file`.  Cost: a
    comparison per event.
    """

    name: str = "FilesIntact"

    def start(self) -> _Damage:
        """A fresh monitor."""
        return _Damage(self.name)


@dataclass
class _Damage:
    name: str
    corrupted: str = ""
    """The first fault that damaged what was durable."""

    kinds = (Incident, Observe)
    observations = ("damaged",)

    def feed(self, event: Event) -> Verdict | None:
        self.corrupted = self.corrupted or _corrupting(event)
        if not isinstance(event, Observe) or "damaged" not in event.values or self.corrupted:
            return None
        damaged = event.values["damaged"]
        assert isinstance(damaged, tuple)
        file, problem = damaged
        reason = f"{event.host} could not use {str(file)[:20]}, though no fault had damaged what was durable"
        evidence = Evidence("damaged-file", (str(problem),), (), (event.index,), (event.host,))
        return Verdict(self.name, Status.INVALID, reason, evidence)

    def finish(self) -> Verdict:
        """Valid: none was."""
        return Verdict(self.name, Status.VALID, excused(self.corrupted) if self.corrupted else "every node could use its files")


def _corrupting(event: Event) -> str:
    """The kind of fault that damages with this event what was durable; empty if none does."""
    fault = event.detail.get("fault") if isinstance(event, Incident) and event.kind == "strike" else None
    return str(fault) if fault in CORRUPTING else ""


@dataclass(frozen=True)
class Anchored:
    """Every issued document has its leaf in the transparency log when the run is over.

    A liveness property: the log was up, and a majority of the nodes, for bounded time.  Evidence: `not-anchored`.  Cost: one
    dictionary entry per document and leaf.
    """

    name: str = "Anchored"

    def start(self) -> _Leaves:
        """A fresh monitor."""
        return _Leaves(self.name)


@dataclass
class _Leaves:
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
        """Invalid if a document has no leaf."""
        if not self.log:
            return Verdict(self.name, Status.UNKNOWN, "no transparency log has published anything")
        missing = {digest: event for digest, event in self.issued.items() if bytes.fromhex(digest) not in self.leaves}
        if not missing:
            return Verdict(self.name, Status.VALID, f"all {len(self.issued)} documents have their leaf")
        digest, event = next(iter(missing.items()))
        reason = f"{len(missing)} of {len(self.issued)} issued documents have no leaf in the transparency log, {digest[:8]} for one"
        lines = (f"{event.time:.3f} s   {event.host} accepts document {digest[:8]}",)
        return Verdict(self.name, Status.INVALID, reason, Evidence("not-anchored", lines, (), (event.index,), (event.host, self.log)))


@dataclass(frozen=True)
class WorksAgain:
    """In the end no node refuses to work for a reason that is gone: for want of a majority or of memory, or because its disk failed.

    A liveness property.  A damaged log and a wrong clock last until somebody mends them, so nothing is said of these modes.  Evidence:
    `mode`.  Cost: one look at each mode that is told.
    """

    name: str = "WorksAgain"

    def start(self) -> _Modes:
        """A fresh monitor."""
        return _Modes(self.name)


@dataclass
class _Modes:
    name: str
    told: dict[str, Observe] = field(default_factory=dict)
    """By node, what it said last of its mode since it was started."""

    kinds = (Observe,)
    observations = ("mode", "phase")

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Observe):
            if "mode" in event.values:
                self.told[event.host] = event
            elif event.values.get("phase") == "recovery":
                self.told.pop(event.host, None)
        return None

    def finish(self) -> Verdict:
        """Invalid if a node is in a mode that should have ended."""
        for host, event in self.told.items():
            mode = event.values["mode"]
            if mode in PASSING:
                reason = f"{host} has been in the mode {mode} since {event.time:.3f} s, though all faults have ended"
                lines = (f"{event.time:.3f} s   {host} tells its mode: {mode}",)
                return Verdict(self.name, Status.INVALID, reason, Evidence("mode", lines, (), (event.index,), (host,)))
        others = {host: event.values["mode"] for host, event in self.told.items() if event.values["mode"] != "normal"}
        lasting = "; ".join(f"{host} is in the mode {mode}, which lasts until somebody mends it" for host, mode in others.items())
        return Verdict(self.name, Status.VALID, lasting or "no node refuses to work")


@dataclass(frozen=True)
class LoggedIsStored:
    """What the log speaks of is there: a majority of nodes has every document of the ledger.

    Formula: at no moment do more than half of the nodes lack the same document (they observe `absent`), and in the inventory the nodes
    whose store holds a document that is in any ledger are more than half.  Evidence: `log-without-document`.  Cost: one look at what
    nodes lack.
    """

    name: str = "LoggedIsStored"

    def start(self) -> _StoredMonitor:
        """A fresh monitor."""
        return _StoredMonitor(self.name)


@dataclass(frozen=True)
class NothingPartial:
    """No issuance is left half done: every stored document has its place in the log, and no intent is open.

    Judged on the inventory, after recovery had bounded time in which a majority was up; so it is a liveness property.  Evidence:
    `document-without-log`, `open-intent`.  Cost: linear in the inventory.
    """

    name: str = "NothingPartial"

    def start(self) -> _PartialMonitor:
        """A fresh monitor."""
        return _PartialMonitor(self.name)


@dataclass(frozen=True)
class CopiesEverywhere:
    """In the end every node has the documents that its log speaks of, so that any of them can show them when it leads.

    A liveness property, judged on the inventory: who was down gets what it lacks.  Nothing is demanded after a fault that damages what was
    durable, since a damaged copy may be noticed by the inventory only.  Evidence: `no-copy`.  Cost: linear in the inventory.
    """

    name: str = "CopiesEverywhere"

    def start(self) -> _CopiesMonitor:
        """A fresh monitor."""
        return _CopiesMonitor(self.name)


class _Holdings(NamedTuple):
    """One node's row of the inventory."""

    host: str
    logged: tuple[str, ...]
    stored: tuple[str, ...]
    intents: int


@dataclass
class _InventoryMonitor:
    """Waits for the inventory."""

    name: str
    open: set[int] = field(default_factory=set)
    taken: bool = False

    orderly: ClassVar[str]
    """What is true of an inventory with which nothing is wrong."""

    kinds: ClassVar[tuple[type[Event], ...]] = (Invoke, Complete)

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Invoke) and event.function == "inventory":
            self.open.add(event.operation)
        if not isinstance(event, Complete) or event.operation not in self.open or event.outcome is not Outcome.OK:
            return None
        assert isinstance(event.result, tuple)
        self.taken = True
        return self.judge(event, [_Holdings(*row) for row in event.result])

    def judge(self, event: Complete, nodes: list[_Holdings]) -> Verdict | None:
        raise NotImplementedError

    def invalid(self, kind: str, reason: str, event: Complete, node: _Holdings) -> Verdict:
        evidence = Evidence(kind, (f"inventory taken at {event.time:.3f} s",), (event.operation,), (event.index,), (node.host,))
        return Verdict(self.name, Status.INVALID, reason, evidence)

    def finish(self) -> Verdict:
        """Valid if an inventory was taken."""
        if not self.taken:
            return Verdict(self.name, Status.UNKNOWN, "the inventory failed" if self.open else "no inventory was taken")
        return Verdict(self.name, Status.VALID, f"in the inventory {self.orderly}")


@dataclass
class _StoredMonitor(_InventoryMonitor):
    absent: dict[str, tuple[Value, ...]] = field(default_factory=dict)
    nodes: dict[str, None] = field(default_factory=dict)
    accepted: dict[Value, tuple[Value, str]] = field(default_factory=dict)
    """By digest, where a document stands in the log, and the first node that had it there."""

    orderly = "a majority of the nodes stores each document that a log speaks of"
    kinds = (Observe, Invoke, Complete)
    observations = ("role", "accepted", "absent")

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Observe):
            if "role" in event.values:
                self.nodes[event.host] = None
            accepted = event.values.get("accepted")
            if isinstance(accepted, tuple):
                self.accepted.setdefault(accepted[3], (accepted[0], event.host))
            absent = event.values.get("absent")
            return self._lacking(event, absent) if isinstance(absent, tuple) else None
        return super().feed(event)

    def _lacking(self, event: Observe, absent: tuple[Value, ...]) -> Verdict | None:
        self.absent[event.host] = absent
        for digest in absent:
            without = tuple(host for host, digests in self.absent.items() if digest in digests)
            if 2 * len(without) > len(self.nodes):
                # A copy that was found damaged is missed as well, whether the log speaks of it or not.
                index, host = self.accepted.get(digest, (None, ""))
                logged = "" if index is None else f", which {host} accepted at log index {index}"
                reason = f"{len(without)} of {len(self.nodes)} nodes lack document {str(digest)[:8]}{logged}: {', '.join(without)}"
                lines = (f"{event.time:.3f} s   {event.host} tells that it lacks it",)
                return Verdict(self.name, Status.INVALID, reason, Evidence("log-without-document", lines, (), (event.index,), without))
        return None

    def judge(self, event: Complete, nodes: list[_Holdings]) -> Verdict | None:
        stored = {node.host: frozenset(node.stored) for node in nodes}
        for node in nodes:
            for digest in node.logged:
                holders = [host for host, documents in stored.items() if digest in documents]
                if 2 * len(holders) <= len(nodes):
                    where = f"{len(holders)} of {len(nodes)} nodes ({', '.join(holders)})" if holders else "no node"
                    reason = f"document {digest[:8]} is in the log of {node.host}, and {where} had it in store"
                    return self.invalid("log-without-document", reason, event, node)
        return None


@dataclass
class _PartialMonitor(_InventoryMonitor):
    orderly = "each stored document is in the log of some node, and no intent is open"

    def judge(self, event: Complete, nodes: list[_Holdings]) -> Verdict | None:
        logged = {digest: node.host for node in nodes for digest in node.logged}
        for node in nodes:
            for digest in node.stored:
                if digest not in logged:
                    reason = f"document {digest[:8]} is in the store of {node.host}, and no node has it in its log"
                    return self.invalid("document-without-log", reason, event, node)
            if node.intents:
                return self.invalid("open-intent", f"{node.host} still has {node.intents} open intents", event, node)
        return None


@dataclass
class _CopiesMonitor(_InventoryMonitor):
    corrupted: str = ""
    """The first fault that damaged what was durable."""

    orderly = "each node stores the documents that its log speaks of"
    kinds = (Incident, Invoke, Complete)

    def feed(self, event: Event) -> Verdict | None:
        self.corrupted = self.corrupted or _corrupting(event)
        return super().feed(event)

    def finish(self) -> Verdict:
        """Valid as well if nothing was demanded."""
        return Verdict(self.name, Status.VALID, excused(self.corrupted)) if self.corrupted else super().finish()

    def judge(self, event: Complete, nodes: list[_Holdings]) -> Verdict | None:
        for node in [] if self.corrupted else nodes:
            stored = frozenset(node.stored)
            for digest in node.logged:
                if digest not in stored:
                    return self.invalid("no-copy", f"{node.host} has document {digest[:8]} in its log, and not in its store", event, node)
        return None
