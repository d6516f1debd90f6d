"""End-to-end tests outside the simulator: documents survive kills, and all nodes agree."""

import signal
import subprocess
import sys

import pytest
from clusters import RealCluster

pytestmark = pytest.mark.slow


def issue(made: RealCluster, subject: str, *more: object) -> dict:
    done = made.run("issue", "--issuer", "registry", "--subject", subject, "--json", *more)
    assert done.code == 0, done
    return done.json


@pytest.mark.smoke
def test_documents_survive_killing_every_node(running):
    first = issue(running, "lot 7")
    for name in ("n1", "n2", "n3"):
        running.kill(name)
    running.start()
    second = issue(running, "lot 8")
    assert second["index"] > first["index"]
    issued = [row["request"] for row in running.run("documents", "--json").json["documents"]]
    assert issued[-2:] == [first["request"], second["request"]]
    assert running.run("state-hash").code == 0


def test_a_request_that_is_repeated_issues_nothing_new(running):
    first = issue(running, "lot 9", "--request", "lot-9")
    running.kill(running.leader())
    assert issue(running, "lot 9", "--request", "lot-9") == first


def test_a_stopped_process_exits_cleanly_and_resumes(running):
    stopped = running.run("stop", "n2")
    assert (stopped.code, running.process("n2")) == (0, None)
    assert "n2 is down" in running.run("status").output
    assert running.run("status").code == 1
    running.start("n2")
    running.until_well()
    assert "n2 stop signal=SIGTERM" in running.output("n2")


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 0), (signal.SIGINT, 130)])
def test_a_process_in_the_foreground_ends_with_the_code_of_its_signal(running, number, code):
    running.kill("n3")
    command = [sys.executable, "-m", "killpoint.model.civictrust.command", "serve", str(running.folder / "n3")]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        assert process.stdout.readline().startswith("n3 serves at 127.0.0.1:")
        process.send_signal(number)
        assert process.wait(20) == code


def test_a_document_is_anchored_and_verified_without_the_cluster(running, tmp_path):
    request = issue(running, "lot 10")["request"]
    done = running.run("verify", request, "--save", tmp_path)
    assert (done.code, "VALID" in done.output) == (0, True), done
    (bundle,) = tmp_path.iterdir()
    assert running.run("verify", "--bundle", bundle).code == 0
    changed = tmp_path / "changed.bundle"
    changed.write_bytes(bundle.read_bytes().replace(b"lot 10", b"lot 11"))
    assert running.run("verify", "--bundle", changed).code == 1
