"""A node with a full or failing disk reports it, stops serving and resumes when the disk works again."""

import errno

import pytest
import trio
import trio.testing

from killpoint import Call, Inject, Noise, Schedule
from killpoint.model.civictrust.copies import Copies
from killpoint.model.civictrust.disk_errors import describe_disk_error
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.properties import Observe
from killpoint.sim.faults import Kill
from killpoint.sim.faults.disk import DiskFull, FsyncError, ReadError, WriteError
from killpoint.sim.session import run

ISSUES = tuple(Call(1.0 + 0.2 * number, "c1", "issue", {"document": number, "issuer": "court"}) for number in range(8))


@pytest.mark.parametrize("trouble", [DiskFull, FsyncError, WriteError])
def test_a_leader_without_a_disk_is_replaced_and_comes_back(trouble):
    record = run(Schedule("civictrust", seed=1, actions=(*ISSUES, Inject(1.3, trouble(target="leader", duration=1.5)))), CivicTrust)
    assert record.failure is None, record.failure
    modes = [(event.host, event.values["mode"]) for event in record.history if isinstance(event, Observe) and "mode" in event.values]
    (failed,) = {host for host, mode in modes if mode == "disk-error"}
    assert [mode for host, mode in modes if host == failed][-1] == "normal"
    assert all(operation.ok for operation in record.history.operations if operation.function == "issue")


def test_a_node_whose_disk_fills_up_while_it_issues_its_first_document_does_not_crash():
    actions = (
        Inject(0.4333, Kill(target="leader", duration=0.2853)),
        Call(1.7879, "c2", "issue", {"document": 20, "issuer": "registry"}),
        Inject(1.8695, DiskFull(target="n3", duration=0.2765)),
    )
    settings = {"batch": 1, "pre_vote": False, "election_timeout": 0.16, "snapshot_every": 2, "snapshot_chunk": 1024}
    noise = Noise(latency=14.6914, duplicate=0.0359, disk=8.5193)
    record = run(Schedule("civictrust", 1988724490, actions, noise=noise, settings=settings, uptime=32768), CivicTrust)
    assert record.failure is None, record.failure


def test_a_node_that_cannot_read_its_disk_waits_until_it_can():
    actions = (*ISSUES, Inject(1.2, ReadError(target="n2", duration=2.0)), Call(1.5, "c2", "inventory", {}))
    record = run(Schedule("civictrust", seed=1, actions=actions), CivicTrust)
    assert record.failure is None, record.failure
    assert [event.host for event in record.history if getattr(event, "values", {}).get("mode") == "disk-error"]


def test_only_temporary_disk_errors_are_handled():
    full, missing = OSError(errno.ENOSPC, "No space left on device"), FileNotFoundError(errno.ENOENT, "No such file")
    assert describe_disk_error(ExceptionGroup("", [ExceptionGroup("", [full])])) == str(full)
    assert describe_disk_error(missing) is None
    assert describe_disk_error(ExceptionGroup("", [full, missing])) is None


def test_a_node_that_refuses_a_document_does_not_count_as_having_it():
    class Host:
        async def request(self, to, body, timeout):
            await trio.lowlevel.checkpoint()
            return ("kept",) if to == "n2" else ("refused", "its disk is full")

    async def kept(*peers):
        copies = Copies(Host())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(copies.run)
            await trio.testing.wait_all_tasks_blocked()
            enough = await copies.send(b"a document", peers, 1).wait_for_enough_copies()
            nursery.cancel_scope.cancel()
        return enough

    assert trio.run(kept, "n2", "n3")
    assert not trio.run(kept, "n3")
