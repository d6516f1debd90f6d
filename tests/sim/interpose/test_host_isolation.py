"""A host sees neither the real machine through a captured function, nor another host through `fileinput`."""

import fileinput
import os
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from killpoint import Cluster, Scenario

CAPTURED = {name: partial(getattr(os, name)) for name in ("access", "getcwd", "listdir", "mkdir", "remove", "rename", "stat", "uname")}


def run(**programs):
    def main(host):
        programs[host.name](host)
        time.sleep(3600)

    with Cluster(type("Hosts", (Scenario,), {"hosts": dict.fromkeys(programs, main)})) as cluster:
        cluster.advance(1)


def test_captured_functions_see_the_host_and_afterwards_the_real_machine(tmp_path):
    real = tmp_path / "real"
    real.touch()
    seen = []

    def main(host):
        CAPTURED["mkdir"]("/data")
        Path("/data/a").write_text("abc")
        CAPTURED["rename"]("/data/a", "/data/b")
        with ThreadPoolExecutor() as pool:
            seen.append(pool.submit(CAPTURED["listdir"], "/data").result())
        seen.append(CAPTURED["stat"]("/data/b").st_size)
        seen.append(CAPTURED["access"](real, os.R_OK))
        seen.append(CAPTURED["getcwd"]() == str(Path.cwd()))
        seen.append(CAPTURED["uname"]().nodename)

    run(a=main)
    assert seen == [["b"], 3, False, True, "a"]
    assert CAPTURED["listdir"](tmp_path) == ["real"]


def test_each_host_has_its_own_current_input():
    seen = []

    def main(host):
        Path(host.name).write_text("x\ny\n")
        with fileinput.input([host.name]) as lines:
            for _ in lines:
                time.sleep(0.1)
                seen.append((host.name, fileinput.filename(), fileinput.lineno()))

    run(a=main, b=main)
    assert sorted(seen) == [("a", "a", 1), ("a", "a", 2), ("b", "b", 1), ("b", "b", 2)]
