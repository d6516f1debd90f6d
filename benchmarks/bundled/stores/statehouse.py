"""The Statehouse daemon, on loopback."""

import subprocess
from base64 import b64encode
from collections.abc import Mapping, Sequence
from pathlib import Path
from random import Random
from typing import ClassVar

import trio

from benchmarks.bundled.statehouse import create_store, free_port
from benchmarks.bundled.stores.store import Store
from killpoint.model.statehouse.client import Statehouse

AGENT = "agent"
PER_COMMIT = 10
CLIENTS = 10
RETAINED_COMMITS = 1000
PATIENCE = 120.0
"""Seconds to wait for a response."""


class StatehouseStore(Store):
    """A daemon with one record per key."""

    writes = 20_000
    description = f"a write is one record of 1,000 random characters, {PER_COMMIT} per commit, from {CLIENTS} clients"
    settings: ClassVar[Mapping[str, str]] = {}

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        create_store(folder)
        self._address = ""
        self._random = Random(1)

    def start(self) -> None:
        """Start the daemon, and wait until it listens."""
        self._address = f"127.0.0.1:{free_port()}"
        environment = {**self.settings, "STATEHOUSE_DATA_DIR": str(self.folder), "STATEHOUSE_LISTEN_ADDR": self._address}
        daemon = self.run_module("killpoint.model.statehouse.daemon", environment=environment, errors=subprocess.STDOUT)
        assert daemon.stdout is not None
        output = []
        for line in daemon.stdout:
            if "listening" in line:
                return
            output.append(line)
        raise SystemExit(f"the daemon did not start: {''.join(output)}")

    def change(self, written: Sequence[int], deleted: Sequence[int]) -> None:
        """Write records with new values, and delete others in the same commits."""
        trio.run(self._change, written, deleted)

    def has_key(self, key: int) -> bool:
        """Read the record, and return whether it exists."""
        return trio.run(self._has_key, key)

    def _create_client(self) -> Statehouse:
        return Statehouse(self._address, timeout=PATIENCE, patience=PATIENCE)

    async def _change(self, written: Sequence[int], deleted: Sequence[int]) -> None:
        async with trio.open_nursery() as nursery:
            for client in range(CLIENTS):
                nursery.start_soon(self._commit, written[client::CLIENTS], deleted[client::CLIENTS])

    async def _commit(self, written: Sequence[int], deleted: Sequence[int]) -> None:
        async with self._create_client() as client:
            for first in range(0, len(written), PER_COMMIT):
                transaction = client.begin_transaction(staged=False)
                for key in written[first : first + PER_COMMIT]:
                    await transaction.write(AGENT, f"key-{key}", {"text": b64encode(self._random.randbytes(750)).decode()})
                for key in deleted[first : first + PER_COMMIT]:
                    await transaction.delete(AGENT, f"key-{key}")
                await transaction.commit()

    async def _has_key(self, key: int) -> bool:
        async with self._create_client() as client:
            return (await client.get_state(AGENT, f"key-{key}")).exists


class TrimmedStatehouseStore(StatehouseStore):
    """A daemon that trims its history."""

    description = f"as statehouse, with STATEHOUSE_RETAIN_COMMITS={RETAINED_COMMITS}"
    settings: ClassVar[Mapping[str, str]] = {"STATEHOUSE_RETAIN_COMMITS": str(RETAINED_COMMITS)}
