"""`Cluster` scripts do what they say, fail when a property does, and replay as the identical run."""

import re
from contextlib import suppress
from pathlib import Path
from random import Random
from unittest.mock import Mock

import pytest
from small_systems import NODES, Correct, StaleReads, Stuck

import killpoint
from killpoint import Cluster, ClusterError, Failed, Noise, PropertyFailedError, Unknown, faults
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.sim.activation import patching
from killpoint.sim.interpose import imported_names
from killpoint.sim.scenario import ScenarioError


def test_calls_return_results_and_raise_what_the_client_saw():
    with Cluster(Correct) as cluster:
        cluster.call("write", 5)
        assert cluster.call("read", client="c2") == 5
        assert cluster.start("write").arguments == {"value": 6}
        with pytest.raises(Failed, match="negative"):
            cluster.call("write", value=-1)
        cluster.kill("primary")
        with pytest.raises(Unknown, match="timed out"):
            cluster.call("read")
        assert (cluster.down, cluster.find(role="backup")) == (("n1",), ("n2", "n3"))
        cluster.restart()
        assert cluster.call("read") == 6
        assert [operation.outcome.value for operation in cluster.history.operations] == ["ok", "ok", "ok", "fail", "info", "ok"]


def test_a_started_call_overlaps_a_pause_and_ends_after_the_resume():
    with Cluster(Correct) as cluster:
        cluster.pause("n1")
        write = cluster.start("write", 1)
        cluster.advance(0.5)
        assert (write.done, cluster.paused, cluster.now) == (False, ("n1",), 0.5)
        cluster.resume("n1")
        cluster.run_until(lambda: write.done)
        assert cluster.now < 0.51


def test_heal_ends_partitions_of_every_kind():
    with Cluster(Correct) as cluster:
        cluster.partition("n1", "n2")
        assert set(cluster.cuts) == {("n1", "n3"), ("n2", "n3"), ("n3", "n1"), ("n3", "n2")}
        cluster.inject(faults.Swizzle(targets=NODES, duration=9.0))
        cluster.inject(faults.Flap(target="n2", duration=9.0))
        cluster.advance(0.25)
        cluster.heal()
        assert cluster.cuts == ()
        cluster.advance(1.0)
        assert cluster.cuts == ()


def test_a_restart_ends_the_kill_so_that_it_does_not_undo_a_later_one():
    with Cluster(Correct) as cluster:
        cluster.inject(faults.Kill(target="n1", duration=1.0))
        cluster.restart("n1")
        cluster.kill("n1")
        cluster.advance(2.0)
        assert cluster.down == ("n1",)


def test_a_kill_waits_for_its_kill_point_and_fails_the_script_if_that_never_comes():
    with Cluster(Correct) as cluster:
        cluster.kill("n1", at="before-store")
        assert cluster.call("read") is None
        with pytest.raises(Unknown):
            cluster.call("write", 1)
        assert cluster.down == ("n1",)
    with pytest.raises(ClusterError, match="never injected"), Cluster(Correct) as cluster:
        cluster.kill("n2", at="before-store")


@pytest.mark.medium
def test_the_step_that_violates_a_property_raises_and_saves_the_schedule():
    steps = []
    with pytest.raises(PropertyFailedError, match=r"Linearizable\(Register\) fails") as caught, Cluster(StaleReads) as cluster:
        steps += [cluster.partition("n3"), cluster.call("write", 1), cluster.call("read", "n3")]
    assert steps == []
    replayed = killpoint.load(caught.value.path)
    assert (replayed.comparison, replayed.identical) == ("same failure", True)
    with pytest.raises(ClusterError, match="run is over"):
        cluster.advance(1.0)


@pytest.mark.medium
def test_a_violation_that_the_script_catches_is_raised_again():
    cluster = Cluster(StaleReads)
    cluster.partition("n3")
    cluster.call("write", 1)
    for step in (lambda: cluster.call("read", "n3"), cluster.heal):
        with pytest.raises(PropertyFailedError):
            step()
    with pytest.raises(PropertyFailedError), cluster:
        pass


def test_without_check_the_failing_run_is_returned():
    cluster = Cluster(StaleReads, check=False)
    cluster.partition("n3")
    cluster.call("write", 1)
    assert cluster.call("read", "n3") is None
    cluster.kill("n1")
    assert cluster.finish().failure.name == "Linearizable(Register)"
    assert not Path(".killpoint").exists()


def test_a_failed_assertion_names_a_saved_schedule():
    with pytest.raises(AssertionError, match="assert") as caught, Cluster(Correct) as cluster:
        assert cluster.call("read") == 1
    (path,) = re.findall(r"Replay: +killpoint replay (\S+)", caught.value.__notes__[0])
    assert [row["function"] for row in killpoint.load(path).operations] == ["read"]


@pytest.mark.medium
@pytest.mark.parametrize(("killed", "budget"), [("n1", None), ("all", None), ("n1", "unlimited")])
def test_a_stall_that_one_crash_causes_fails_however_many_hosts_the_script_crashed(killed, budget):
    cluster = Cluster(Stuck, budget=budget, check=False)
    cluster.kill(killed)
    assert cluster.finish().failure is not None


@pytest.mark.parametrize(
    ("step", "error", "complaint"),
    [
        (lambda cluster: cluster.kill("n9"), ScenarioError, "no host or role 'n9'"),
        (lambda cluster: cluster.partition("n1", "n9"), ScenarioError, "no host 'n9'"),
        (lambda cluster: cluster.call("wirte", 1), ScenarioError, "no operation 'wirte'"),
        (lambda cluster: cluster.call("write", 1, 2), ScenarioError, "takes value, each at most once"),
        (lambda cluster: cluster.call("read", key=1), ScenarioError, "takes no arguments, not key"),
        (lambda cluster: cluster.compromise_key("root"), ScenarioError, "no key 'root'"),
        (lambda cluster: cluster.kill("primary"), ClusterError, "kill primary did nothing in .* no host is primary"),
        (lambda cluster: cluster.restart("n1"), ClusterError, "restart n1 did nothing"),
        (lambda cluster: cluster.kill("all"), ClusterError, "over budget"),
        (lambda cluster: cluster.run_until(lambda: False, within=2), ClusterError, "still false after 2 virtual seconds"),
        (lambda cluster: (cluster.kill("c1"), cluster.call("read", client="c1")), ClusterError, "c1 stayed busy, down or paused"),
        (lambda cluster: cluster.advance(-1), ValueError, "not a duration"),
    ],
)
def test_a_step_that_cannot_happen_is_an_error(step, error, complaint):
    with Cluster(Correct, budget="quorum-safe") as cluster, pytest.raises(error, match=complaint):
        step(cluster)


def test_an_unknown_setting_is_refused():
    with pytest.raises(ScenarioError, match="no setting 'batch'"):
        Cluster(Correct, settings={"batch": 1})


@pytest.mark.medium
def test_a_stolen_key_is_revoked_once_the_theft_is_noticed():
    with Cluster(CivicTrust) as cluster:
        cluster.run_until(lambda: cluster.find(role="leader"))
        cluster.compromise_key("court")
        cluster.advance(1.0)
        assert cluster.call("issue", issuer="court") > 0
        cluster.notice_theft("court")
        with pytest.raises(ClusterError, match="did nothing"):
            cluster.notice_theft("court")
        cluster.advance(1.0)
        assert any(event.host == "operator" and event.kind == "send" and event.time < 3.0 for event in cluster.finish().trace)


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(25))
def test_any_script_replays_as_the_identical_run(seed):
    random = Random(seed)
    cluster = Cluster(Correct, seed=seed, noise=random.choice([None, Noise(latency=1.0, loss=0.1, duplicate=0.1, disk=1.0)]), check=False)
    steps = [
        lambda: cluster.call("write"),
        lambda: cluster.start("read"),
        lambda: cluster.advance(random.choice([0.001, 0.002, 1 / 3, 1.0, 2.5])),
        lambda: cluster.run_until(lambda before=len(cluster.history): len(cluster.history) > before, within=0.5),  # noqa: B008
        *(lambda step=step: step(random.choice(NODES)) for step in (cluster.kill, cluster.pause, cluster.partition)),
        *(cluster.restart, cluster.resume, cluster.heal),
    ]
    for _ in range(random.randrange(30)):
        with suppress(ClusterError, Unknown):
            random.choice(steps)()
    live = cluster._kp_finish()
    assert killpoint.load(cluster.save("script.json")).digest == live.digest


def test_noise_of_the_wrong_type_is_refused():
    with pytest.raises(ValueError, match=r"pass a killpoint\.Noise"):
        Cluster(object, noise=True)


def test_a_call_patches_the_standard_library_once_and_reads_the_modules_twice(monkeypatch):
    copies = Mock(wraps=imported_names.copy_modules)
    with Cluster(Correct) as cluster, monkeypatch.context() as patch:
        cluster.call("read")
        patch.setattr(imported_names, "copy_modules", copies)
        patch.setattr(patching, "copy_modules", copies)
        cluster.call("write", 1)
    assert copies.call_count == 2  # before and after the advance


@pytest.mark.medium
@pytest.mark.parametrize("check", [True, False])
def test_a_call_gives_the_same_run_as_a_start_and_a_wait(check):
    def play(call):
        outcomes = []
        cluster = Cluster(StaleReads, check=check)
        cluster.partition("n3")
        for operation, *values in [("write", 1), ("write", -1), ("read", "n1"), ("read", "n3"), ("read", "n2")]:
            try:
                outcomes.append(call(cluster, operation, *values))
            except (Failed, Unknown, PropertyFailedError) as error:
                outcomes.append(type(error))
        cluster.close()
        return outcomes, cluster.schedule

    outcomes, schedule = play(Cluster.call)
    assert (outcomes, schedule) == play(lambda cluster, *call: cluster.start(*call).wait())
    assert (PropertyFailedError in outcomes) is check
