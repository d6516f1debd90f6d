"""Files that an earlier release wrote keep their meaning."""

from pathlib import Path

from echo_cluster import Echo

from killpoint import faults
from killpoint.properties.history import Incident
from killpoint.sim import codec
from killpoint.sim.schedule import Inject, Schedule, TcpNoise
from killpoint.sim.session import run


def read(name):
    return codec.read(Path(__file__).parent / "stored" / f"{name}.json", Echo).schedule


def save_and_read(schedule):
    return codec.decode(codec.encode(schedule).encode(), "saved").schedule


def incidents(record, *kinds):
    return [event for event in record.history if isinstance(event, Incident) and event.kind in kinds]


def test_a_stored_rolling_restart_kills_without_warning():
    schedule = read("rolling_restart")
    assert [event.kind for event in incidents(run(schedule, Echo), "sigterm", "kill", "crash")] == ["kill"] * 3
    assert save_and_read(schedule) == schedule


def test_a_new_rolling_restart_stays_graceful_when_it_is_saved():
    schedule = save_and_read(Schedule("Echo", 1, (Inject(0.1, faults.RollingRestart()),)))
    assert [event.kind for event in incidents(run(schedule, Echo), "sigterm", "kill", "crash")] == ["sigterm", "crash"]


def test_a_stored_partition_cuts_only_links_within_the_system():
    record = run(read("partition"), Echo)
    links = {("n1", "n2"), ("n1", "n3"), ("n2", "n1"), ("n3", "n1")}
    assert [set(event.detail["links"]) for event in incidents(record, "cut")] == [links, links]
    assert [operation.result for operation in record.history.operations] == ["a whole message"] * 6


def test_stored_noise_neither_splits_nor_merges_writes():
    record = run(read("noise"), Echo, keep_noise=True)
    assert record.noise
    assert not any(isinstance(decision, TcpNoise) for decision in record.noise)
    assert [operation.result for operation in record.history.operations] == ["a whole message"] * 6
