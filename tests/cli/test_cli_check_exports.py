"""`killpoint check` accepts exported histories with enums, structs and a class's own equality."""
# ruff: noqa: RUF012

import time
from dataclasses import dataclass
from enum import Enum

import msgspec
import pytest

from killpoint import Cluster, Recorder, Scenario, operation
from killpoint.cli import main
from killpoint.properties.readers import write_history


class Light(Enum):
    OFF = "off"


@dataclass(frozen=True)
class Name:
    text: str

    def __eq__(self, other):
        return isinstance(other, Name) and self.text.casefold() == other.text.casefold()

    def __hash__(self):
        return hash(self.text.casefold())


class Entry(msgspec.Struct, frozen=True):
    key: str
    value: int


class Switch(Scenario):
    hosts = {"wall": lambda _host: time.sleep(1000)}
    state = Light.OFF

    @operation(value=[0])
    async def write(self, _client, value):
        self.state = value

    @operation()
    async def read(self, _client):
        return self.state


@pytest.mark.parametrize("written", [(), (Name("Lamp"),)], ids=["enum", "own-equality"])
def test_a_history_of_a_cluster(tmp_path, written):
    with Cluster(Switch) as cluster:
        for value in written:
            cluster.call("write", value=value)
        cluster.call("read")
    write_history(cluster.history, tmp_path / "history.jsonl")
    assert main(["check", str(tmp_path / "history.jsonl"), "--model", "register", "--option", "initial=off"]) == 0


def test_a_recorded_struct(tmp_path):
    path, recorder = tmp_path / "history.jsonl", Recorder()
    with recorder.call("writer", "put", Entry("lamp", 7)), recorder.call("reader", "get", "lamp") as attempt:
        attempt.result = 7
    recorder.save(path)
    assert main(["check", str(path), "--model", "kv"]) == 0
