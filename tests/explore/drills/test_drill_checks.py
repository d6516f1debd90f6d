"""Each check of a drill fails for its own reason, and a sign matches only what follows the fault."""

import pytest
import trio

from killpoint import Call, Drill, Failed, Inject, Scenario, Schedule, Unknown, ends, faults, observes, operation
from killpoint.explore.drills.evaluate import judged
from killpoint.properties import NoDuplicates
from killpoint.sim.session import run

KILL = faults.Kill(target="n1", duration=0.1)


async def report(host):
    host.observe(role="leader")
    host.observe(**{"mode": "fresh"} if host.incarnation == 1 else {"phase": "recovering"})
    await trio.sleep_forever()


class Scripted(Scenario):
    hosts = {"n1": report}  # noqa: RUF012
    tolerates = clients = 1
    check_hangs = False

    @operation(outcome=["ok"])
    async def ask(self, client, outcome):
        if outcome != "ok":
            raise {"info": Unknown, "fail": Failed}[outcome]("read-only")


def list_failed_checks(*outcomes, **options):
    """Call at 1, 2, 3... seconds with these outcomes, and kill the host at 2.5 s."""
    calls = [Call(float(at), "c1", "ask", {"outcome": outcome}) for at, outcome in enumerate(outcomes, 1)]
    record = run(Schedule("Scripted", 0, (*calls[:2], Inject(2.5, KILL), *calls[2:])), Scripted)
    checks = judged(Drill("crash", KILL, **options), record, Scripted, command="").checks
    return [check.name for check in checks if check.status != "valid"]


@pytest.mark.parametrize(
    ("outcomes", "failed"),
    [
        (("ok", "fail", "ok", "ok"), []),
        (("ok", "info", "ok", "ok"), ["steady before the failure"]),
        (("fail", "fail", "ok", "ok"), ["steady before the failure"]),
        (("ok", "ok", "ok", "fail"), ["a fresh request is accepted"]),
        (("ok", "ok", "fail", "ok"), ["recovered within 1.0 s"]),
    ],
)
def test_the_calls_before_and_after_the_fault_decide_their_own_checks(outcomes, failed):
    assert list_failed_checks(*outcomes, within=1.0) == failed


@pytest.mark.parametrize(
    ("sign", "is_seen"),
    [
        (ends("ask", "fail", "read-only"), True),
        (ends("ask", "fail", "full"), False),
        (ends("ask", "info"), False),
        (observes("struck", role="leader", phase="recovering"), True),
        (observes("others", role="leader"), False),
        (observes(mode="fresh"), False),
        (observes(role="leader", mode="fresh"), False),
    ],
)
def test_a_sign_needs_all_its_parts_after_the_fault(sign, is_seen):
    assert list_failed_checks("ok", "ok", "fail", "ok", sign=sign, expected="degraded") == ([] if is_seen else ["degraded"])


@pytest.mark.parametrize(("last", "status"), [((1, 2), "valid"), ((1, 1), "invalid")])
def test_a_duplicate_in_the_last_answer_fails_its_own_check(last, status):
    @operation(items=[()])
    async def echo(self, client, items):
        return items

    scenario = type("Echo", (Scripted,), {"echo": echo, "properties": [NoDuplicates("echo")]})
    actions = Call(1.0, "c1", "echo", {"items": (1,)}), Inject(2.5, KILL), Call(3.0, "c1", "echo", {"items": last})
    checks = judged(Drill("crash", KILL), run(Schedule("Echo", 0, actions), scenario), scenario, command="").checks
    assert {check.name: check.status for check in checks}["nothing is there twice"] == status
