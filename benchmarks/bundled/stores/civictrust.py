"""One CivicTrust node and its transparency log, on loopback."""

import io
import subprocess
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stdout, suppress
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.bundled.cluster import SUBJECT
from benchmarks.bundled.stores.store import Store
from killpoint.model.civictrust.command import main as civictrust
from killpoint.model.civictrust.command.installation import CLUSTER, LOG, NODE, OPERATOR, Cluster, Node, Operator, parse_address, read
from killpoint.model.civictrust.command.serve import is_serving
from killpoint.real.service.auth import Signer
from killpoint.real.service.client import NoAnswerError, ServiceConnection, UnreachableError

CLIENTS = 20
PATIENCE = 120.0
"""Seconds to wait for the node."""


class CivicTrustStore(Store):
    """A cluster with one document per key.  The key is the name of the request."""

    writes = 2_500
    description = (
        f"a write issues one document, from {CLIENTS} clients; the figures add one node and the transparency log. "
        "Documents never change, so a rewrite repeats a request"
    )
    can_delete = False

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        with redirect_stdout(io.StringIO()):
            civictrust(["init", str(folder), "--port", "0", "--nodes", "1"])
        self._cluster = read(folder / CLUSTER, Cluster)
        operator = read(folder / OPERATOR, Operator)
        self._signer = Signer(operator.name, bytes.fromhex(operator.secret))

    def start(self) -> None:
        """Start both processes, and wait until the node leads."""
        for name in (LOG, "n1"):
            self.run_module("killpoint.model.civictrust.command", "serve", str(self.folder / name), errors=subprocess.DEVNULL)
        self._wait_until(partial(is_serving, read(self.folder / LOG / NODE, Node)), "start its transparency log")
        self._wait_until(self._is_ready, "become the leader")

    def change(self, written: Sequence[int], deleted: Sequence[int]) -> None:
        """Issue documents, and wait until they are anchored."""
        assert not deleted
        with ThreadPoolExecutor(CLIENTS) as clients:
            list(clients.map(self._issue, [written[client::CLIENTS] for client in range(CLIENTS)]))
        self._wait_until(self._is_ready, "anchor its documents")

    def has_key(self, key: int) -> bool:
        """Look up the request, and return whether it has a log index."""
        with self._connect() as connection:
            return isinstance(connection.ask(("lookup", f"request-{key}"), timeout=PATIENCE), int)

    def _connect(self) -> ServiceConnection:
        return ServiceConnection(parse_address(self._cluster.nodes["n1"]), self._cluster.name, self._signer, timeout=PATIENCE)

    def _issue(self, keys: Sequence[int]) -> None:
        with self._connect() as connection:
            for key in keys:
                self._wait_until(partial(self._try_issue, connection, key), "issue a document")

    def _try_issue(self, connection: ServiceConnection, key: int) -> bool:
        match connection.ask(("issue", f"request-{key}", "registry", SUBJECT, 0.0), timeout=PATIENCE):
            case ("issued", _):
                return True
            case ("rejected", why):
                raise SystemExit(f"CivicTrust rejected request-{key}: {why!r}")
        return False

    def _is_ready(self) -> bool:
        """Return whether the node leads, and has applied and anchored everything."""
        with suppress(UnreachableError, NoAnswerError), self._connect() as connection:
            pairs: Any = connection.ask(("status",), timeout=PATIENCE)
            status = dict(pairs)
            if status["role"] == "leader" and status["mode"] == "normal":
                return status["applied"] == status["log"] and not status["anchoring"]
        return False

    def _wait_until(self, condition: Callable[[], bool], work: str) -> None:
        deadline = time.monotonic() + PATIENCE
        while not condition():
            self.require_running()
            if time.monotonic() > deadline:
                raise SystemExit(f"CivicTrust did not {work} in {PATIENCE:.0f} s")
            time.sleep(0.05)
