"""The command line's client for a cluster.  It sends a request to the leader, to one process or to all of them.

Requests are idempotent, so the client retries them on other nodes until one gives a final answer.
"""

from argparse import Namespace
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from time import monotonic, sleep
from typing import Any

import msgspec

from ....properties.history import Value
from ....real.service.auth import Signer
from ....real.service.client import NoAnswerError, RefusedError, ServiceConnection, UnreachableError
from ....real.service.host import SERVICE
from .epochs import describe_remedy, read_required_epoch
from .errors import UnknownOutcomeError
from .installation import CLUSTER, LOG, OPERATOR, Cluster, Operator, parse_address, read
from .output import rows_of

__all__ = ["Asked", "Client", "find_members"]

ATTEMPT = 3.0
"""Seconds to wait for one node's reply."""

LOCAL = 1.0
"""Seconds to wait for a connection or a status reply."""

PAUSE = 0.05
"""Seconds between two attempts."""

BATCH = 64
"""Maximum number of documents fetched per request."""

Asked = Mapping[str, Value | Exception]
"""Each process's reply or error, by name."""


class Client:
    """A client for the cluster that the command-line options select."""

    def __init__(self, options: Namespace) -> None:
        self._options = options
        self.cluster = read(options.cluster / CLUSTER, Cluster)
        self.epoch = read_required_epoch(options.cluster)
        """The epoch of the last restore from this folder, or 0."""
        self._timeout = options.timeout
        self._signer: Signer | None = None

    def skip_non_members(self, *, keep_running: bool = False) -> list[str]:
        """Stop asking the nodes that the leader does not list, and return their names.

        A running node may be about to rejoin.  It is skipped only if it was removed or not yet added, and never with `keep_running`.
        """
        answers = self.request_from_each(("status",))
        # The ledger also knows the changes whose reply was lost, and the changes by other operators.
        changes = {**self.cluster.member_changes, **dict(_find_leader_status(answers).get("choices", ()))}
        removed = [name for name, member in changes.items() if not member]
        members = find_members(answers) or [name for name in answers if name not in removed]
        gone = [name for name, answer in answers.items() if isinstance(answer, Exception)]
        if not keep_running:
            gone += removed
            gone += [name for name in self.cluster.spares if name not in changes]
        skipped = [name for name in answers if name in gone and name not in members]
        if len(skipped) == len(answers):
            return []
        nodes = {name: address for name, address in self.cluster.nodes.items() if name not in skipped}
        self.cluster = msgspec.structs.replace(self.cluster, nodes=nodes)
        return skipped

    def load_signer(self) -> Signer:
        """Load the operator's key, which signs requests."""
        if self._signer is None:
            operator = read(self._options.key or self._options.cluster / OPERATOR, Operator)
            self._signer = Signer(operator.name, bytes.fromhex(operator.secret))
        return self._signer

    def _create_connection(self, name: str, signer: Signer | None, timeout: float) -> ServiceConnection:
        address = self.cluster.log if name == LOG else self.cluster.nodes[name]
        return ServiceConnection(parse_address(address), self.cluster.name, signer, timeout=timeout, name=name)

    def ask(self, body: Value, signer: Signer | None = None, *, attempt: float = ATTEMPT) -> tuple[Value, ...]:
        """Send a request to the leader and return its reply.  Wait up to `attempt` seconds for each node.

        Raises:
            NobodyKnowsError: No final reply arrived before the timeout.
            RefusedError: The request is not authorized.
        """
        until = monotonic() + self._timeout
        names = [*self.cluster.nodes]
        turn, failures = 0, {}
        while (left := until - monotonic()) > 0:
            name = names[turn % len(names)]
            try:
                with self._create_connection(name, signer, min(LOCAL, left)) as connection:
                    self._refuse_earlier_epoch(connection, name, min(attempt, left))
                    reply = connection.ask(body, timeout=min(attempt, left))
            except (UnreachableError, NoAnswerError) as error:
                if name in failures and monotonic() >= until:
                    break  # The timeout cut this attempt short, so keep the node's earlier, more useful error.
                reply = ("unreachable", str(error))
            match reply:
                case ("redirect", str(leader)) if leader in names and leader != name:
                    turn = names.index(leader)
                    continue
                case ("redirect" | "retry" | "unreachable" | "refused" | "PARTITION_MINORITY" as why, *more):
                    failures[name] = str(more[0]) if more and more[0] else _REASONS.get(why, why)
                case tuple():
                    return reply
                case _:
                    return (reply,)
            turn += 1
            if not turn % len(names):
                sleep(PAUSE)
        details = "; ".join(f"{name}: {why}" for name, why in failures.items())
        raise UnknownOutcomeError(f"the cluster gave no final answer within {self._timeout:g} s ({details}); see civictrust status")

    def _refuse_earlier_epoch(self, connection: ServiceConnection, name: str, timeout: float) -> None:
        """Raise `UnreachableError` if the node's data is from before the last restore.  Such nodes may still have a leader."""
        if not self.epoch:
            return
        report = connection.ask(SERVICE, timeout=timeout)
        if not isinstance(report, tuple) or dict(report).get("epoch", 0) < self.epoch:
            raise UnreachableError(f"it is not part of the restored cluster; if it has old data, {describe_remedy(name)}")

    def request_rows(self, body: tuple[Value, ...], fields: Sequence[str]) -> list[dict[str, Value]]:
        """Send a request and return the rows of the reply as dictionaries with the keys `fields`.

        Raises:
            NobodyKnowsError: No reply arrived in time, or the leader does not support the request.
        """
        answer = self.ask(body)
        if answer[:1] == ("rejected",):
            raise UnknownOutcomeError(f"the leader does not support the request {body[0]!r}: upgrade all nodes, see civictrust status")
        return rows_of(answer, fields)

    def request_from_each(
        self, body: Value, *, log: bool = False, signer: Signer | None = None, timeout: float = LOCAL, optional: bool = False
    ) -> Asked:
        """Send a request to every node in parallel, and to the transparency log if `log`.  Return the replies and errors."""
        names = [*self.cluster.nodes, *([LOG] if log else [])]
        ask = partial(self.request_from_one, body=body, signer=signer, timeout=timeout, optional=optional)
        with ThreadPoolExecutor(len(names)) as threads:
            return dict(zip(names, threads.map(ask, names), strict=True))

    def request_from_one(
        self, name: str, body: Value, *, signer: Signer | None = None, timeout: float = ATTEMPT, optional: bool = False
    ) -> Value | Exception:
        """Send a request to one process.  Return its reply, or the error if it does not answer.

        An `optional` request is one that earlier releases refuse.  The refusal is returned too, instead of being raised.
        """
        try:
            with self._create_connection(name, signer, LOCAL) as connection:
                return connection.ask(body, timeout=timeout)
        except (UnreachableError, NoAnswerError) as error:
            return error
        except RefusedError as error:
            if not optional:
                raise
            return error

    def read_contents(self, digests: Sequence[str]) -> Iterator[bytes | None]:
        """Yield the stored content of each document from any node that has it, or None if no node that answers does."""
        nodes = [*self.cluster.nodes]
        for start in range(0, len(digests), BATCH):
            wanted = digests[start : start + BATCH]
            found: dict[str, bytes] = {}
            slow = []
            for name in tuple(nodes):
                missing = [digest for digest in wanted if digest not in found]
                if not missing:
                    break
                match self.request_from_one(name, ("contents", *missing)):
                    case tuple(contents) if len(contents) == len(missing):
                        found.update((digest, data) for digest, data in zip(missing, contents, strict=True) if isinstance(data, bytes))
                    case _:  # Ask it last from now on: a hung node would cost a timeout for every batch.
                        nodes.append(nodes.pop(nodes.index(name)))
                        slow.append(name)
            for digest in wanted:
                yield found.get(digest) or self._read_content(digest, slow)

    def _read_content(self, digest: str, nodes: list[str]) -> bytes | None:
        """Fetch one document with the whole timeout, for a link that is too slow for a batch.  Remove silent nodes from `nodes`."""
        for name in tuple(nodes):
            match self.request_from_one(name, ("contents", digest), timeout=self._timeout):
                case (bytes(content),):
                    return content
                case Exception():
                    nodes.remove(name)
        return None

    def iterate_attempts(self) -> Iterator[None]:
        """Yield once per attempt, with a short pause in between, until the timeout expires."""
        until = monotonic() + self._timeout
        while True:
            yield
            if monotonic() > until:
                return
            sleep(PAUSE)


def find_members(statuses: Asked) -> tuple[str, ...]:
    """Return the members according to the leader, or () if no node leads."""
    return tuple(_find_leader_status(statuses).get("members", ()))


def _find_leader_status(statuses: Asked) -> dict[str, Any]:
    """Return the status of the leader of the highest epoch and term.  It is empty if no node leads."""
    reports = [dict(status) for status in statuses.values() if isinstance(status, tuple)]
    leaders = [facts for facts in reports if facts.get("role") == "leader"]
    return max(leaders, key=lambda facts: (facts.get("epoch", 0), facts.get("term", 0)), default={})


_REASONS = {"redirect": "knows no leader", "retry": "does not know the outcome", "PARTITION_MINORITY": "is cut off from the majority"}
