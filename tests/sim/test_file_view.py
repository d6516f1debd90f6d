"""The thief and a script see the files of an unmodified host, and its output gives observations."""

import sys
import textwrap

import pytest
from hypothesis.stateful import invariant, run_state_machine_as_test

from killpoint import Cluster, ClusterError, ClusterMachine, KeyTheft, PropertyFailedError, Scenario, ScenarioError, app, faults
from killpoint.properties import Agreement, RevocationEnforced

pytestmark = pytest.mark.medium

PROCESS = [pytest.mark.slow, pytest.mark.smoke, pytest.mark.skipif(sys.platform != "linux", reason="process hosts need Linux")]
both_kinds = pytest.mark.parametrize("process", [False, pytest.param(True, marks=PROCESS)], ids=["in-process", "process"])

KEEPER = """
    import mmap, os, time
    def save(path, text):
        with open(path, "w") as file:
            file.write(text)
    time.sleep(0.5)
    os.makedirs("vault/old")
    save("vault/old/a.pem", "first")
    save("vault/mapped", "....")
    os.symlink(os.path.abspath("vault/old"), "vault/current")
    os.symlink("loop", "vault/loop")
    os.sync()
    save("vault/b.pem", "unsynced")
    with open("vault/mapped", "r+b") as file:
        mapped = mmap.mmap(file.fileno(), 4)
    mapped[:2] = b"ok"
    time.sleep(1000)
"""


@pytest.fixture
def declare(tmp_path):
    def declare(source, base=Scenario, hosts="a", members=(), **options):
        (tmp_path / "main.py").write_text(textwrap.dedent(source))
        return type("Apps", (base,), {"hosts": dict.fromkeys(hosts, app(tmp_path / "main.py", **options)), **dict(members)})

    return declare


@both_kinds
def test_a_view_follows_the_files_of_its_host(declare, process):
    with Cluster(declare(KEEPER, process=process, files={"/etc/app/token": "initial"})) as cluster:
        files = cluster.files("a")
        cluster.advance(0.2)
        assert (files.exists("vault"), files.read_text("/etc/app/token")) == (False, "initial")
        cluster.advance(1.0)
        assert files.listdir("vault") == ["b.pem", "current", "loop", "mapped", "old"]
        assert files.glob("vault/**/*.pem") == ["vault/b.pem", "vault/old/a.pem"]
        assert files.glob("/etc/ap?/*") == ["/etc/app/token"]
        assert files.read_text("vault/current/../current/a.pem") == "first"
        assert files.read_bytes("vault/mapped") == b"ok.."
        assert not files.exists("vault/loop")
        cluster.kill("a")
        assert files.read_text("vault/b.pem") == "unsynced"
        cluster.close()


@both_kinds
def test_a_power_loss_shows_before_the_restart(declare, process):
    with Cluster(declare(KEEPER, process=process)) as cluster:
        cluster.advance(1.0)
        cluster.power_loss("a")
        assert cluster.files("a").glob("vault/*/*.pem") == ["vault/current/a.pem", "vault/old/a.pem"]
        assert not cluster.files("a").exists("vault/b.pem")
        cluster.close()


@both_kinds
def test_a_view_has_the_project_but_not_its_hidden_files(declare, process, tmp_path):
    (tmp_path / "keys").mkdir()
    (tmp_path / "keys/ca.pem").write_text("shipped")
    (tmp_path / "private.txt").write_text("hidden")
    with Cluster(declare("import time; time.sleep(1000)", process=process, hide=["private.txt"])) as cluster:
        cluster.advance(0.1)
        files = cluster.files("a")
        assert (files.listdir("keys"), files.read_text("keys/ca.pem")) == (["ca.pem"], "shipped")
        assert files.read_text(tmp_path / "keys/ca.pem") == "shipped"
        assert not files.exists("private.txt")


@both_kinds
def test_reading_does_not_change_the_run(declare, process):
    scenario, digests = declare(KEEPER, process=process), []
    for pattern in ("", "vault/**/*.pem"):
        with Cluster(scenario) as cluster:
            cluster.advance(1.0)
            files = cluster.files("a")
            assert len([files.read_bytes(path) for path in files.glob(pattern)]) == (2 if pattern else 0)
            digests.append(cluster.finish().record.digest)
    assert digests[0] == digests[1]


def test_errors_name_the_host_and_the_path(declare):
    with Cluster(declare(KEEPER)) as cluster:
        cluster.advance(1.0)
        files = cluster.files("a")
        with pytest.raises(FileNotFoundError, match="on a: 'vault/c"):
            files.read_bytes("vault/c")
        with pytest.raises(IsADirectoryError, match="on a: 'vault'"):
            files.read_bytes("vault")
        with pytest.raises(NotADirectoryError):
            files.listdir("vault/mapped")
        with pytest.raises(ScenarioError, match="there is no host 'b'; there are a"):
            cluster.files("b")
    with pytest.raises(ClusterError, match="the run is over"):
        files.listdir()


@both_kinds
def test_the_thief_waits_for_a_file_and_the_trace_has_its_path_but_not_its_content(declare, process):
    members = {
        "steal": lambda _self, host, _name: ("k1", host.files("a").read_text("vault/b.pem")),
        "present": lambda _self, _host, _verifier, _key, secret, _claim: secret == "unsynced",
        "revoke": lambda *_: None,
        "faults": faults.key_compromise(),
        "properties": (RevocationEnforced(),),
    }
    cluster = Cluster(declare(KEEPER, KeyTheft, members=members, process=process), check=False)
    cluster.compromise_key("key")
    cluster.advance(1.0)
    cluster.notice_theft("key")
    finished = cluster.finish()
    assert finished.failure.name == "RevocationEnforced"
    [read] = [event for event in finished.trace if event.kind == "file-read"]
    assert (read.host, dict(read.detail)) == ("thief", {"owner": "a", "path": "vault/b.pem", "size": 8})
    assert "vault/b.pem" in finished.timeline()._repr_html_()
    [row] = [row for row in finished.explain().story.rows if row.index == read.index and row.kind == "event"]
    assert (row.text, row.is_context) == ("reads 8 bytes from vault/b.pem on a", False)


def test_an_invariant_reads_files_until_the_end_of_the_run(declare):
    class Watch(ClusterMachine):
        scenario = declare(KEEPER.replace("sleep(0.5)", "sleep(0.1)"), members={"faults": faults.pauses()})
        examples = 5

        @invariant()
        def has_no_key(self):
            assert not self.cluster.files("a").glob("vault/*.pem"), "a key is on the disk"

    with pytest.raises(AssertionError, match="a key is on the disk"):
        run_state_machine_as_test(Watch)


SPEAKER = """
    import socket, time
    for line in ("ready", "leads 3", "code 007", "slot 1 is red", f"slot 2 is {socket.gethostname()}"):
        print(line, flush=True)
        time.sleep(0.1)
    time.sleep(1000)
"""
PATTERNS = {"ready": "^ready", "code": r"code (\d+)", "led": r"leads (\d+)", "decided": r"slot (\d+) is (\w+)"}


@both_kinds
def test_output_gives_the_observations_that_agreement_reads(declare, process):
    options = {"observations": PATTERNS, "roles": {"leader": "leads"}, "process": process}
    cluster = Cluster(declare(SPEAKER, hosts="ab", members={"properties": (Agreement("decided"),)}, **options))
    cluster.advance(0.35)
    assert cluster.observed("a") == {"ready": True, "role": "leader", "led": 3, "code": "007", "decided": (1, "red")}
    with pytest.raises(PropertyFailedError, match="Agreement"):
        cluster.advance(1.0)
    cluster.close()


@pytest.mark.parametrize(
    ("given", "message"), [(["x"], "must map names to patterns"), ({"x": "("}, "of the observation 'x' is no regular")]
)
def test_malformed_observations_are_refused(given, message):
    with pytest.raises(ScenarioError, match=message):
        app("json.tool", observations=given)
