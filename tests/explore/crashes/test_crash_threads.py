"""Crash sweeps of scripts and scenarios that use threads and asyncio."""

import os
import subprocess
import sys

import pytest

from killpoint.cli import main

LATE_RENAME = """\
import os, time
from concurrent.futures import ThreadPoolExecutor
def save():
    time.sleep(30)
    with open("new", "w") as file:
        file.write("hello")
    os.rename("new", "data")
def main():
    time.sleep(5)
    ThreadPoolExecutor().submit(save)
def check():
    time.sleep(7)
    assert not os.path.exists("data") or os.path.getsize("data") == 5
"""
ON_ASYNCIO = """\
import asyncio
async def main():
    print(await asyncio.to_thread(str, await asyncio.sleep(3, "awake")))
async def check(printed):
    await asyncio.sleep(3)
    assert printed == ["awake"]
"""
TRIO_CHECK = "import trio\ndef main(): pass\nasync def check():\n    await trio.sleep(0.1)\n"
BLOCKED = "import threading\ndef main():\n    open('f', 'w').close()\n    threading.Event().wait()\ndef check(): pass\n"
ENDLESS = "import time\ndef main():\n    open('f', 'w').close()\n    while True: time.sleep(1)\ndef check(): pass\n"
BYSTANDER = """\
import asyncio, threading
from killpoint import Scenario, operation
def writer(host):
    while True:
        message = host.receive()
        host.disk.write("f", b"x")
        message.reply(None)
async def bystander(host):
    thread = threading.Thread(target=threading.Event().wait)
    thread.start()
    loop = asyncio.get_running_loop()
    while True:
        await asyncio.to_thread(int)
        await asyncio.sleep(0.2)
        assert thread.is_alive() and asyncio.get_event_loop() is loop
class Store(Scenario):
    loop = "asyncio"
    hosts = {"writer": writer, "bystander": bystander}
    calm = 0.5
    @operation()
    async def write(self, client):
        await client.request("writer", None, timeout=0.1)
"""


@pytest.mark.parametrize("carrier", ["", "real"])
@pytest.mark.slow
def test_a_sweep_waits_for_a_sleeping_thread_and_names_its_lines(tmp_path, carrier):
    (tmp_path / "late.py").write_text(LATE_RENAME)
    command = [sys.executable, "-m", "killpoint", "crashes", "late.py", "--jobs", "1"]
    environment = {**os.environ, "KILLPOINT_THREADS": carrier}
    ended = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert ended.returncode == 1, ended.stderr
    assert "no fsync of new before the rename at late.py:7" in ended.stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "code"), [(ON_ASYNCIO, 0), (TRIO_CHECK, 0), (BLOCKED, 2), (ENDLESS, 2)], ids=["asyncio", "trio", "blocked", "endless"]
)
def test_a_script_passes_only_if_its_main_ends(written, source, code):
    written("waiting", source)
    assert main(["crashes", "waiting.py", "--jobs", "1"]) == code


@pytest.mark.slow
def test_a_fork_leaves_the_threads_of_other_hosts_alone(written):
    written("pair", BYSTANDER)
    assert main(["crashes", "pair.py:Store", "--operations", "2", "--jobs", "1"]) == 0
