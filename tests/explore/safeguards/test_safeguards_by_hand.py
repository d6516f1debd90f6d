"""On generated programs, each outcome of `killpoint safeguards` agrees with a search of a file that really lacks the line."""

import json
import subprocess
import sys
from random import Random

import pytest

from killpoint.explore.campaign.loop import search
from killpoint.explore.catalog import find_scenario
from killpoint.sim.schedule import Call, Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.slow

EXAMPLES = 12
PROGRAM = """
import trio
from killpoint import Scenario, faults, operation, unique
from killpoint.properties import Durable

async def store(disk, folder, item):
    await disk.write(f"{{folder}}/{{item}}", b"")
    await disk.fsync_directory(folder)  # by hand: pass

async def serve(host):
    {name}, inside = trio.{lock}, []

    async def handle(message):
        if message.body:
            async with {name}{target}:  # by hand: if True:
                {block}
            await store(host.disk, "{folder}", message.body)  # by hand: pass
            {extra}
        items = await host.disk.list("items")
        message.reply(tuple(items))

    async with trio.open_nursery() as nursery:
        while True:
            nursery.start_soon(handle, await host.receive())

class Generated(Scenario):
    hosts = {{"db": serve}}
    tolerates = 1
    faults = faults.{faults}()
    properties = [Durable("add", "read")]

    @operation(item=unique.text())
    async def add(self, client, item):
        await client.request("db", item, timeout=5.0)

    @operation(final=True)
    async def read(self, client):
        return await client.request("db", "", timeout=5.0)
"""


def generate(seed):
    choose = Random(seed).choice
    name, lock = choose(["turn", "gate", "lock"]), choose(["Lock()", "Semaphore(1)", "CapacityLimiter(1)"])
    race = "assert not inside; inside.append(1); await trio.sleep(0.1); inside.pop()"
    lock, block = [(lock, race), ("Condition()", f"{name}.notify()"), (lock, "pass")][seed % 3]
    second_write = 'await store(host.disk, "items", message.body)  # by hand: pass'
    folder, extra = choose([("items", "pass"), ("audit", second_write), ("items", second_write)])
    target, faults = choose(["", " as held"]), ["power_losses", "pauses"][seed % 2]
    return PROGRAM.format(name=name, lock=lock, block=block, folder=folder, extra=extra, target=target, faults=faults)


def judge_by_hand(path):
    scenario = find_scenario(f"{path}:Generated")
    single = run(Schedule("generated", 0, (Call(0.1, "c1", "add", {"item": "a"}),)), scenario)
    if single.failure is not None and single.failure.name == "NoCrash":
        return "broken"
    failures = []
    search(scenario, seed=0, examples=EXAMPLES * 3 // 2, each=lambda _number, record: failures.append(record.failure is not None))
    return "noticed" if any(failures) else "unnoticed"


@pytest.mark.parametrize("seed", range(6))
def test_outcomes_agree_with_deleting_the_line(tmp_path, monkeypatch, seed):
    monkeypatch.chdir(tmp_path)
    text = generate(seed)
    (tmp_path / "program.py").write_text(text, encoding="utf-8")
    command = [sys.executable, "-m", "killpoint", "safeguards", "program.py:Generated", f"--examples={EXAMPLES}", "-j1", "--json"]
    report = json.loads(subprocess.run(command, stdout=subprocess.PIPE, timeout=300, check=True).stdout)
    outcomes = {entry["line"]: entry["outcome"].replace("unneeded", "unnoticed") for entry in report["safeguards"]}

    expected, lines = {}, text.splitlines()
    for number, line in enumerate(lines, 1):
        if replacement := line.partition("# by hand: ")[2]:
            path = tmp_path / f"by_hand_{seed}_{number}.py"
            edited = [*lines[: number - 1], line.replace(line.lstrip(), replacement), *lines[number:]]
            path.write_text("\n".join(edited), encoding="utf-8")
            expected[number] = judge_by_hand(path)
    assert outcomes == expected
