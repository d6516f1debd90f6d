"""State that was recovered after a failed fsync and a kill survives a later power loss."""

import pytest

from killpoint import Boundary, Call, Inject, Schedule
from killpoint.model.statehouse.scenario import StatehouseScenario
from killpoint.sim.faults import Kill, PowerLoss
from killpoint.sim.faults.disk import DiskFull, FsyncError
from killpoint.sim.session import run


@pytest.mark.parametrize("storage", StatehouseScenario.settings["storage"])
@pytest.mark.parametrize(
    ("before", "full"), [(("a:y", "-a:x"), False), (("a:x", "b:z"), True)], ids=["an older log is on the disk", "the disk is full"]
)
def test_recovered_state_survives_the_power_loss(storage, before, full):
    actions = (
        Call(0.0, "c1", "write", {"number": 1, "changes": before}),
        Inject(1.0, FsyncError(target="db", duration=0.1)),
        Call(1.0, "c1", "write", {"number": 2, "changes": ("a:x", "a:y", "b:z")}),
        *([Inject(1.05, DiskFull(target="db", duration=5.0))] if full else []),
        Inject(1.1, Kill(target="db", duration=0.0005)),
        Inject(2.0, PowerLoss(target="db", keep="none")),
    )
    record = run(Schedule("statehouse", 1, actions, budget="unlimited", settings={"storage": storage}), StatehouseScenario)
    assert record.failure is None, record.failure


@pytest.mark.parametrize("storage", StatehouseScenario.settings["storage"])
def test_a_new_file_keeps_its_name_although_syncing_the_directory_failed_once(storage):
    """The first start after the kill cannot sync, and leaves no WAL behind; the second makes a new one."""
    actions = (
        Inject(0.5, FsyncError(target="db", duration=0.1)),
        Inject(0.55, Kill(target="db", duration=0.0005)),
        Inject(1.0, FsyncError(target="db", duration=0.1), Boundary("db", "disk:fsync_directory")),
        Call(1.0, "c1", "write", {"number": 1, "changes": ("a:x",)}),
        Call(1.5, "c1", "write", {"number": 2, "changes": ("a:x",)}),
        Inject(2.0, PowerLoss(target="db", keep="none")),
    )
    settings = {"storage": storage, "snapshot_interval": 1}
    record = run(Schedule("statehouse", 1, actions, budget="unlimited", settings=settings), StatehouseScenario)
    assert record.strikes[2].effect == "struck"
    assert record.failure is None, record.failure
