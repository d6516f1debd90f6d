"""Find the executable of an app, and recognize one that cannot run."""

import platform
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from process_runs import play, printed

from killpoint import ScenarioError, app
from killpoint.sim.processes import stuck
from killpoint.sim.processes.errors import ServerError
from killpoint.sim.processes.runtimes import read_runtime

GO_NOTE = r'__asm__(".pushsection .note.go.buildid, \"a\"; .long 4, 4, 4; .ascii \"Go\\0\\0abcd\"; .popsection");'
SERVER = "int main(void) { return socket(AF_INET, SOCK_STREAM, 0) < 0; }"
IDLE = "int main(void) { return 0; }"


@pytest.fixture
def build(tmp_path):
    """Return a function that compiles C into the project's executable `broker`."""

    def compile_broker(source, *options):
        path = tmp_path / "project/broker"
        path.parent.mkdir(exist_ok=True)
        source = f"#include <sys/socket.h>\n#include <unistd.h>\n{source}".encode()
        done = subprocess.run([shutil.which("cc"), *options, "-xc", "-", "-o", path], input=source, check="-static" not in options)
        if done.returncode:
            pytest.skip("there is no static C library")
        return path

    return compile_broker


def read_reason(program):
    (verdict,) = play({"a": program}).verdicts
    assert verdict.status == "unknown"
    return verdict.reason


@pytest.mark.smoke("static child")
@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "option", "wrapper", "reason"),
    [
        (SERVER, "-static", "./broker & sleep 99", "statically linked"),
        (IDLE, "-static", "exec ./broker", "statically linked"),
        (GO_NOTE + IDLE, "-pie", "./broker; exit 1", "a Go program"),
        (f'{GO_NOTE} char name[] = "net.socket"; {IDLE}', "-static", "PATH=$PWD broker; exit 1", "a Go program"),
    ],
    ids=["static child", "static host", "dynamic Go", "static Go"],
)
@pytest.mark.usefixtures("without_trap")
def test_a_program_that_cannot_be_trapped_is_unknown_behind_a_wrapper(script, build, source, option, wrapper, reason):
    build(source, option)
    found = read_reason(script(wrapper, "start.sh", preload=False))
    assert "broker cannot be simulated" in found
    assert reason in found


@pytest.mark.slow
@pytest.mark.usefixtures("without_trap")
def test_only_one_run_waits_for_a_static_executable(script, build, monkeypatch):
    build("int main(void) { pause(); }", "-static")
    program = script("import os\nos.posix_spawn('./broker', ['broker'], {})\nos.wait()", preload=False)
    monkeypatch.setattr(stuck, "_BLOCKED_LOOKS", 3)
    reason = read_reason(program)
    assert "statically linked" in reason
    build(IDLE, "-static")
    assert read_reason(program) == reason


@pytest.mark.slow
@pytest.mark.parametrize("wrapper", ["./broker; exit 1", "exec ./broker /bin/false"])
@pytest.mark.usefixtures("without_trap")
def test_a_static_tool_does_not_hide_the_crash_of_another_program(script, build, wrapper):
    build("int main(int count, char **words) { return count > 1 && execv(words[1], words + 1); }", "-static")
    assert play({"a": script(wrapper, "start.sh", preload=False)}).status == "invalid"


@pytest.mark.slow
def test_a_search_stops_early_if_its_program_never_runs(build):
    project = build(GO_NOTE + IDLE).parent
    source = "from killpoint import Scenario, app\nclass Queue(Scenario):\n    hosts = {'a': app('./broker', process=True)}\n"
    source += "from killpoint.sim.processes import runtimes\nruntimes.can_trap_calls = lambda: False"
    (project / "scenario.py").write_text(source)
    command = [sys.executable, "-m", "killpoint", "explore", "scenario.py:Queue", "--jobs", "1"]
    output = subprocess.run(command, cwd=project, capture_output=True, text=True, check=False).stdout
    assert " 5 schedules," in output
    assert "verdict unknown" in output


def test_ordinary_and_damaged_files_are_not_refused(tmp_path):
    assert read_runtime(Path(sys.executable)) is None
    for number, content in enumerate([b"", b"#!", b"#!/bin/sh\n", b"\x7fELF\2\1", b"\x7fELF\2\1" + b"\xff" * 99]):
        path = tmp_path / str(number)
        path.write_bytes(content)
        path.chmod(0o755)
        assert read_runtime(path) is None


@pytest.mark.slow
def test_a_target_is_a_path_or_a_command_of_the_caller(tmp_path, monkeypatch):
    (tmp_path / "tool").write_text("#!/bin/sh\necho ${0##*/}")
    (tmp_path / "tool").chmod(0o755)
    (tmp_path / "broker8.2").symlink_to("tool")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    for target in ("broker8.2", tmp_path / "broker8.2"):
        assert printed(play({"a": app(target, process=True, preload=False)})) == ["broker8.2"]


def test_a_missing_command_is_a_usage_error(tmp_path):
    with pytest.raises(ServerError, match=r"/usr/sbin.*set PATH in `env`"):
        play({"a": app("absent_broker", process=True)})
    with pytest.raises(ScenarioError, match="no executable"):
        app(tmp_path / "broker", process=True)
    (tmp_path / "broker").touch()
    with pytest.raises(ScenarioError, match="not executable"):
        app(tmp_path / "broker", process=True)


LEFTOVERS = r"""
#include <setjmp.h>
#include <stdio.h>
#include <string.h>
static unsigned long found[64];
static void clear(void) { char below[1024]; memset(below, 0, sizeof below); }
static void leave_cookies(void) { jmp_buf place; setjmp(place); }
static void pick_up(void) { unsigned long unset[64]; memcpy(found, unset, sizeof unset); }
static void descend(void) { char gap[64]; memset(gap, 0, sizeof gap); leave_cookies(); }
int main(int count, char **arguments) {
    char small[8];
    if (count > 1) return !strcpy(small, arguments[1]);
    clear();
    descend();
    pick_up();
    for (int index = 0; index < 64; index++) printf("%lx\n", found[index] >> 48); /* the bits that no address has */
}
"""
PROTECTED = "-w", "-fstack-protector-all", "-Wl,-z,now"


@pytest.mark.slow
@pytest.mark.skipif(platform.machine() != "x86_64", reason="the cookies are fixed only on x86-64")
def test_uninitialized_memory_shows_no_entropy_of_the_kernel(build):
    broker = app(build(LEFTOVERS, *PROTECTED), process=True)
    first, second = (printed(play({"a": broker})) for _ in range(2))
    assert len(set(first)) > 2  # the canary, a mangled address and zero
    assert first == second


@pytest.mark.slow
def test_an_overflow_of_the_stack_still_aborts_the_program(build):
    record = play({"a": app(build(LEFTOVERS, *PROTECTED), args=["x" * 20], process=True)})
    assert record.status == "invalid"
    assert any("stack smashing detected" in line.text for line in record.logs)
