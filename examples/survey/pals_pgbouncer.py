"""The advisory locks of PALs behind PgBouncer. It needs both servers and `pip install PALs psycopg2-binary`.

`test_transaction_pool` fails: both clients get the same session of the server, and a session may take its own lock again.
"""

import time
from concurrent.futures import ThreadPoolExecutor

import pals
import pytest

from killpoint import servers


def with_pool(mode: str) -> pytest.MarkDecorator:
    return pytest.mark.killpoint(servers={"db": servers.postgres(), "pool": servers.pgbouncer("db", pool_mode=mode)})


def count_holders() -> int:
    """Return the largest number of threads that held the lock together."""
    holders = []

    def work(pause: float) -> int:
        time.sleep(pause)
        with pals.Locker("shop", "postgresql+psycopg2://shop@pool:6432/shop").lock("job"):
            holders.append(pause)
            count = len(holders)
            time.sleep(0.2)
            holders.remove(pause)
        return count

    with ThreadPoolExecutor() as pool:
        return max(pool.map(work, [0.0, 0.1]))


@with_pool("session")
def test_session_pool() -> None:
    assert count_holders() == 1


@with_pool("transaction")
def test_transaction_pool() -> None:
    assert count_holders() == 1
