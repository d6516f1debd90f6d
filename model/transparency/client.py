"""The transparency log's client.  If the log is down, calls return False or partial results instead of raising."""

from collections.abc import Sequence

import trio

from ...properties.history import Value
from ...sim.host import Host

__all__ = ["LogClient"]

BATCH = 256
"""Maximum number of digests per message."""

FIRST_PAUSE, LONGEST_PAUSE = 0.1, 2.0
"""The first and the longest pause between polls for receipts, in seconds.  Each pause doubles."""


class LogClient:
    """A client for the host named by `log`.  `timeout` is the limit for one reply, in seconds."""

    def __init__(self, host: Host, log: str = "log", timeout: float = 0.5) -> None:
        self._host = host
        self._log = log
        self._timeout = timeout

    async def submit(self, digests: Sequence[bytes]) -> bool:
        """Submit 32-byte digests.  Return True if the log has durably accepted all of them.

        After False, some may have been accepted.  Submitting them again is harmless.
        """
        for part in _split_into_batches(digests):
            match await self._send_request(("log-submit", part)):
                case ("log-accepted", _):
                    continue
                case _:
                    return False
        return True

    async def fetch_receipts(self, digests: Sequence[bytes], *, within: float = 0.0) -> dict[bytes, bytes]:
        """Return the available encoded receipts by digest, in the order of `digests`.

        Poll with backoff until all have arrived or `within` seconds have passed.  The last poll may run past that limit.
        """
        found: dict[bytes, bytes] = {}
        until = trio.current_time() + within
        pause = FIRST_PAUSE
        while True:
            for part in _split_into_batches([digest for digest in digests if digest not in found]):
                match await self._send_request(("log-receipts", part)):
                    case tuple(rows) if rows and rows[0] != "refused":
                        found.update((digest, receipt) for digest, receipt in rows if receipt is not None)
                    case _:
                        break  # the log is down, so skip the remaining batches
            left = until - trio.current_time()
            if len(found) == len(frozenset(digests)) or left <= 0:
                return {digest: found[digest] for digest in digests if digest in found}
            await trio.sleep(min(pause, left))
            pause = min(2 * pause, LONGEST_PAUSE)

    async def _send_request(self, body: Value) -> Value:
        """Send a request and return the reply, or None on timeout."""
        try:
            return await self._host.request(self._log, body, timeout=self._timeout)
        except trio.TooSlowError:
            return None


def _split_into_batches(digests: Sequence[bytes]) -> list[tuple[bytes, ...]]:
    return [tuple(digests[first : first + BATCH]) for first in range(0, len(digests), BATCH)]
