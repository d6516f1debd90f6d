"""Three promises of etcd, checked through its HTTP gateway.  The environment variable ETCD names the program.

| scenario | published finding | passes with |
| --- | --- | --- |
| `Locks` | Jepsen's analysis of etcd 3.4.3: a lock has two holders | `FencedLocks` |
| `Writes` | etcd's report 14370: a single member loses an acknowledged write | etcd 3.4.23 |
| `Watches` | etcd's report 18089: a watch misses a deletion | `UncompactedWatches` |
"""
# ruff: noqa: D102, D103, RUF012  # scenarios as users write them

import json
import os
import threading
import time
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException

from killpoint import Client, Host, Scenario, Unknown, app, faults, operation, set_up, unique
from killpoint.properties import Durable, NoDuplicates, Progress

ARGS = ["--data-dir=data", "--logger=zap", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://etcd:2379"]
MEMBER = app(os.environ.get("ETCD", "etcd"), args=ARGS, env={"GOMAXPROCS": "1"}, process=True, preload=False)
LEASE_SECONDS = 2


def encode(value: object) -> str:
    return b64encode(str(value).encode()).decode()


ITEMS = {"key": encode("items/"), "range_end": encode("items0")}


def stream(path: str, **fields: object) -> Iterator[dict]:
    """Yield the replies to a request.  Raise `Unknown` at an error, or if there are no more."""
    with suppress(OSError, HTTPException, json.JSONDecodeError), closing(HTTPConnection("etcd", 2379, timeout=5)) as connection:
        connection.request("POST", f"/v3/{path}", json.dumps(fields))
        for reply in map(json.loads, connection.getresponse()):
            if "error" in reply:
                raise Unknown(str(reply["error"]))
            yield reply.get("result", reply)
    raise Unknown("no reply")


def call(path: str, **fields: object) -> dict:
    with closing(stream(path, **fields)) as replies:
        return next(replies)


def read_items() -> tuple[int, ...]:
    return tuple(sorted(int(b64decode(row["value"])) for row in call("kv/range", **ITEMS).get("kvs", ())))


def read_revision() -> int:
    return int(call("kv/range", **ITEMS)["header"]["revision"])


class _Member(Scenario):
    hosts = {"etcd": MEMBER}
    tolerates = 1
    faults = faults.kills()
    preemption = False
    calm = 3.0

    @set_up(timeout=3)
    def await_leader(self, client: Client) -> None:
        client.http.post("http://etcd:2379/v3/kv/range", json=ITEMS)


class Writes(_Member):
    """An acknowledged write survives kills."""

    properties = (Durable("add", "read"),)

    @operation(item=unique)
    def add(self, _client: Client, item: int) -> None:
        call("kv/put", key=encode(f"items/{item}"), value=encode(item))

    @operation(final=True)
    def read(self, _client: Client) -> tuple[int, ...]:
        return read_items()


def watch_revisions(first: int, last: int) -> tuple[int, ...]:
    """Return the revisions that a watch delivers.  If etcd cancels it, resume at the oldest revision that etcd offers."""
    seen: list[int] = []
    with closing(stream("watch", create_request={**ITEMS, "start_revision": first})) as replies:
        while first + len(seen) <= last:
            reply = next(replies)
            if "compact_revision" in reply:
                return watch_revisions(int(reply["compact_revision"]), last)
            seen += [int(event["kv"]["mod_revision"]) for event in reply.get("events", ())]
            assert seen == list(range(first, first + len(seen))), f"a watch from revision {first} delivered {seen}"
    return tuple(seen)


class Watches(_Member):
    """A watch delivers every revision from its start, in order, or else it is cancelled."""

    properties = (Progress(),)
    compacts = True

    @operation(key=["a", "b"], value=unique)
    def put(self, _client: Client, key: str, value: int) -> None:
        call("kv/put", key=encode(f"items/{key}"), value=encode(value))

    @operation(key=["a", "b"])
    def delete(self, _client: Client, key: str) -> None:
        call("kv/deleterange", key=encode(f"items/{key}"))

    @operation()
    def compact(self, _client: Client) -> None:
        if self.compacts:
            call("kv/compaction", revision=read_revision())

    @operation(final=True, weight=1)
    def watch(self, _client: Client) -> tuple[int, ...]:
        """Make a change, and watch the history up to it.  Each revision from 2 on changes one item."""
        last = int(call("kv/put", key=encode("items/end"))["header"]["revision"])
        return watch_revisions(2, last)


class UncompactedWatches(Watches):
    """The same promise if the history is never compacted."""

    compacts = False


@contextmanager
def hold_lock() -> Iterator[str]:
    """Hold the lock with a lease that a thread renews, as etcd's own client does.  Yield the holder's key."""
    lease = call("lease/grant", TTL=LEASE_SECONDS)["ID"]
    released = threading.Event()

    def renew() -> None:
        while not released.wait(LEASE_SECONDS / 3):
            with suppress(Unknown):
                call("lease/keepalive", ID=lease)

    threading.Thread(target=renew, daemon=True).start()
    try:
        yield call("lock/lock", name=encode("lock"), lease=lease)["key"]
    finally:
        released.set()
        call("lease/revoke", ID=lease)


def create_worker(*, is_fenced: bool) -> Callable[[Host], None]:
    def work(_host: Host) -> None:
        while True:
            with suppress(Unknown), hold_lock() as holder:
                number = len(read_items()) + 1
                time.sleep(1.0)  # stands for the work
                put = {"key": encode(f"items/{holder}"), "value": encode(number)}
                still_holds = {"key": holder, "target": "VERSION", "result": "GREATER", "version": 0}
                call("kv/txn", compare=[still_holds] if is_fenced else [], success=[{"request_put": put}])
            time.sleep(0.5)

    return work


class Locks(_Member):
    """Workers that issue numbers under a lock never issue one twice."""

    hosts = {"etcd": MEMBER, **dict.fromkeys(("w1", "w2"), create_worker(is_fenced=False))}
    clients = 1
    faults = faults.pauses()
    properties = (NoDuplicates("read"),)

    @operation(final=True, weight=1)
    def read(self, _client: Client) -> tuple[int, ...]:
        return read_items()


class FencedLocks(Locks):
    """The same promise if each write checks that its worker still holds the lock."""

    hosts = {"etcd": MEMBER, **dict.fromkeys(("w1", "w2"), create_worker(is_fenced=True))}
