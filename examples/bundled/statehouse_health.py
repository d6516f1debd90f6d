"""If the commits of `statehoused` keep failing, its documented health check fails. It passes again once the disk works.

killpoint explore examples/bundled/statehouse_health.py:Monitored --examples 50        # passes, like SqliteMonitored
killpoint explore examples/bundled/statehouse_health.py:AlwaysServing --examples 50    # fails
killpoint explore examples/bundled/statehouse_health.py:NeverRecovers --examples 50    # fails
"""

import trio
from statehouse_daemon import AGENT, CRASHES, LOG, SQLITE, STATEHOUSED, connect

from killpoint import Client, Scenario, Unknown, app, faults, operation, set_up
from killpoint.model.statehouse.client import Statehouse, StatehouseError
from killpoint.properties import Complete, Event, Evidence, Invoke, Judged, Need, Outcome, Status, Verdict

PLANTED = "killpoint.model.statehouse.planted_health:main"

DATA, HEADERS, SETTINGS = 0, 1, 4  # the types of HTTP/2 frames
END_STREAM, END_HEADERS = 1, 4
CHECK = {":method": "POST", ":scheme": "http", ":path": "/grpc.health.v1.Health/Check", "content-type": "application/grpc"}
SERVING = b"\0\0\0\0\x02\x08\x01"  # a HealthCheckResponse, after gRPC's prefix


def encode_frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


def encode_check() -> bytes:
    """Return the bytes that open an HTTP/2 connection and send an empty HealthCheckRequest."""
    fields = b"".join(b"\0%c%b%c%b" % (len(name), name.encode(), len(value), value.encode()) for name, value in CHECK.items())
    opening = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + encode_frame(SETTINGS, 0, 0, b"")
    return opening + encode_frame(HEADERS, END_HEADERS, 1, fields) + encode_frame(DATA, END_STREAM, 1, bytes(5))


async def receive_exactly(connection: trio.SocketStream, size: int) -> bytes:
    data = b""
    while len(data) < size:
        part = await connection.receive_some(size - len(data))
        if not part:
            raise ConnectionError("the daemon closed the connection")
        data += part
    return data


async def is_serving() -> bool:
    """Call `grpc.health.v1.Health/Check`, as the manual's `grpcurl` command does."""
    try:
        async with await trio.open_tcp_stream("db", 50051) as connection:
            await connection.send_all(encode_check())
            while True:
                head = await receive_exactly(connection, 9)
                payload = await receive_exactly(connection, int.from_bytes(head[:3]))
                if head[3] == DATA:
                    return payload == SERVING
    except (OSError, trio.BrokenResourceError) as error:
        raise Unknown(f"the health check got no answer: {error}") from error


async def is_refused(db: Statehouse) -> bool:
    """Commit a write, and return whether the daemon answers that its disk has failed."""
    try:
        async with db.begin_transaction(staged=False) as tx:
            await tx.write(AGENT, "key", {"text": "x" * 5000})
    except StatehouseError as error:
        return "could not be written" in str(error) or "the disk failed" in str(error) or "no space" in str(error)
    return False


class HealthFollowsCommits:
    """The check fails between two refused commits, and passes after the faults have ended."""

    name = "HealthFollowsCommits"

    def start(self) -> HealthMonitor:
        return HealthMonitor()


class HealthMonitor:
    def __init__(self) -> None:
        self.functions: dict[int, str] = {}
        self.sick_checks = 0

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Invoke):
            self.functions[event.operation] = event.function
        if not isinstance(event, Complete) or event.outcome is not Outcome.OK:
            return None
        function = self.functions.pop(event.operation)
        if function == "check_at_rest" and not event.result:
            return self.reject("stays-sick", "the health check fails although the disk works again", event)
        if function == "write_and_check":
            keeps_failing, serving = event.result
            self.sick_checks += keeps_failing
            if keeps_failing and serving:
                return self.reject("hides-failures", "the health check passes although commits keep failing", event)
        return None

    def reject(self, kind: str, reason: str, event: Complete) -> Verdict:
        return Verdict(
            HealthFollowsCommits.name, Status.INVALID, reason, Evidence(kind, operations=(event.operation,), events=(event.index,))
        )

    def finish(self) -> Verdict:
        return Verdict(HealthFollowsCommits.name, Status.VALID, "the health check followed the commits")

    def count_judged(self) -> Judged:
        return Judged(self.sick_checks, "check", (Need("a check while commits keep failing", met=self.sick_checks > 0),))


class Monitored(Scenario):
    """Clients write, and check the daemon's health between their commits. A start on a failing disk exits, and is repeated as by systemd."""

    hosts = {"db": app(STATEHOUSED, env=LOG, restart="on-failure")}
    tolerates = 1
    faults = CRASHES | faults.full_disks() | faults.fsync_errors()
    properties = [HealthFollowsCommits()]

    @set_up(timeout=1)
    async def await_first_start(self, client: Client) -> None:
        async with Statehouse("db:50051") as db:
            await db.health()

    @operation(timeout=10)
    async def write_and_check(self, client: Client) -> tuple[bool, bool]:
        """Return whether commits kept failing around a health check, and whether that check passed."""
        with connect(client) as db:
            witness = db.begin_transaction()
            await witness.begin()
            before = await db.get_state(AGENT, "key")
            began = trio.current_time()
            refused_before = await is_refused(db)
            serving = await is_serving()
            refused_after = await is_refused(db)
            is_brief = trio.current_time() - began < 1  # otherwise the disk may have passed a test write between two faults
            after = await db.get_state(AGENT, "key")  # another client's commit may have succeeded
            await witness.abort()  # this fails if the daemon has restarted
        return refused_before and refused_after and is_brief and after == before, serving

    @operation(final=True, timeout=10, weight=0)
    async def check_at_rest(self, client: Client) -> bool:
        """Return whether the check passes. It commits nothing, like a client behind a load balancer."""
        return await is_serving()


class SqliteMonitored(Monitored):
    hosts = {"db": app(STATEHOUSED, env=SQLITE, restart="on-failure")}


class AlwaysServing(Monitored):
    """The health service shows only that the process runs."""

    hosts = {"db": app(PLANTED, args=["always-serving"], env=LOG, restart="on-failure")}


class NeverRecovers(Monitored):
    """Only a client's commit ends the failure, but a load balancer sends none to a sick daemon."""

    hosts = {"db": app(PLANTED, args=["never-recovers"], env=LOG, restart="on-failure")}
