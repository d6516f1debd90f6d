"""Asks the processes of a cluster: whoever leads for what changes something, all of them for how they are.

Requests have names and take effect once, so they are repeated at other nodes until one answers for the cluster.
"""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from time import monotonic, sleep

from ....properties.history import Value
from ....real.service.auth import Signer
from ....real.service.client import Connection, NoAnswerError, UnreachableError
from .errors import NobodyKnowsError
from .installation import CLUSTER, LOG, OPERATOR, Cluster, Operator, parse_address, read
from .output import rows_of

__all__ = ["Asked", "Client"]

ATTEMPT = 3.0
"""Seconds that one node gets to answer."""

LOCAL = 1.0
"""Seconds that a process gets to say how it is."""

PAUSE = 0.05
"""Seconds between two attempts."""

BATCH = 64
"""Documents that are asked for together."""

Asked = Mapping[str, Value | Exception]
"""What each process answered, or why it did not."""


class Client:
    """Who asks, and whom."""

    def __init__(self, options: Namespace) -> None:
        self._options = options
        self.cluster = read(options.cluster / CLUSTER, Cluster)
        self._timeout = options.timeout

    def signer(self) -> Signer:
        """The operator, whose key signs what is asked."""
        operator = read(self._options.key or self._options.cluster / OPERATOR, Operator)
        return Signer(operator.name, bytes.fromhex(operator.secret))

    def _connection(self, name: str, signer: Signer | None, timeout: float) -> Connection:
        address = self.cluster.log if name == LOG else self.cluster.nodes[name]
        return Connection(parse_address(address), self.cluster.name, signer, timeout=timeout, name=name)

    def ask(self, body: Value, signer: Signer | None = None, *, attempt: float = ATTEMPT) -> tuple[Value, ...]:
        """The cluster's answer; one node gets `attempt` seconds.

        Raises:
            NobodyKnowsError: there was none in time.
            RefusedError: the request is not allowed.
        """
        until = monotonic() + self._timeout
        names = [*self.cluster.nodes]
        turn, told = 0, {}
        while (left := until - monotonic()) > 0:
            name = names[turn % len(names)]
            try:
                with self._connection(name, signer, min(LOCAL, left)) as connection:
                    reply = connection.ask(body, timeout=min(attempt, left))
            except (UnreachableError, NoAnswerError) as error:
                if name in told and monotonic() >= until:
                    break  # This attempt was cut short, which tells less than what the node said before.
                reply = ("unreachable", str(error))
            match reply:
                case ("redirect", str(leader)) if leader in names and leader != name:
                    turn = names.index(leader)
                    continue
                case ("redirect" | "retry" | "unreachable" | "refused" | "PARTITION_MINORITY" as why, *more):
                    told[name] = str(more[0]) if more and more[0] else _EXCUSES.get(why, why)
                case tuple():
                    return reply
                case _:
                    return (reply,)
            turn += 1
            if not turn % len(names):
                sleep(PAUSE)
        excuses = "; ".join(f"{name}: {why}" for name, why in told.items())
        raise NobodyKnowsError(f"no node answered for the cluster within {self._timeout:g} s ({excuses}); see civictrust status")

    def ask_rows(self, body: tuple[Value, ...], fields: Sequence[str]) -> list[dict[str, Value]]:
        """Return the rows of the cluster's answer, with names for their fields.

        Raises:
            NobodyKnowsError: There was no answer in time, or the leader does not know the request.
        """
        answer = self.ask(body)
        if answer[:1] == ("rejected",):
            raise NobodyKnowsError(f"the leader does not know the request {body[0]!r}: upgrade all nodes, see civictrust status")
        return rows_of(answer, fields)

    def ask_each(self, body: Value, *, log: bool = False, signer: Signer | None = None, timeout: float = LOCAL) -> Asked:
        """What every node answers for itself, and the log if it is asked too."""
        names = [*self.cluster.nodes, *([LOG] if log else [])]

        with ThreadPoolExecutor(len(names)) as threads:
            return dict(zip(names, threads.map(lambda name: self.ask_one(name, body, signer=signer, timeout=timeout), names), strict=True))

    def ask_one(self, name: str, body: Value, *, signer: Signer | None = None, timeout: float = ATTEMPT) -> Value | Exception:
        """What one process answers, or why it does not."""
        try:
            with self._connection(name, signer, LOCAL) as connection:
                return connection.ask(body, timeout=timeout)
        except (UnreachableError, NoAnswerError) as error:
            return error

    def read_contents(self, digests: Sequence[str]) -> Iterator[bytes | None]:
        """Yield the stored content of each document from any node that has it, or None if no node that answers does."""
        nodes = [*self.cluster.nodes]
        for start in range(0, len(digests), BATCH):
            wanted = digests[start : start + BATCH]
            found: dict[str, bytes] = {}
            for name in tuple(nodes):
                missing = [digest for digest in wanted if digest not in found]
                if not missing:
                    break
                match self.ask_one(name, ("contents", *missing)):
                    case tuple(contents) if len(contents) == len(missing):
                        found.update((digest, data) for digest, data in zip(missing, contents, strict=True) if isinstance(data, bytes))
                    case _:  # Ask it last from now on: a hung node would cost a timeout for every batch.
                        nodes.append(nodes.pop(nodes.index(name)))
            yield from map(found.get, wanted)

    def attempts(self) -> Iterator[None]:
        """Again and again, until the time is up."""
        until = monotonic() + self._timeout
        while True:
            yield
            if monotonic() > until:
                return
            sleep(PAUSE)


_EXCUSES = {"redirect": "knows no leader", "retry": "could not say what became of it", "PARTITION_MINORITY": "is cut off from the majority"}
