"""Reading the transparency log's leaves, and rebuilding its data from them.

The log's tree depends only on the order of its leaves.  A checkpoint holds the leaves, and a ledger holds the leaf number of each anchored
document.  Together they give the same tree, unless it had leaves that neither knows.
"""

from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from ....real.service.disk import FreshDisk
from ....sim.host import Disk
from ...transparency import Checkpoint, sign_checkpoint
from ...transparency.checkpoint import ORIGIN
from ...transparency.log import PATH
from ...transparency.state import LogState, checkpoint_record, leaves_record
from ...wal import WalFile
from ..ledger import Ledger
from .cluster import Client
from .errors import name_folder_in_errors
from .installation import LOG

__all__ = ["fetch_leaves", "find_missing_leaves", "read_leaves", "write_log"]

PAGE = 4096
"""The number of leaves per request, and per record on disk."""


def fetch_leaves(client: Client) -> list[bytes] | None:
    """Return the running log's published leaves, or None if it does not answer."""
    leaves: list[bytes] = []
    while True:
        page = client.request_from_one(LOG, ("log-entries", len(leaves), PAGE))
        if not isinstance(page, tuple) or not all(isinstance(leaf, bytes) for leaf in page):
            return None
        leaves += page
        if len(page) < PAGE:
            return leaves


def read_leaves(data: Path) -> list[bytes]:
    """Return the published leaves in a log's data folder.

    Raises:
        WalCorruptionError: The log is damaged.
    """
    state = LogState("")
    with TemporaryDirectory() as copy:  # Recovery repairs and converts files.
        for path in data.glob("*.wal"):
            content = path.read_bytes()
            with name_folder_in_errors(Path(copy).parent):
                Path(copy, path.name).write_bytes(content)
        for record in trio.run(WalFile(FreshDisk(Path(copy)), PATH).recover):
            state.replay(record)
    return list(state.entries(0, len(state)))


def find_missing_leaves(leaves: Sequence[bytes], ledger: Ledger) -> list[tuple[int, bytes]]:
    """Return the leaf number and digest of each anchored document that is not in `leaves`, sorted by number."""
    numbers = {bytes.fromhex(entry.digest): ledger.leaf_index(entry.digest) for entry in ledger.entries}
    for leaf in leaves:
        numbers.pop(leaf, None)
    return sorted((number, digest) for digest, number in numbers.items() if number is not None)


async def write_log(disk: Disk, leaves: Sequence[bytes], secret: bytes) -> None:
    """Write a log with these leaves and a signed checkpoint to an empty disk."""
    state = LogState("")
    state.add(leaves)
    note = sign_checkpoint(Checkpoint(ORIGIN, len(leaves), state.tree.root()), secret)
    wal = WalFile(disk, PATH)
    await wal.recover()
    for first in range(0, len(leaves), PAGE):
        await wal.append(leaves_record(leaves[first : first + PAGE]))
    await wal.append(checkpoint_record(len(leaves), note))
    await wal.sync()
