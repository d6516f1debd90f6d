"""Nodes join and leave while clients keep working."""

import pytest

from killpoint import Call, Inject, Schedule
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.properties import Observe
from killpoint.sim.faults import AddHost, Kill, Partition, Pause, RemoveHost
from killpoint.sim.session import run


def history(*actions, seed=1, **more):
    record = run(Schedule("civictrust", seed=seed, actions=actions, **more), CivicTrust)
    assert record.failure is None, record.failure
    return record.history


@pytest.mark.medium
def test_clients_find_a_leader_that_joined_later():
    issue = Call(4.0, "c1", "issue", {"document": 1, "issuer": "court"})
    for seed in range(12):
        told = history(Inject(1.0, AddHost()), Inject(2.0, Pause(target="leader", duration=3.0)), issue, seed=seed)
        leaders = [event.host for event in told if isinstance(event, Observe) and event.values.get("role") == "leader"]
        if leaders[-1] == "n4":
            assert next(operation.ok for operation in told.operations if operation.function == "issue")
            return
    raise AssertionError("the new node never led")


def test_concurrent_membership_changes_are_serialized():
    told = history(Inject(1.0, AddHost()), Inject(1.0, RemoveHost(target="n1")))
    members = [event.values["members"] for event in told if isinstance(event, Observe) and "members" in event.values]
    assert members[-1] == ("n2", "n3", "n4")


def test_a_node_that_starts_after_the_others_left_does_not_lead_alone():
    actions = Inject(0.0, Kill(target="n2", duration=1.0)), Inject(0.3, RemoveHost(target="n1")), Inject(0.3, RemoveHost(target="n3"))
    told = history(*actions, budget="unlimited")
    assert not [event for event in told if isinstance(event, Observe) and event.host == "n2" and event.values.get("role") == "leader"]


def test_a_node_that_is_removed_while_cut_off_need_not_work_again():
    told = history(Inject(0.0, Partition(target="n3")), Inject(1.0, RemoveHost(target="n3")))
    assert any(isinstance(event, Observe) and event.host == "n3" and event.values.get("mode") == "minority" for event in told)


class TwoSpares(CivicTrust):
    spares = dict.fromkeys(("n4", "n5"), CivicTrust.spares["n4"])


def test_the_next_node_joins_when_a_majority_has_all_documents():
    actions = (
        Inject(0.2, Partition(target="leader")),
        Call(0.7, "c1", "issue", {"document": 1, "issuer": "registry"}),
        Inject(0.8, AddHost()),
        Inject(1.0, AddHost()),
        Inject(1.0, Kill(target="leader")),
    )
    record = run(Schedule("two-spares", seed=8575953598263538148, actions=actions, budget="unlimited"), TwoSpares)
    assert [strike.effect for strike in record.strikes] == ["struck"] * 4
    assert record.failure is None, record.failure
