"""The scenario of a cluster that starts from a checkpoint on empty disks.

The checkpoint is a setting of the schedule, so one file replays the run and every host of a real run can read it.
"""

from base64 import b64decode
from collections.abc import Mapping, Sequence
from io import BytesIO
from typing import ClassVar

import msgspec

from ....properties.history import Value
from ....sim.host import Host
from ...raft import RaftStorage, Snapshot
from ..checkpoint import read_checkpoint
from ..document import parse_signed
from ..node import CivicTrustNode
from ..scenario import CivicTrust
from ..store import ContentStore
from .scenario import DrilledCivicTrust

__all__ = ["CHECKPOINT", "RESTORED", "RestoredCivicTrust"]

RESTORED = f"{__name__}:RestoredCivicTrust"

CHECKPOINT = "checkpoint"
"""The name of the setting that holds the checkpoint file, in base64."""


async def fill(host: Host) -> None:
    """Restore the checkpoint to a host's disk, unless it has a log.  The log is written last, so it marks a complete restore."""
    data = b64decode(str(host.settings.get(CHECKPOINT, "")))
    if not data or await host.disk.exists("raft.wal"):
        return
    checkpoint, documents = read_checkpoint(BytesIO(data))
    store = ContentStore(host.disk)
    for content in documents:
        await store.put(parse_signed(content))
    snapshot = Snapshot.decode(checkpoint.state)
    members = tuple(sorted((host.name, *host.peers)))
    await RaftStorage(host.disk).restore(msgspec.structs.replace(snapshot, members=members))


class RestoredNode(CivicTrustNode):
    """A node that starts from the checkpoint."""

    async def run(self) -> None:
        """Restore the checkpoint if the disk has no log yet, then serve."""
        await fill(self.host)
        await super().run()


class RestoredCivicTrust(DrilledCivicTrust):
    """The issuance cluster after a restore."""

    node = RestoredNode
    settings: ClassVar[Mapping[str, Sequence[Value]]] = {**CivicTrust.settings, CHECKPOINT: ("",)}
