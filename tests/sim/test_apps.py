"""`killpoint.app`: an existing entry point gets the arguments, environment, files and modules of a process of its own."""

import ast
import gc
import importlib
import importlib.metadata
import logging
import os
import platform
import socket
import subprocess
import sys

import pytest
from sim_apps import play

from killpoint import Inject, Scenario, Schedule, Session, app, faults
from killpoint.explore.explain.shared_state import explain_shared_state
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.session import run

COUNTER = """
    import importlib, time

    def main():
        for _ in range(2):
            from shop import state
            assert state is importlib.import_module("shop.state")
            state.count += 1
            print(state.count)
            time.sleep(1)
"""


@pytest.mark.medium
def test_globals_are_not_shared_with_other_hosts_later_starts_or_the_test(write):
    write("shop/__init__.py", "")
    write("shop/state.py", "count = 0")
    write("shop/cli.py", COUNTER)
    outer = importlib.import_module("shop.state")
    outer.count = 100
    program = app("shop.cli:main")
    assert play({"a": program, "b": program}, restart_at=0.5) == {"a": ["1", "1", "2"], "b": ["1", "2"]}
    assert sys.modules["shop.state"] is outer
    assert outer.count == 100
    assert "shop.cli" not in sys.modules


@pytest.mark.medium
def test_a_namespace_package_is_executed_again(write):
    write("shop/state.py", "count = 0")
    write("counter.py", COUNTER)
    assert play({"a": app("counter:main"), "b": app("counter:main")}, restart_at=0.5) == {"a": ["1", "1", "2"], "b": ["1", "2"]}


@pytest.mark.medium
def test_hosts_can_wait_and_be_killed_in_the_middle_of_an_import(write):
    write("slow.py", "import time\ntime.sleep(1)\nready = True")
    source = """
        import threading

        def use():
            import slow
            print(slow.ready)

        threading.Thread(target=use).start()
        use()
    """
    program = app(write("script.py", source))
    assert play({"a": program, "b": program}, restart_at=0.5) == {"a": ["True", "True"], "b": ["True", "True"]}


@pytest.mark.medium
@pytest.mark.parametrize("target", ["tool", "tool.__main__", "tool/__main__.py"])
def test_arguments_and_environment_belong_to_one_incarnation(write, target, tmp_path, monkeypatch):
    write("tool/__init__.py", "")
    source = """
        import os, sys, time
        from os import environ

        print(sys.argv[1:], os.getenv("MODE"), environ.get("SEEN"), os.getenv("REAL"))
        os.environ["SEEN"] = os.environ["HOSTNAME"]
        sys.argv.append("more")
        time.sleep(1)
        print(environ["SEEN"], sys.modules["__main__"].__dict__ is globals())
    """
    write("tool/__main__.py", source)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REAL", "1")
    argv, main = sys.argv[:], sys.modules["__main__"]
    lines = play({"a": app(target, args=["-v"], env={"MODE": "x"}), "b": app(target)}, restart_at=0.5)
    assert lines == {"a": ["['-v'] x None None"] * 2 + ["a True"], "b": ["[] None None None", "b True"]}
    assert (sys.argv, sys.modules["__main__"], os.getenv("SEEN"), os.getenv("REAL")) == (argv, main, None, "1")


@pytest.mark.medium
def test_initial_files_are_durable_and_written_once(write):
    source = """
        import os, time
        from pathlib import Path

        print(Path("/etc/shop/a.toml").read_text(), os.path.exists("once"), os.listdir("/srv/shop/data"))
        if os.path.exists("once"):
            os.remove("once")
            os.fsync(os.open("/", os.O_RDONLY))
        time.sleep(5)
    """
    program = app(write("script.py", source), files={"/etc/shop/a.toml": "x = 1", "once": b"", "/srv/shop/data/": ""})
    for _ in range(2):
        assert play({"a": program}, restart_at=1, keep="none") == {"a": ["x = 1 True []", "x = 1 False []"]}


@pytest.mark.medium
def test_an_app_that_each_start_creates_again_gets_its_files_once(write):
    script = write("script.py", "import os, time\nprint(os.listdir('/srv'))\nos.rename('/srv/new', '/srv/old')\ntime.sleep(5)")
    lines = play({"a": lambda host: app(script, args=[host.name], files={"/srv/new": ""})(host)}, restart_at=1)
    assert lines["a"][:2] == ["['new']", "['old']"]


@pytest.mark.medium
def test_an_installed_package_is_imported_once_and_does_not_change_the_first_run(write):
    write("site-packages/vendor.py", "import os, random\nsalt = random.random()\nmode = os.getenv('MODE')")
    script = write("script.py", "import random, vendor\nprint(random.random(), vendor.mode)")
    first, second = (play({"a": app(script, env={"MODE": "x"})}) for _ in range(2))
    assert first == second
    assert sys.modules["vendor"].mode is None


@pytest.mark.medium
def test_an_installed_service_is_executed_again(write):
    write("site-packages/shop/__init__.py", "")
    write("site-packages/shop/state.py", "count = 0")
    write("site-packages/shop/cli.py", COUNTER)
    script = write("script.py", "from shop.cli import main\nmain()")
    lines = play({"a": app("shop.cli:main"), "b": app(script, reload=["shop"])}, restart_at=0.5)
    assert lines == {"a": ["1", "1", "2"], "b": ["1", "2"]}


@pytest.mark.medium
@pytest.mark.parametrize("loop", ["trio", "asyncio"])
def test_an_async_entry_point_runs_on_the_loop_of_the_scenario(write, loop):
    write("state.py", "count = 0")
    source = f"""
        import os, {loop}

        async def main():
            for _ in range(2):
                import state
                state.count += 1
                print(os.environ["HOSTNAME"], state.count)
                await {loop}.sleep(1)
    """
    write("service.py", source)
    lines = play({"a": app("service:main"), "b": app("service:main")}, restart_at=0.5, loop=loop)
    assert lines == {"a": ["a 1", "a 1", "a 2"], "b": ["b 1", "b 2"]}


@pytest.mark.medium
def test_a_failing_exit_status_and_a_missing_module_are_crashes(write):
    write("service.py", "def main():\n    return 3")
    lines = play({"a": app("service:main"), "b": app("no_such_service:main")})
    assert lines == {"a": ["SystemExit: 3"], "b": ["ModuleNotFoundError: No module named 'no_such_service'"]}


@pytest.mark.parametrize(
    ("target", "options", "message"),
    [
        ("a b", {}, "the target must be"),
        (print, {}, "the target must be"),
        ("missing.py", {}, "there is no script missing.py"),
        ("a", {"args": "-v"}, "`args` must be a list of strings"),
        ("a", {"env": {"PORT": 1}}, "maps 'PORT' to 1"),
        ("a", {"files": {"x": 1}}, "maps 'x' to a int"),
        ("a", {"files": {"x": "", "x/y": ""}}, "inside another file"),
        ("a", {"reload": ["json"]}, "cannot reload 'json'"),
    ],
)
def test_bad_arguments_are_rejected(target, options, message):
    with pytest.raises(ScenarioError, match=message):
        app(target, **options)


# -- unsupported features -----------------------------------------------------------------------------

IMPORTS = "import asyncio, concurrent.futures, multiprocessing, os, subprocess, sys\n"


@pytest.mark.medium
@pytest.mark.parametrize(
    "call",
    [
        "subprocess.run(['sh'], capture_output=True)",
        "subprocess.run('no-such-program', shell=True)",
        "subprocess.run(['./hook'])",
        "os.fork()",
        "os.execv(sys.executable, ['python'])",
        "multiprocessing.Process(target=print).start()",
        "multiprocessing.Pool(1)",
        "multiprocessing.Pipe()",
        "concurrent.futures.ProcessPoolExecutor(1).submit(print)",
        "async def main(): await asyncio.create_subprocess_exec('sh', stdout=subprocess.PIPE)\nasyncio.run(main())",
    ],
)
def test_starting_a_process_is_refused_with_the_line_and_advice(write, call):
    script = write("script.py", IMPORTS + call)
    (crash,) = play({"a": app(script, files={"hook": "#!/bin/sh"})})["a"]
    assert "it has no other processes; run the program with killpoint.app(..., process=True)" in crash
    assert crash.endswith(f"({script}:2)")


@pytest.mark.medium
@pytest.mark.parametrize(
    "call",
    [
        "subprocess.call(['./no-such-program'])",
        "subprocess.check_output('no-such-program')",
        "os.execvp('no-such-program', ['x'])",
        "os.posix_spawn('/no-such-program', ['x'], {})",
        "asyncio.run(asyncio.create_subprocess_exec('no-such-program'))",
    ],
)
def test_a_missing_program_is_not_found(write, call):
    (crash,) = play({"a": app(write("script.py", IMPORTS + call))})["a"]
    assert crash.startswith("FileNotFoundError: [Errno 2] No such file or directory: ")


@pytest.mark.medium
def test_uvloop_is_replaced_by_the_loop_of_asyncio_even_if_it_was_imported_earlier(write):
    write("site-packages/uvloop.py", "class Loop: pass\ndef new_event_loop(): return Loop()")
    uvloop = importlib.import_module("uvloop")
    taken = uvloop.Loop
    script = write("script.py", "import asyncio, uvloop\nuvloop.install()\nprint(uvloop.run(asyncio.sleep(0.1, 'slept')))")
    lines = play({"a": app(script), "b": lambda _host: print(type(uvloop.new_event_loop()) is taken), "c": lambda _host: taken()})
    assert lines["a"][0] == "slept"
    assert lines["b"][0] == "False"
    assert lines["c"][0].startswith(f"RuntimeError: a class of uvloop cannot run on a simulated host ({__file__}:")
    assert isinstance(sys.modules["uvloop"].new_event_loop(), uvloop.Loop)


def test_the_code_digest_changes_when_a_module_of_the_app_is_edited(tmp_path):
    (tmp_path / "entry.py").write_text("import json\nimport digest_helper\n")
    scenario = type("Edited", (Scenario,), {"hosts": {"n1": app(str(tmp_path / "entry.py"))}})
    digests = set()
    for value in (1, 1, 2):
        (tmp_path / "digest_helper.py").write_text(f"VALUE = {value}\n")
        digests.add(scenario.code_digest())
    assert len(digests) == 2


def test_the_code_digest_parses_a_file_again_only_after_an_edit(tmp_path, monkeypatch):
    parsed, parse = [], ast.parse
    monkeypatch.setattr(ast, "parse", lambda source, *rest, **options: parsed.append(source) or parse(source, *rest, **options))
    entry = tmp_path / "entry.py"
    entry.touch()
    scenario = type("Edited", (Scenario,), {"hosts": {name: app(str(entry)) for name in ("n1", "n2")}})
    for helper in ("helper_a", "helper_b"):
        entry.write_text(f"import {helper}  # {tmp_path}\n")
        os.utime(entry, (1, 1))  # neither the size nor the time shows the edit
        (tmp_path / f"{helper}.py").touch()
        importlib.invalidate_caches()
        before = scenario.code_digest()
        (tmp_path / f"{helper}.py").write_text("VALUE = 1\n")
        assert scenario.code_digest() != before
        assert parsed.count(entry.read_bytes()) == 1


@pytest.mark.medium
def test_an_event_loop_that_a_shared_package_created_stops_the_host(write):
    source = """
        import selectors

        selector = selectors.DefaultSelector()

        def run():
            try:
                selector.select(0)
            except BaseException:
                print("swallowed")
    """
    write("site-packages/reactor.py", source)
    script = write("script.py", "import reactor\nreactor.run()\nprint('done')")
    lines = play({"a": app(script), "b": app(script, reload=["reactor"])}, reload=())
    (crash,) = lines["a"]
    assert crash.startswith("EscapeError: this event loop or selector was created outside the simulation")
    assert crash.endswith('reload=["reactor"])')
    assert lines["b"] == ["done"]
    sys.modules["reactor"].selector.close()
    assert play({"a": app(script)}) == {"a": ["done"]}


@pytest.mark.parametrize(("condition", "packages"), [("name in names", ("registry",)), ("name == 'shop'", None)])
def test_a_package_that_crashes_an_app_is_blamed_only_if_reloading_it_helps(write, monkeypatch, condition, packages):
    # The trial run misses state that only C code holds or that changes late.
    monkeypatch.setattr("killpoint.explore.inspection.reloading.find_reloaded", lambda *_: ())
    write("site-packages/registry.py", f"names = []\ndef add(name):\n  if {condition}: raise ValueError('bad')\n  names.append(name)")
    program = app(write("script.py", "import registry\nregistry.add('shop')"))
    scenario = type("Shops", (Scenario,), {"hosts": {"a": program, "b": program}})
    record = run(Schedule("shops", 0), scenario)
    assert record.failure.evidence.lines[0].endswith("ValueError: bad")
    cause = explain_shared_state(record, scenario)
    assert (cause and cause.packages) == packages


# -- files --------------------------------------------------------------------------------------------


@pytest.mark.medium
def test_a_database_next_to_the_script_is_simulated_and_survives_a_power_loss(write, tmp_path):
    source = """
        import pathlib, sqlite3, time

        db = sqlite3.connect(pathlib.Path(__file__).parent / "db.sqlite3", isolation_level=None)
        db.executescript("pragma synchronous = extra; create table if not exists starts (n); insert into starts values (1)")
        print(*db.execute("select count(*) from starts").fetchone())
        time.sleep(5)
    """
    assert play({"a": app(write("script.py", source))}, restart_at=1, keep="none") == {"a": ["1", "2"]}
    assert not (tmp_path / "db.sqlite3").exists()


@pytest.mark.medium
def test_installed_packages_have_metadata_and_data_files(write):
    write("site-packages/vendor-1.2.dist-info/METADATA", "Name: vendor\nVersion: 1.2\n")
    write("site-packages/vendor/__init__.py", "")
    write("site-packages/vendor/table.dat", "")
    source = """
        import importlib.metadata, os, vendor

        print(importlib.metadata.version("vendor"), "table.dat" in os.listdir(vendor.__path__[0]))
    """
    script = write("script.py", source)
    assert play({"a": app(script)}) == {"a": ["1.2 True"]}
    importlib.metadata.FastPath.__new__.cache_clear()
    digests = []
    for _ in range(2):  # the first run fills the cache of `importlib.metadata`
        session = Session(type("Apps", (Scenario,), {"hosts": {"a": app(script)}}), judge=False)
        session.world.advance(1)
        digests.append(session.finish().digest)
    assert digests[0] == digests[1]


@pytest.mark.medium
def test_an_edited_module_is_compiled_again(write):
    for text in ("one", "three"):
        write("edited.py", f"def main(): print({text!r})")
        assert play({"a": app("edited:main")}) == {"a": [text]}


# -- global state of the standard library -------------------------------------------------------------


@pytest.mark.medium
def test_streams_hooks_and_the_default_timeout_belong_to_one_incarnation(write):
    source = """
        import logging, socket, sys, time

        class Prefixed:
            def __init__(self, stream): self.stream = stream
            def write(self, text): self.stream.write(text.replace("start", "> start"))

        sys.stdout = Prefixed(sys.stdout)
        print("start", socket.socket().gettimeout(), logging.getLogRecordFactory().__name__)
        socket.setdefaulttimeout(3)
        logging.setLogRecordFactory(lambda *args: logging.LogRecord(*args))
        time.sleep(1)
        print("start", socket.socket().gettimeout())
    """
    program, first, last = app(write("script.py", source)), "> start None LogRecord", "> start 3.0"
    assert play({"a": program, "b": program}, restart_at=0.5) == {"a": [first, first, last], "b": [first, last]}
    assert socket.getdefaulttimeout() is None


@pytest.mark.medium
def test_configuring_logging_disables_only_the_loggers_of_this_start(write):
    source = """
        import logging, logging.config, time

        early = logging.getLogger("apps.early")
        logging.config.dictConfig({"version": 1})
        late = logging.getLogger("apps.late")
        print(early.disabled, late.disabled, late.propagate, len(late.filters))
        late.propagate = False
        late.addFilter(lambda record: False)
        time.sleep(1)
    """
    assert play({"a": app(write("script.py", source))}, restart_at=0.5) == {"a": ["True False True 0"] * 2}
    assert not logging.getLogger("apps.early").disabled


@pytest.mark.medium
def test_the_platform_can_be_described(write):
    source = """
        import ctypes.util, platform

        print(platform.uname_result(*"abcde").processor, platform.architecture()[0], ctypes.util.find_library("no-such-library"))
    """
    assert play({"a": app(write("script.py", source))}) == {"a": [f"{platform.processor()} {platform.architecture()[0]} None"]}


@pytest.mark.medium
def test_a_thread_can_wait_for_a_signal(write):
    source = """
        import os, signal, threading, time

        signal.signal(signal.SIGALRM, lambda *_: print("alarm"))
        signal.alarm(1)
        signal.pause()
        print(signal.sigtimedwait([signal.SIGTERM], 1))
        threading.Timer(1, os.kill, (os.getpid(), signal.SIGTERM)).start()
        print(signal.sigwait([signal.SIGINT, signal.SIGTERM]).name, round(time.time() % 60))
    """
    assert play({"a": app(write("script.py", source))}) == {"a": ["alarm", "None", "SIGTERM 3"]}


@pytest.mark.medium
def test_a_process_can_exit_while_its_daemon_waits_for_a_loopback_connection(write):
    source = """
        import select, socket, threading, time

        listener = socket.create_server(("localhost", 80))
        client = socket.create_connection(("localhost", 80))
        accepted, _ = listener.accept()
        threading.Thread(target=lambda: print(accepted.recv(1)), daemon=True).start()
        client.close()
        raise SystemExit(3)
    """
    assert play({"a": app(write("script.py", source))}) == {"a": ["SystemExit: 3"]}


# -- trio.run -----------------------------------------------------------------------------------------


@pytest.mark.medium
def test_trio_run_returns_raises_and_can_be_killed(write):
    source = """
        import contextvars, threading, time, trio

        name = contextvars.ContextVar("name")
        name.set("shop")
        time.sleep(0.1)
        lock = threading.Lock()

        def work():
            with lock:
                time.sleep(0.5)

        async def main(suffix):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(trio.to_thread.run_sync, work)
                nursery.start_soon(trio.to_thread.run_sync, work)
            return name.get() + suffix

        async def fail():
            raise KeyError("lost")

        try:
            print(trio.run(main, "!"), round(time.time() % 60, 1))
            trio.run(fail)
        finally:
            print("cleanup")
    """
    program, end = app(write("script.py", source)), ["cleanup", "KeyError: 'lost'"]
    assert play({"a": program, "b": program}, restart_at=0.5) == {"a": ["shop! 1.6", *end], "b": ["shop! 1.1", *end]}


@pytest.mark.medium
@pytest.mark.parametrize(
    ("call", "reason"),
    [
        ("threading.Timer(5, print).start(); trio.run(trio.sleep, 1)", "while it has other threads, such as Thread-1"),
        ("threading.Thread(target=lambda: trio.run(trio.sleep, 1)).start()", "outside its main thread"),
        ("trio.run(trio.sleep, 1, clock=trio.testing.MockClock())", "with `clock` or `strict_exception_groups=False`"),
    ],
)
def test_trio_run_is_refused_if_it_cannot_be_simulated(write, call, reason):
    script = write("script.py", f"import threading, trio, trio.testing\n{call}")
    (crash,) = play({"a": app(script)})["a"]
    assert crash.startswith(f"RuntimeError: a simulated host cannot call trio.run {reason} ({script}:2); ")


# -- less common calls --------------------------------------------------------------------------------

CONNECTED = """\
import _thread, faulthandler, os, socket, sys, time
listener = socket.create_server(("", 80))
client = socket.create_connection(("a", 80), timeout=2)
server, _ = listener.accept()
"""


@pytest.mark.medium
@pytest.mark.parametrize(
    ("source", "line"),
    [
        ("faulthandler.enable(); sys.stdout.reconfigure(line_buffering=True); print(client.timeout)", "2.0"),
        ("print(socket.gethostbyname_ex('a'))", "('a', [], ['10.0.0.1'])"),
        ("os.set_inheritable(client.fileno(), True); os.write(client.fileno(), b'x'); print(os.read(server.fileno(), 9))", "b'x'"),
        ("os.close(client.detach()); print(server.recv(9))", "b''"),
        ("new = socket.socket(fileno=client.detach()); client.close(); new.send(b'x'); print(server.recv(9), client.fileno())", "b'x' -1"),
        ("a, b = socket.socketpair(); f = b.makefile('rb'); b.close(); a.send(b'x'); a.close(); print(f.read())", "b'x'"),
        ("_thread.start_new_thread(lambda: print(time.sleep(3), round(time.time() % 60)), ()); time.sleep(4)", "None 3"),
    ],
)
def test_less_common_calls_work(write, source, line):
    assert play({"a": app(write("script.py", CONNECTED + source))}) == {"a": [line]}


@pytest.mark.medium
@pytest.mark.parametrize(
    ("source", "advice"),
    [
        ("os.openpty()", "script.py:5); use os.pipe"),
        ("client.send(b'x', socket.MSG_OOB)", "MSG_OOB in this call; leave it out"),
    ],
)
def test_calls_that_need_a_real_descriptor_fail_with_advice(write, source, advice):
    (crash,) = play({"a": app(write("script.py", CONNECTED + source))})["a"]
    assert advice in crash


@pytest.mark.medium
def test_finalize_callbacks_do_not_keep_the_modules_of_a_finished_run_alive(write):
    write("site-packages/probe.py", "references = []")
    source = """
        import probe, weakref

        def receiver(): pass
        def disconnect(): return receiver

        def main():
            weakref.finalize(receiver, disconnect)
            probe.references.append(weakref.ref(receiver))
    """
    write("signals.py", source)
    play({"a": app("signals:main")})
    gc.collect()
    assert {reference() for reference in sys.modules["probe"].references} == {None}


IMPORT_FRAMES = """
    import traceback, warnings

    for name in ("absent", "vendor.absent", "broken", "vendor.broken", "failing"):
        try:
            __import__(name)
        except Exception as error:
            print([frame.filename.rpartition("/")[2] for frame in traceback.extract_tb(error.__traceback__)])
    with warnings.catch_warnings(record=True, action="always") as caught:
        import old
    print(caught[0].filename.rpartition("/")[2])
"""


@pytest.mark.medium
@pytest.mark.parametrize("reload", [(), ("vendor",)])
def test_the_traceback_of_an_import_has_the_same_frames_as_in_python(write, tmp_path, reload):
    write("site-packages/vendor/__init__.py", "")
    write("site-packages/vendor/broken.py", "import absent")
    write("broken.py", "import absent")
    write("failing.py", "1 / 0")
    write("old.py", "import warnings; warnings.warn('old', stacklevel=2)")
    script = write("script.py", IMPORT_FRAMES)
    environment = {"PYTHONPATH": str(tmp_path / "site-packages")}
    real = subprocess.run([sys.executable, "-B", script], env=environment, capture_output=True, text=True, check=True)
    assert play({"a": app(script)}, reload=reload)["a"][:6] == real.stdout.splitlines()


@pytest.mark.medium
@pytest.mark.parametrize("emit", ["print", "logging.warning"])
def test_a_fault_strikes_the_app_whose_output_shows_the_role(write, emit):
    script = write("member.py", f"import logging, sys, time\n{emit}(sys.argv[1])\ntime.sleep(100)")
    patterns = {"leader": r"leads (?P<term>\d+)", "follower": "follows"}
    lines = {"a": "leads 9", "b": "leads 10", "c": "follows"}

    class Members(Scenario):
        hosts = {name: app(script, args=[line], roles=patterns) for name, line in lines.items()}  # noqa: RUF012

    record = run(Schedule(scenario="Members", seed=0, actions=(Inject(1.0, faults.Kill(target="leader")),)), Members)
    assert Members.roles == ("leader", "follower")
    assert [strike.hosts for strike in record.strikes] == [("b",)]


ALARMS = """
    import signal, time, trio

    async def wait_and_set_alarm():
        await trio.sleep(0.2)
        signal.setitimer(signal.ITIMER_REAL, 0.1)

    began = time.monotonic()
    signal.signal(signal.SIGALRM, lambda *_: print(round(time.monotonic() - began, 2)))
    signal.setitimer(signal.ITIMER_REAL, 0.1)
    trio.run(wait_and_set_alarm)
    time.sleep(0.2)
"""


@pytest.mark.medium
def test_an_alarm_fires_on_time_after_trio_has_started_or_ended(write):
    write("alarms.py", ALARMS)
    assert play({"a": app("alarms")}) == {"a": ["0.1", "0.3"]}
