"""The README's register, with roles and a drill of its own.

No replica takes over from n1, so only the drill that expects an outage passes.

    killpoint drill examples/drilled_register.py:DrilledRegister
"""

from test_register_invariants import NODES, ReplicatedRegister, replica

from killpoint import Drill, Host, ends, faults


async def named_replica(host: Host) -> None:
    host.observe(role="primary" if host.name == "n1" else "replica")
    await replica(host)


class DrilledRegister(ReplicatedRegister):
    hosts = dict.fromkeys(NODES, named_replica)
    roles = ("primary", "replica")
    drills = (
        Drill(
            "no-writes",
            faults.Pause(target="primary", duration=3.0),
            expected="writes have no answer",
            sign=ends("write", "info"),
        ),
    )
