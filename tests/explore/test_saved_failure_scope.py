"""Which saved failures are replayed before a search, and when a replay shows a fix."""

import pytest
import trio

from killpoint import Inject, Scenario, Schedule, faults
from killpoint.explore.catalog import with_faults
from killpoint.explore.findings.regressions import SavedFailure, saved_failures
from killpoint.explore.storage.schedule_files import ORIGINALS, save
from killpoint.properties import Incident, Status, Verdict
from killpoint.sim.session import run

KILL, PAUSE = Inject(0.1, faults.Kill(target="n1", duration=0.1)), Inject(0.5, faults.Pause(target="n1", duration=0.1))


class Survives:
    """A property that has the given status after a fault of each given kind."""

    name = "Survives"

    def __init__(self, **statuses):
        self.statuses, self.status = statuses, "valid"

    def start(self):
        return Survives(**self.statuses)

    def feed(self, event):
        if isinstance(event, Incident):
            self.status = self.statuses.get(event.kind, self.status)

    def finish(self):
        return Verdict(self.name, Status(self.status), "as declared")


async def idle(host):
    await trio.sleep_forever()


def declare(**statuses):
    members = {"hosts": {"n1": idle}, "run_for": 1.0, "tolerates": 1, "faults": faults.kills() | faults.pauses()}
    return type("Idle", (Scenario,), members | {"properties": [Survives(**statuses)]})


BROKEN = declare(kill="invalid", pause="invalid")


def save_failure(folder, *actions, budget="quorum-safe", **options):
    return save(run(Schedule("Idle", 0, actions, budget=budget), BROKEN), BROKEN, folder, "idle", **options)


def list_saved(scenario, folder, **options):
    return list(saved_failures(scenario, folder, owns=lambda _reference, _path: True, **options))


@pytest.mark.parametrize(("status", "mark", "codes"), [("valid", "valid", []), ("unknown", "unknown", ["stale-schedule"])])
def test_a_saved_failure_is_fixed_only_if_its_property_is_decided(tmp_path, status, mark, codes):
    judgement = SavedFailure(save_failure(tmp_path, KILL), declare(kill=status)).judge()
    assert judgement.mark.status == mark
    assert [doubt.code for doubt in judgement.doubts if doubt.code != "passes-unchanged"] == codes


@pytest.mark.parametrize(("kinds", "count"), [(None, 1), ("kill", 1), ("kill,partition", 1), ("partition", 0)])
def test_chosen_faults_skip_a_saved_failure_only_if_it_has_none_of_them(tmp_path, kinds, count):
    save_failure(tmp_path, KILL, PAUSE)
    assert len(list_saved(with_faults(BROKEN, kinds), tmp_path)) == count


@pytest.mark.parametrize(("budget", "count"), [(None, 1), ("unlimited", 1), ("quorum-safe", 0)])
def test_a_chosen_budget_skips_the_failures_of_the_other_one(tmp_path, budget, count):
    save_failure(tmp_path, KILL, budget="unlimited")
    assert len(list_saved(BROKEN, tmp_path, budget=budget)) == count


@pytest.mark.medium
@pytest.mark.parametrize("is_whole_fix", [False, True])
def test_a_fix_of_the_shrunk_schedule_must_also_fix_the_original(tmp_path, is_whole_fix):
    original = save_failure(tmp_path / ORIGINALS, KILL, PAUSE)
    save_failure(tmp_path, KILL, original=original)
    fixed = declare() if is_whole_fix else declare(pause="invalid")
    assert [saved.path for saved in list_saved(fixed, tmp_path) if saved.record.failure] == ([] if is_whole_fix else [original])
