"""Derive from the marks of the passing search which safeguards belong to the hosts, and which runs needed each of them."""

import ast
from collections import Counter, defaultdict
from collections.abc import Sequence

from ...report.safeguards import Kind
from .finder import Need, Program, Safeguard, Scope
from .jobs import Run
from .sources import Edit

__all__ = ["Usage"]


class Usage:
    """The use of a program in some runs.  With `has_mutants`, an unused subclass of one of its classes counts as a planted bug."""

    def __init__(self, program: Program, runs: Sequence[Run], *, has_mutants: bool) -> None:
        self.runs = runs
        self._has_mutants = has_mutants
        self._hosts: defaultdict[int, defaultdict[int, set[str]]] = defaultdict(lambda: defaultdict(set))
        """The hosts that passed a mark, by the mark and the number of the schedule."""
        self._by_clients: set[int] = set()
        self._counts: Counter[int] = Counter()
        for each in runs:
            for mark in each.marks:
                if mark.is_client:
                    self._by_clients.add(mark.number)
                else:
                    self._hosts[mark.number][each.number].add(mark.host)
                    self._counts[mark.number] += 1
        entered = [scope for scope in program.scopes if self.is_passed(scope.mark)]
        self._used_sources = {scope.source for scope in entered}
        self._used_classes = {scope.owner for scope in entered}
        self._client_classes = {scope.owner for scope in program.scopes if scope.mark in self._by_clients}
        self._class_names = {scope.owner.name for scope in program.scopes if scope.owner is not None}
        self._recognized = {_identify(each) for each in program.safeguards if self.is_passed(each.mark)}

    def is_recognized(self, safeguard: Safeguard) -> bool:
        """Return False for a candidate whose expression never gave the right kind of object, anywhere in its class or module."""
        return not safeguard.is_candidate or _identify(safeguard) in self._recognized

    def is_passed(self, mark: int) -> bool:
        """Return True if a host has passed a mark in any run."""
        return self._counts[mark] > 0

    def is_hosts_code(self, scope: Scope) -> bool:
        """Return True if a host has run this code, or could with another operation or fault."""
        if self.is_passed(scope.mark):
            return True
        if scope.source not in self._used_sources or scope.mark in self._by_clients:
            return False
        if not isinstance(scope.node, ast.Module) and any(argument.arg == "client" for argument in scope.node.args.args[:2]):
            return False
        if scope.owner is None or scope.owner in self._used_classes:
            return True
        bases = {ast.unparse(base).rpartition(".")[2] for base in scope.owner.bases}
        is_planted = self._has_mutants and bool(bases & self._class_names)
        return not (is_planted or scope.owner in self._client_classes or bases & {"Scenario", "Property", "Monitor", "Fault"})

    def list_needing(self, safeguard: Safeguard) -> list[Run]:
        """Return the runs in which a safeguard may have mattered, the most promising first."""
        mark = safeguard.mark
        if safeguard.need is Need.BOTH_RESULTS:
            if not self.is_passed(mark) or not self.is_passed(safeguard.mark_if_true):
                return []
            mark = safeguard.mark if self._is_usually_true(safeguard) else safeguard.mark_if_true
        if isinstance(safeguard.scope.node, ast.Module) and mark == safeguard.scope.mark:
            return list(self.runs)  # a constant, which any function may use
        scored = []
        for each in self.runs:
            hosts = self._hosts[mark][each.number]
            if safeguard.need is Need.POWER_LOSS:
                hosts = hosts.intersection(each.unpowered)
            elif safeguard.need is Need.RESTART:
                hosts = hosts.intersection(each.restarted)
            if hosts:
                # Replicas hide the loss of one host's data, and a lock matters only under contention.
                scored.append((each.overlaps if safeguard.kind is Kind.LOCK else len(hosts), each))
        return [each for _, each in sorted(scored, key=lambda pair: -pair[0])]

    def list_replays(self, safeguard: Safeguard) -> list[Run]:
        """Return the runs that a removal may change.  Its `need` is a guess, so it only puts some of them first."""
        needing = self.list_needing(safeguard)
        if safeguard.need is Need.BOTH_RESULTS:
            return needing
        first = {each.number for each in needing}
        return needing + [each for each in self.runs if each.number not in first and self._hosts[safeguard.mark][each.number]]

    def choose_removal(self, safeguard: Safeguard) -> list[Edit]:
        """Return the edits that remove a safeguard.  A comparison keeps its usual result, because the rare one is the protection."""
        if safeguard.need is Need.BOTH_RESULTS and self._is_usually_true(safeguard):
            return safeguard.removal_if_true
        return safeguard.removal

    def _is_usually_true(self, safeguard: Safeguard) -> bool:
        if_false, if_true = self._counts[safeguard.mark], self._counts[safeguard.mark_if_true]
        return safeguard.guess if if_false == if_true else if_true > if_false


def _identify(safeguard: Safeguard) -> tuple[object, ...]:
    return safeguard.scope.source, safeguard.scope.owner, safeguard.kind, safeguard.text
