"""The modules that a zygote imports early, and the state that each start still gets for itself."""

import socket
import sys
import textwrap

import pytest
from hypothesis import strategies
from process_runs import REAL_LIBC, declare, play, printed

from killpoint import Call, Inject, ScenarioError, Schedule, app, faults, operation
from killpoint.report.campaigns.threaded_code import describe_slow_starts
from killpoint.sim.processes import find_work, list_missing_guards
from killpoint.sim.processes.fork_server import ForkServer
from killpoint.sim.processes.lockstep import Lockstep
from killpoint.sim.processes.stuck import TurnWatch
from killpoint.sim.session import run

pytestmark = pytest.mark.slow


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Return a function that installs modules, given their sources by name."""
    packages = tmp_path / "site-packages"
    packages.mkdir()
    monkeypatch.syspath_prepend(packages)

    def write(**sources):
        for name, source in sources.items():
            (packages / f"{name}.py").write_text(textwrap.dedent(source))

    return write


FORKING_WORKER = """
    import os, socket, sys
    server = socket.create_server(("", 80))
    while True:
        with server.accept()[0] as connection:
            name = connection.recv(99).decode()
            if os.fork() == 0:
                print(name, name in sys.modules)
                __import__(name)
                os._exit(0)
            os.wait()
"""


def declare_jobs(worker, names, sent):
    @operation(name=names)
    def submit(_self, _client, name):
        sent.append(name)
        with socket.create_connection(("w1", 80)) as connection:
            connection.sendall(name.encode())
            connection.recv(1)

    return declare({"w1": worker}, submit=submit)


def submit_jobs(scenario, *names):
    calls = tuple(Call(float(at), "c1", "submit", {"name": name}) for at, name in enumerate(names, 1))
    return run(Schedule("jobs", 0, calls), scenario)


@pytest.mark.smoke
def test_the_imports_of_a_forked_job_are_learnt_once_from_the_operations(script, install):
    install(usual="", rare="")
    worker, sent = script(FORKING_WORKER), []
    cold = submit_jobs(declare_jobs(worker, ["usual"], sent), "usual", "rare")
    assert printed(cold) == ["usual True", "rare False"]

    sent.clear()
    assert submit_jobs(declare_jobs(worker, ["usual"], sent), "usual", "rare").digest == cold.digest
    submit_jobs(declare_jobs(worker, ["usual"], sent).sized(hosts=2))
    assert sent == ["usual", "rare"]

    other = declare_jobs(worker, strategies.just("rare"), sent)
    assert printed(submit_jobs(other, "usual", "rare")) == ["usual False", "rare True"]


def test_an_operation_that_is_broken_does_not_fail_a_run_without_it(script):
    broken = operation()(lambda _self, _client: 1 / 0)
    assert printed(play({"a": script("print('started')")}, broken=broken))[0] == "started"


def test_the_summary_names_a_module_that_keeps_many_others_out(script, install):
    parts = {f"part{number}": "import base" for number in range(60)}
    install(base="import names", names="import random\nNAME = random.choice('ab')", banner="print('banner')", **parts)
    record = play({"a": script(f"import banner, {', '.join(parts)}")})
    lines = describe_slow_starts({use: {name: 1} for use, name in record.statistics.threaded_code})
    assert lines[-1].startswith("Starts are slow: 61 of ")
    assert lines[-1].endswith("because they need names, which draws a random value when it is imported.")


def test_a_variable_matters_only_to_the_modules_that_are_imported_while_it_is_changed(script, install):
    install(**dict.fromkeys(("before", "during", "after"), "import os\nMODE = os.environ.get('MODE')"))
    source = """
        import os, sys
        print([name for name in ("before", "during", "after") if name in sys.modules])
        import before
        os.environ["MODE"] = "set"
        import during
        del os.environ["MODE"]
        import after
        print(before.MODE, during.MODE, after.MODE)
    """
    assert printed(play({"a": script(source)})) == ["['before', 'after']", "None set None"]


def test_a_module_that_sets_a_variable_keeps_the_value_of_the_app(script, install):
    install(defaults="import os\nMODE = os.environ.setdefault('MODE', 'default')")
    source = "import os\nos.environ['MODE'] = 'set'\nimport defaults\nprint(defaults.MODE)"
    assert printed(play({"a": script(source)})) == ["set"]


def test_a_generator_is_seeded_in_each_start_and_no_number_is_drawn_early(script, install):
    install(
        keeps="import random\nOWN, FIXED = random.Random(), random.Random(1)",
        draws="import random\nNUMBER = random.random()",
        draws_own="import random\nNUMBER = random.Random().random()",
    )
    source = """
        import sys
        early = [name for name in ("keeps", "draws", "draws_own") if name in sys.modules]
        import keeps, draws, draws_own
        print(keeps.OWN.random(), draws.NUMBER, draws_own.NUMBER, keeps.FIXED.random(), *early)
    """
    program = script(source)
    one, other = (line.split() for line in printed(play({"a": program, "b": program})))
    assert len({*one[:3], *other[:3]}) == 6
    assert one[3:] == other[3:] == ["0.13436424411240122", "keeps"]


def test_a_module_that_searches_for_a_c_library_is_imported_early(script, install):
    install(binding="from ctypes.util import find_library\nNAME = find_library('c')")
    source = "import sys\nearly = 'binding' in sys.modules\nimport binding\nprint(early, binding.NAME)"
    assert printed(play({"a": script(source)})) == ["True libc.so.6"]


def test_urllib3_is_imported_early_and_finds_ipv6(script):
    pytest.importorskip("urllib3")
    source = "import sys\nearly = 'urllib3' in sys.modules\nimport urllib3\nprint(early, urllib3.util.connection.HAS_IPV6)"
    assert printed(play({"a": script(source)})) == ["True True"]


@pytest.mark.parametrize(
    ("package", "source"),
    [
        ("pydantic", "import pydantic\nclass Order(pydantic.BaseModel):\n    number: int"),
        ("opentelemetry.context", "from opentelemetry.context import create_key\nKEY = create_key('order')"),
        ("trio", "import trio"),
        ("rich", "import rich.console"),
    ],
)
def test_a_module_that_builds_on_a_popular_package_is_imported_early(script, install, package, source):
    pytest.importorskip(package)
    install(library=source)
    assert printed(play({"a": script("import sys\nprint('library' in sys.modules)\nimport library")})) == ["True"]


def test_the_profile_of_a_slow_search_names_the_early_imports(script, monkeypatch):
    await_answer, found = ForkServer._await_answer, []

    def sample_and_wait(server):
        found.append(find_work(sys._getframe(1)))
        return await_answer(server)

    monkeypatch.setattr(ForkServer, "_await_answer", sample_and_wait)
    play({"a": script("pass")})
    assert found[0] == "imports before the first start"
    assert "starts of processes" in found


def test_the_profile_can_take_a_sample_in_the_middle_of_a_launch(script, monkeypatch):
    initialize, found = TurnWatch.__init__, []

    def sample(frame, event, _argument):
        if event == "call" and frame.f_code is initialize.__code__:
            found.append(find_work(frame))

    def initialize_under_sampler(*arguments):
        sys.setprofile(sample)
        try:
            initialize(*arguments)
        finally:
            sys.setprofile(None)

    monkeypatch.setattr(TurnWatch, "__init__", initialize_under_sampler)
    play({"a": script("pass")})
    assert set(found) == {"starts of processes"}


def test_the_profile_charges_the_wait_for_a_message_to_the_processes(script, monkeypatch):
    run_batch, found = Lockstep.run_batch, []

    def sample(frame, event, function):
        if event == "c_call" and function.__name__ == "poll":
            found.append(find_work(frame))

    def run_under_sampler(*arguments):
        sys.setprofile(sample)
        try:
            run_batch(*arguments)
        finally:
            sys.setprofile(None)

    monkeypatch.setattr(Lockstep, "run_batch", run_under_sampler)
    play({"a": script("pass")})
    assert "starts of processes" in found


def test_an_import_sees_the_files_of_its_host(script, install, tmp_path):
    state = tmp_path / "state"
    install(
        settings=f"import glob\nFOUND = len(glob.glob('{state}/*.ini'))",
        optional=f"import os\nif not os.path.exists('{state}/shop.ini'): raise ImportError",
        fallback="try: import optional\nexcept ImportError: optional = None",
        restarts="import os\nSEEN = os.path.exists('/var/tmp/started-once')",
    )
    source = """
        import fallback, restarts, settings, time
        print(settings.FOUND, bool(fallback.optional), restarts.SEEN)
        open("/var/tmp/started-once", "w").close()
        time.sleep(99)
    """
    program = script(source, files={f"{state}/shop.ini": ""})
    record = play({"a": program}, Inject(1.0, faults.Kill("a")), Inject(2.0, faults.Restart("a")))
    assert printed(record) == ["1 True False", "1 True True"]


def test_an_import_has_its_effects_when_the_app_makes_it(script, install):
    install(
        banner="print('banner')",
        handler="import signal\nsignal.signal(signal.SIGUSR1, signal.SIG_IGN)",
        copies="import os\nALL = dict(os.environ)",
        node="import platform\nNAME = platform.node()",
        item="import os\nNAME = os.uname()[1]",
    )
    source = """
        import os, signal
        signal.signal(signal.SIGUSR1, signal.SIG_DFL)
        os.environ["MODE"] = "set"
        import banner, copies, handler, item, node
        print(signal.getsignal(signal.SIGUSR1).name, copies.ALL["MODE"], node.NAME, item.NAME)
    """
    assert printed(play({"a": script(source)})) == ["banner", "SIG_IGN set a a"]


def test_an_import_reaches_no_real_folder_or_socket(script, install, tmp_path):
    path = str(tmp_path / "log")
    attempt = "import contextlib, os, socket\nwith contextlib.suppress(OSError): "
    install(
        folder=f"{attempt}os.mkdir('{tmp_path}/cache')",
        direct="" if list_missing_guards() else f"{REAL_LIBC}{attempt}real('mkdir')(b'{tmp_path}/cache', 0o700)",
        sender=f"{attempt}socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b'x', {path!r})",
    )
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as log:
        log.bind(path)
        assert printed(play({"a": script("import folder, direct, sender\nprint('done')")})) == ["done"]
        with pytest.raises(BlockingIOError):
            log.recv(1, socket.MSG_DONTWAIT)
    assert not (tmp_path / "cache").exists()


def test_preloading_can_be_turned_off(script, install):
    install(library="")
    source = "import sys\nprint('library' in sys.modules)\nimport library"
    assert printed(play({"a": script(source)})) == ["True"]
    assert printed(play({"a": script(source, preload=False)})) == ["False"]
    with pytest.raises(ScenarioError, match="needs process=True"):
        app("library", preload=False)


def test_a_package_that_replaces_itself_starts(install, tmp_path):
    (tmp_path / "site-packages/lazy").mkdir()
    source = "import sys, types\nnew = sys.modules[__name__] = types.ModuleType(__name__)\nnew.__path__ = __path__"
    install(**{"lazy/__init__": source, "lazy/__main__": "print('started')"})
    assert printed(play({"a": app("lazy", process=True)})) == ["started"]
