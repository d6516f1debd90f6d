"""Python that an app starts by exec: a fork of the zygote takes it over, and behaves as a new interpreter does."""

import sys
import textwrap
from pathlib import Path

import pytest
from process_runs import play, printed

from killpoint import Inject, faults

pytestmark = pytest.mark.slow

CHILD = """
import os, resource, signal, sys, time
is_preloaded = "pure" in sys.modules
import pure, configured
"""
PARENT = """
import os, resource, signal, subprocess, sys, time
def start(*arguments, **options):
    return subprocess.Popen([sys.executable, *arguments], **options)
"""


@pytest.fixture
def family(script, tmp_path, monkeypatch):
    """Return a function that makes the hosts for the bodies of a parent and of `child.py`."""
    packages = tmp_path / "site-packages"
    packages.mkdir()
    (packages / "pure.py").write_text("OWNER = 'installed'")
    (packages / "configured.py").write_text("import os\nMODE = os.environ.get('MODE')")
    monkeypatch.syspath_prepend(packages)

    def make(parent, child, name="main.py"):
        program = script(parent if name.endswith(".sh") else PARENT + textwrap.dedent(parent), name)
        (tmp_path / "project/child.py").write_text(CHILD + textwrap.dedent(child))
        return {"a": program}

    return make


@pytest.mark.smoke
def test_a_shell_script_hands_its_variables_and_its_place_to_a_preloaded_python(family):
    child = """
        print(is_preloaded, configured.MODE, sys.argv, os.getpid() == int(os.environ["FIRST"]))
        signal.signal(signal.SIGTERM, lambda *_: (print("stops"), sys.exit(0)))
        time.sleep(100)
    """
    hosts = family("export MODE=set FIRST=$$; exec python child.py 'two words'", child, "start.sh")
    stop = Inject(1.0, faults.GracefulStop(target="a", duration=100.0))
    record = play(hosts, stop)
    assert printed(record)[:2] == ["True set ['child.py', 'two words'] True", "stops"]
    assert play(hosts, stop).digest == record.digest


@pytest.mark.parametrize("arguments", [["child.py"], ["-u", "-m", "child"], ["-c", "import child"]])
def test_a_child_inherits_descriptors_limits_and_signal_settings(family, arguments):
    parent = f"""
        reading, writing = os.pipe()
        os.umask(0o27)
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        os.environ.update(PIPE=str(writing), PARENT=str(os.getpid()))
        child = start(*{arguments}, stdin=subprocess.PIPE, pass_fds=[writing])
        os.close(writing)
        child.communicate(b"given")
        print(child.returncode, open(reading).read())
    """
    child = """
        print(is_preloaded, oct(os.umask(0)), signal.getsignal(signal.SIGHUP).name, resource.getrlimit(resource.RLIMIT_CORE))
        print(os.getppid() == int(os.environ["PARENT"]))
        os.write(int(os.environ["PIPE"]), sys.stdin.buffer.read())
        sys.exit(3)
    """
    assert printed(play(family(parent, child))) == ["True 0o27 SIG_IGN (0, 0)", "True", "3 given"]


@pytest.mark.parametrize("number", [9, 15])
def test_the_parent_sees_the_signal_that_ended_its_child(family, number):
    parent = f"child = start('child.py'); time.sleep(1); child.send_signal({number}); print(child.wait())"
    assert printed(play(family(parent, "print(is_preloaded); time.sleep(100)"))) == ["True", str(-number)]


def test_a_child_can_execute_python_again_and_fork(family):
    child = """
        if len(sys.argv) == 1:
            os.execv(sys.executable, [sys.executable, "child.py", "again"])
        if os.fork() == 0:
            os._exit(5)
        print(is_preloaded, os.wait()[1] >> 8)
        sys.exit(6)
    """
    assert printed(play(family("print(start('child.py').wait())", child))) == ["True 5", "6"]


def test_a_traceback_has_only_the_frames_of_the_program(family):
    parent = "print(start('child.py', stderr=subprocess.PIPE, text=True).communicate()[1].count('File '))"
    assert printed(play(family(parent, "print(is_preloaded); raise KeyError"))) == ["True", "1"]


def test_a_command_that_a_fork_cannot_reproduce_gets_a_new_interpreter(family):
    parent = """
        start("child.py").wait()
        start("-O", "child.py").wait()
        start("child.py", env={**os.environ, "PYTHONOPTIMIZE": "1"}).wait()
        time.sleep(10)  # the first start has not shown the following commands
        start("child.py", env={**os.environ, "MODE": "late"}).wait()
        os.mkdir("other")
        open("other/pure.py", "w").write("OWNER = 'local'")
        open("other/child.py", "w").write(open("child.py").read())
        start("other/child.py").wait()
    """
    record = play(family(parent, "print(is_preloaded, __debug__, configured.MODE, pure.OWNER)"), seconds=12.0)
    usual, optimized = "True True None installed", "False False None installed"
    assert printed(record) == [usual, optimized, optimized, "False True late installed", "False True None local"]


def test_another_path_to_the_same_interpreter_is_taken_over(family, monkeypatch):
    python = Path(sys.executable)
    monkeypatch.setattr(sys, "executable", f"{python.parent}/../{python.parent.name}/{python.name}")
    assert printed(play(family("python child.py", "print(is_preloaded)", "start.sh"))) == ["True"]
