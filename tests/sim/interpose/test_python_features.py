"""Programs that use the features of Python 3.15 behave in a host as they do for real."""

import _thread
import asyncio
import collections
import mmap
import os
import pickle
import signal
import sqlite3
import sys
import threading
import time
import types
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, ClassVar
from unittest import mock

import pytest
from cryptography.cobblestone import Cobblestone128Encryptor

from killpoint import Call, Cluster, Scenario, Schedule, app, operation
from killpoint.properties import Linearizable
from killpoint.properties._support.signatures import read_types
from killpoint.sim import codec
from killpoint.sim.interpose.packages.private_names import PrivateNames
from killpoint.sim.session import adapted_packages, run

if TYPE_CHECKING:
    from collections.abc import Hashable

    from killpoint import Client

pytestmark = pytest.mark.medium


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)


def make_cluster(**hosts):
    return Cluster(type("Hosts", (Scenario,), {"hosts": hosts, "waive": ["no-properties", "host-exited", "shared-state"]}))


def call_in_host(function):
    def program(host):
        host.observe(result=function())
        time.sleep(99)

    with make_cluster(n1=program) as cluster:
        cluster.advance(9)
        return cluster.observed("n1")["result"]


def name_error(function):
    try:
        function()
    except Exception as error:
        return type(error).__name__
    return ""


def pickle_functions():
    clock, opener = pickle.loads(pickle.dumps((collections.defaultdict(time.time), open)))
    return clock.default_factory is time.time, opener is open, time.sleep.__qualname__


def mock_a_lock():
    with mock.MagicMock(spec=threading.Lock) as lock:
        lock.acquire()
    return issubclass(type(threading.Lock()), threading.Lock)


def watch_the_loop_of_another_thread():
    seen, is_blocked, may_end = [], threading.Event(), threading.Event()

    async def block():
        seen.extend((asyncio.get_running_loop(), asyncio.current_task()))
        is_blocked.set()
        may_end.wait()

    thread = threading.Thread(target=asyncio.run, args=(block(),))
    thread.start()
    is_blocked.wait()
    found = asyncio.current_task(seen[0])
    may_end.set()
    thread.join()
    return found is seen[1], "stopped" in repr(thread)


def misuse_files():
    Path("data").write_bytes(b"hello")
    with Path("data").open("r+b", buffering=0) as file, mmap.mmap(file.fileno(), 0, trackfd=False) as mapped:
        mistakes = lambda: mapped.resize(9), lambda: os.readinto(file.fileno(), b"abc"), lambda: sqlite3.connect("db", 5.0)
        return *map(name_error, mistakes), file.read()


def wait_for_a_signal():
    return signal.sigtimedwait([signal.SIGUSR1], Decimal("0.01"))


@pytest.mark.skipif(sys.platform != "linux", reason="macOS has neither `mmap.resize` nor `sigtimedwait`")
@pytest.mark.parametrize("function", [pickle_functions, mock_a_lock, watch_the_loop_of_another_thread, misuse_files, wait_for_a_signal])
def test_a_host_gets_the_real_result(function):
    assert call_in_host(function) == function()


def test_a_thread_of_a_host_does_not_rename_the_process():
    before = _thread._get_name()
    call_in_host(lambda: setattr(threading.current_thread(), "name", "worker-7"))
    assert _thread._get_name() == before


def test_a_cobblestone_key_depends_only_on_the_schedule():
    first, second = (call_in_host(lambda: Cobblestone128Encryptor.generate_key()) for _ in "ab")  # noqa: PLW0108  # looked up in the host
    assert first == second


def test_a_custom_eager_factory_cancels_tasks_in_the_order_of_their_creation():
    async def cancel_group():
        async def wait(number):
            try:
                await asyncio.sleep(5)
            finally:
                ended.append(number)

        ended = []
        asyncio.get_running_loop().set_task_factory(asyncio.create_eager_task_factory(real_task))
        async with asyncio.TaskGroup() as group:
            for number in range(12):
                group.create_task(wait(number))
            group.cancel()
        return ended

    real_task = asyncio.Task
    assert call_in_host(lambda: asyncio.run(cancel_group())) == list(range(12))


# -- lazy imports -----------------------------------------------------------------------------------


def test_a_lazy_name_that_is_first_used_between_two_runs_is_simulated(monkeypatch):
    module = types.ModuleType("lazy_facts")
    exec("lazy from socket import gethostname\ndef name(): return gethostname()", vars(module))
    monkeypatch.setitem(sys.modules, module.__name__, module)
    call_in_host(int)
    real = module.name()
    assert (call_in_host(module.name), module.name()) == ("n1", real)


WORKERS = """
import threading

lazy import slow_store

threads = [threading.Thread(target=lambda: slow_store.rows.append(1)) for _ in "ab"]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
open("rows", "w").write(str(len(slow_store.rows)))
"""


def test_a_second_thread_waits_for_a_lazy_import():
    Path("slow_store.py").write_text("import time\ntime.sleep(0.2)\nrows = []\n")
    Path("workers.py").write_text(WORKERS)
    with make_cluster(web=app(str(Path("workers.py").absolute()))) as cluster:
        cluster.advance(1)
        assert cluster.files("web").read_text("rows") == "2"


def test_the_lazy_mode_of_one_app_reaches_no_other():
    report = "time.sleep(0.1)\nprint(sys.get_lazy_imports(), file=open('mode', 'w'), end='', flush=True)\n"
    Path("quick.py").write_text(f"import sys, time\nsys.set_lazy_imports('all')\n{report}")
    Path("usual.py").write_text(f"import sys, time\n{report}")
    with make_cluster(a=app(str(Path("quick.py").absolute())), b=app(str(Path("usual.py").absolute()))) as cluster:
        cluster.advance(1)
        assert [cluster.files(name).read_text("mode") for name in "ab"] == ["all", "normal"]


# -- annotations and values -------------------------------------------------------------------------


async def keep_one(host):
    value = None
    while True:
        message = await host.receive()
        value = value if message.body is None else message.body
        message.reply(value)


class Cell[T]:
    def __init__(self):
        self.value = None

    def write(self, value: Hashable) -> None:
        self.value = value

    def read(self) -> T:
        return self.value


class Annotated(Scenario):
    hosts: ClassVar = {"n1": keep_one}
    properties = (Linearizable(Cell[int]),)

    @operation(weight=0)
    async def write(self, client: Client, value: Hashable) -> None:
        await client.request("n1", value, timeout=1)

    @operation()
    async def read(self, client: Client):
        return await client.request("n1", None, timeout=1)


@dataclass(frozen=True)
class Order:
    labels: frozendict


@pytest.mark.parametrize("value", [frozendict(a=0), Order(frozendict(a=1)), {frozendict(a=0): 2}, frozendict(a=[1])], ids=repr)
def test_a_frozendict_keeps_its_type_in_an_annotated_scenario_and_its_file(value):
    schedule = Schedule("it", 1, (Call(0.1, "c1", "write", {"value": value}), Call(0.2, "c1", "read")))
    stored = codec.decode(codec.encode(schedule).encode(), "file", Annotated).schedule
    assert run(stored, Annotated).status.value == "valid"
    with Cluster.from_schedule(Annotated, stored) as cluster:
        result = cluster.call("read")
    assert (result, repr(result)) == (value, repr(value))


def test_only_the_annotations_that_can_be_evaluated_count():
    def function(client: Client, count: int, items: list[Hashable], path: "Path", other: "Client"): ...

    assert read_types(function, ["client", "count", "items", "path", "other", "absent"]) == {"count": int, "path": Path}


# -- private names ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("names", "status"),
    [
        (PrivateNames("trio", "0.1", "trio", ("Event.set",)), "valid"),
        (PrivateNames("trio", "0.1", "trio", ("Event._renamed",)), "unknown"),
        (PrivateNames("trio", "9999.0", "trio", ("Event._renamed",)), "valid"),
        (PrivateNames("trio", "0.1", "trio", ("Event._renamed",), are_for_cancellations=True), "valid"),
        (PrivateNames("trio", "0.1", "not_loaded", ("anything",)), "valid"),
    ],
)
def test_a_run_is_unknown_if_a_newer_package_lacks_a_name_that_it_needs(monkeypatch, names, status):
    monkeypatch.setattr(adapted_packages, "NEEDED", (names,))
    record = run(Schedule("it", 1, (Call(0.1, "c1", "read"),)), Annotated)
    assert record.status.value == status
    assert ("install the tested trio==0.1" in record.verdicts[0].reason) == (status == "unknown")


@pytest.mark.parametrize("names", adapted_packages.NEEDED, ids=lambda names: names.module)
def test_the_installed_packages_have_the_names_that_their_adapters_need(names):
    pytest.importorskip(names.module, exc_type=ImportError)
    assert not names.describe_missing()
