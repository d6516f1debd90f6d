"""The fresh process that confirms a failure sees what the search has seen."""

import os
import subprocess
import sys

import pytest
from process_runs import play, printed

pytestmark = pytest.mark.slow

SCENARIO = """
import shop
from killpoint import Scenario, app

class Broken(Scenario):
    hosts = {"a": app("python", args=["-c", shop.PROGRAM], process=True)}
    run_for = 0.5
"""
SEND_ADDRESSES = """
import importlib.util, socket
importlib.util.find_spec("a_missing_plugin")
objects = [bytes(size) for size in range(8, 200, 8)]
server = socket.create_server(("", 80))
socket.create_connection(("a", 80)).sendall(repr([*map(id, objects)]).encode())
server.accept()[0].recv(1)
raise KeyError
"""


@pytest.mark.parametrize("out", [".killpoint", "tests/found"])
def test_neither_a_new_output_folder_nor_a_local_copy_of_a_package_changes_the_replay(tmp_path, out):
    files = {"site/shop.py": f"PROGRAM = {SEND_ADDRESSES!r}", "checkout/shop.py": "PROGRAM = ''", "checkout/tests/broken.py": SCENARIO}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    env = {**os.environ, "PYTHONPATH": str(tmp_path / "site"), "PYTHONSAFEPATH": "", "KILLPOINT_SHRINKING": "0"}
    command = [sys.executable, "-P", "-m", "killpoint", "explore", "tests/broken.py:Broken", "--examples=1", "--jobs=1", f"--out={out}"]
    ended = subprocess.run(command, cwd=tmp_path / "checkout", env=env, capture_output=True, text=True, check=False)
    assert "KeyError" in ended.stdout
    assert ", confirmed in a fresh process" in ended.stdout


def test_the_names_of_celerys_reply_queues_do_not_depend_on_addresses(script):
    pytest.importorskip("kombu")
    source = """
        import sys
        from kombu.common import oid_from
        class Mailbox: pass
        *padding, first, second = [Mailbox() for _ in range(int(sys.argv[1]))]
        for owner in (first, first, second, {}):
            print(oid_from(owner))
    """
    names = printed(play({"a": script(source, args=["2"])}))
    assert names[0] == names[1]
    assert len(set(names)) == 3
    assert printed(play({"a": script(source, args=["999"])})) == names


def test_repeatable_ids_apply_to_the_named_function_in_a_process_and_its_child(script):
    source = """
        import ctypes, subprocess, sys
        def name(thing): return id(thing)
        *padding, thing = [[] for _ in range(int(sys.argv[1]))]
        assert ctypes.cast(id(thing), ctypes.py_object).value is thing
        assert name(thing) == name(thing) != id(thing)
        print(name(thing))
        if len(sys.argv) == 2:
            subprocess.run([sys.executable, __file__, sys.argv[1], "child"], check=True)
    """

    def list_names(padding):
        return printed(play(dict.fromkeys("ab", script(source, args=[padding])), repeatable_ids=["__main__.name"]))

    names = list_names("1")
    assert len(set(names)) == 4
    assert list_names("999") == names
