"""If the commits of `statehoused` keep failing, its documented health check fails. It passes again once the disk works.

killpoint explore examples/bundled/statehouse_health.py:Monitored --examples 50        # passes, like SqliteMonitored
killpoint explore examples/bundled/statehouse_health.py:AlwaysServing --examples 50    # fails
killpoint explore examples/bundled/statehouse_health.py:NeverRecovers --examples 50    # fails
"""

import trio
from statehouse_daemon import AGENT, CRASHES, LOG, SQLITE, STATEHOUSED, connect

from killpoint import Client, Scenario, Unknown, app, faults, operation, set_up
from killpoint.model.statehouse.client import Statehouse, TransactionError, UnknownOutcomeError
from killpoint.model.statehouse.grpc_channel import Channel, LostError, encode_request_headers
from killpoint.properties import Complete, Event, Evidence, Invoke, Judged, Need, Outcome, Status, Verdict

SERVING = b"\x08\x01"  # a HealthCheckResponse


async def is_serving() -> bool:
    """Call `grpc.health.v1.Health/Check`, as the manual's `grpcurl` command does."""
    try:
        async with await Channel.open("db", 50051) as channel:
            return await channel.call(encode_request_headers("/grpc.health.v1.Health/Check", "db"), b"") == SERVING
    except (OSError, LostError) as error:
        raise Unknown(f"the health check got no answer: {error}") from error


async def is_refused(db: Statehouse) -> bool:
    """Commit a write, and return whether the daemon answers that its disk has failed."""
    try:
        async with db.begin_transaction(staged=False) as tx:
            await tx.write(AGENT, "key", {"text": "x" * 5000})
    except (TransactionError, UnknownOutcomeError) as error:
        return "could not be written" in str(error) or "the disk failed" in str(error) or "no space" in str(error)
    return False


class HealthFollowsCommits:
    """The check fails between two refused commits, and passes after the faults have ended."""

    name = "HealthFollowsCommits"

    def start(self) -> "HealthMonitor":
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

    hosts = {"db": app("statehouse_planted.py", args=["always-serving"], env=LOG, restart="on-failure")}


class NeverRecovers(Monitored):
    """Only a client's commit ends the failure, but a load balancer sends none to a sick daemon."""

    hosts = {"db": app("statehouse_planted.py", args=["never-recovers"], env=LOG, restart="on-failure")}
