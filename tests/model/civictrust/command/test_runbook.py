"""Run every command in the recovery runbook against a cluster with the matching failure.

A `$ ...` line is a command, run by a shell in the cluster's folder.  The `=> ...` line below it must appear in the output.  Words in
capitals are placeholders.
"""

import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from argparse import Namespace
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import trio
from clusters import RealCluster, cluster, until

from killpoint.model.civictrust.command.cluster import Client
from killpoint.model.civictrust.command.installation import NODE, Node, read
from killpoint.model.civictrust.document import Document, content_of, digest_of, issue_document
from killpoint.model.civictrust.intents import IntentLog
from killpoint.model.civictrust.keys import KeyRing
from killpoint.model.civictrust.store import ContentStore
from killpoint.real.disk import RealDisk

pytestmark = pytest.mark.slow

RUNBOOK = Path(__file__).parents[4] / "docs" / "recovery-runbook.txt"
CASES = ("CRASH", "PARTITION", "KEY COMPROMISE", "HANG", "RESTORE", "STOLEN FOLDER", "LOST LOG", "DEAD DISK", "REMOVE NODE", "ADD NODE")
CASES += ("OLD NODE", "SLOW DISK", "FULL DISK")
PAGE = 66
"""The number of lines on a printed page."""


def procedures() -> dict[str, list[str]]:
    """Return the lines of each case's page."""
    parts = re.split(r"\n={20,}\n(\d+\. .*)\n={20,}\n", RUNBOOK.read_text("utf-8"))
    titles = [re.match(r"\d+\. ([A-Z ]+):", title) for title in parts[1::2]]
    return {title[1]: body.strip("\n").split("\n") for title, body in zip(titles, parts[2::2], strict=True) if title}


def steps(case: str) -> Iterator[tuple[str, str]]:
    """Yield a case's steps in order: (command, expected output), or ("", instruction) for a manual step in capitals."""
    lines = [*procedures()[case], ""]
    for number, line in enumerate(lines):
        if match := re.match(r"\s+\$ (.+)", line):
            shown = re.match(r"\s+=> (.+)", lines[number + 1])
            yield match[1], shown[1] if shown else ""
        elif match := re.match(r"\s+\d+\. ([A-Z]{3,}[A-Z ]+)\.", line):
            yield "", match[1]


class Operator:
    """An operator who follows the runbook exactly."""

    def __init__(self, broken: RealCluster, folder: Path, **words: str) -> None:
        self._cluster = broken
        self.words = words
        program = folder / "civictrust"
        program.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m killpoint.model.civictrust.command "$@"\n')
        program.chmod(0o755)
        self._environment = {**os.environ, "PATH": f"{folder}:{os.environ['PATH']}"}
        self._environment.pop("CIVICTRUST_CLUSTER", None)

    def filled(self, text: str) -> str:
        """Substitute the placeholders in `text`."""
        return re.sub(r"\b[A-Z]{3,}\b", lambda word: self.words.get(word[0], word[0]), text)

    def _for_each_node(self, case: str) -> Iterator[tuple[str, str]]:
        """Yield the steps.  One that mentions NODE comes once for each name in that word."""
        for command, shown in steps(case):
            for node in self.words["NODE"].split() if "NODE" in command + shown else ("",):
                yield command.replace("NODE", node), shown.replace("NODE", node)

    def follow(self, case: str, **instructions: Callable[[], None]) -> None:
        """Do everything on a case's page."""
        followed = []
        for command, shown in self._for_each_node(case):
            if command:
                done = subprocess.run(
                    ["/bin/sh", "-c", self.filled(command)],
                    cwd=self._cluster.folder,
                    env=self._environment,
                    stdin=subprocess.DEVNULL,
                    capture_output=True,
                    text=True,
                    timeout=60,
                    check=False,
                )
                said = done.stdout + done.stderr
                assert self.filled(shown) in said, f"{command!r} ended with {done.returncode} and said:\n{said}"
                assert done.returncode in ((0, 1) if " status" in command else (0,)), f"{command!r} ended with {done.returncode}:\n{said}"
                self.look(command, said)
            else:
                instructions[shown.split()[0].lower()]()
            followed.append(command or shown.split()[0].lower())
        assert set(instructions) <= set(followed), "the runbook does not ask for this any more"

    def look(self, command: str, said: str) -> None:
        """Extract the values that later commands need from a command's output."""
        if command.startswith("civictrust documents"):
            self.words["DIGEST"] = " ".join(row.split()[2] for row in said.splitlines() if row.endswith("SUSPECT") and "forged" not in row)


def leave_half_issued(made: RealCluster, name: str, request: str) -> str:
    """Plant a partial issuance on a stopped node's disk and return the document's digest."""
    node = read(made.folder / name / NODE, Node)
    document = Document(request, "registry", "half issued", 1.0)
    signed = issue_document(document, KeyRing(node.issuers, node.seal).secrets["registry"])

    async def write() -> None:
        disk = RealDisk(made.folder / name / "data", lambda *_: None)
        intents = IntentLog(disk)
        await intents.recover()
        await intents.begin(document, digest_of(document))
        await ContentStore(disk).put(signed)

    trio.run(write)
    return signed.digest


def issue(made: RealCluster, request: str, issuer: str = "registry") -> None:
    done = made.run("issue", "--issuer", issuer, "--subject", f"subject of {request}", "--request", request)
    assert done.code == 0, done


def signed_by_thief(made: RealCluster) -> bytes:
    """Return a document forged with the mint's first key."""
    node = read(made.folder / "n1" / NODE, Node)
    document = Document("forged later", "mint", "a title to somebody else's land", 1.0)
    return content_of(issue_document(document, KeyRing(node.issuers, node.seal).secrets["mint"]))


def submit(made: RealCluster, content: bytes) -> str:
    """Submit a signed document as an operator and return the reason for its rejection."""
    client = Client(Namespace(cluster=made.folder, key=None, timeout=10.0))
    kind, why = client.ask(("submit", content), client.load_signer())
    assert kind == "rejected"
    return str(why)


def verdicts(made: RealCluster, key: str = "") -> dict[str, str]:
    return {row["request"]: row["verdict"] for row in made.run("documents", "--json", "--signed-by", key).json["documents"]}


@pytest.mark.smoke
def test_all_cases_are_named_at_the_top_and_each_fits_on_a_page():
    top = "\n".join(RUNBOOK.read_text("utf-8").splitlines()[:50])
    pages = procedures()
    assert tuple(pages) == CASES
    for case, lines in pages.items():
        assert re.search(rf"^ +\d+\. {case} ", top, re.MULTILINE), f"{case} is not named in the first 50 lines"
        assert len(lines) + 3 <= PAGE, f"{case} has {len(lines) + 3} lines"
        assert max(map(len, lines)) <= 80
        order = [line for line in lines if line in ("SYMPTOMS", "STEPS", "VERIFICATION", "PREVENTION")]
        assert order == ["SYMPTOMS", "STEPS", "VERIFICATION", "PREVENTION"]


@pytest.mark.smoke
def test_every_command_that_the_runbook_mentions_is_carried_out():
    carried_out = [command for case in CASES for command, _ in steps(case) if command]
    for mentioned in re.findall(r"civictrust ([a-z-]+(?: (?:list|register|rotate|revoke|add|remove)\b)?)", RUNBOOK.read_text("utf-8")):
        assert any(command.startswith(f"civictrust {mentioned}") for command in carried_out), mentioned


@pytest.mark.real_time
@pytest.mark.smoke
def test_crash(running, tmp_path):
    issue(running, "before")
    victim = running.leader()
    running.kill(victim)
    leave_half_issued(running, victim, "half")
    Operator(running, tmp_path, NODE=victim, ISSUER="registry", TEXT="subject of before", REQUEST="before").follow("CRASH")
    requests = [row["request"] for row in running.run("documents", "--json").json["documents"]]
    assert (requests.count("before"), requests.count("half")) == (1, 1)


@pytest.mark.real_time
@pytest.mark.smoke
def test_partition(running, tmp_path):
    victim = running.leader()
    running.network.isolate(victim)
    symptoms = f"{victim} is in mode minority", f"{victim} does not hear "
    until(lambda: all(symptom in "\n".join(running.status()["problems"]) for symptom in symptoms), "the runbook's symptoms show")
    issue(running, "meanwhile")
    Operator(running, tmp_path, NODE=victim, ISSUER="registry").follow("PARTITION", repair=running.network.heal)
    assert verdicts(running)["meanwhile"] == "VALID"


@pytest.mark.real_time
@pytest.mark.smoke
def test_key_compromise(running, tmp_path):
    issue(running, "forged with the older key", "mint")
    assert running.run("keys", "rotate", "mint").code == 0
    issue(running, "wanted", "mint")
    issue(running, "forged", "mint")
    words = {"KEY": "mint-2", "OLDER": "mint", "ISSUER": "mint", "TIME": "1h", "FILE": str(tmp_path / "checkpoint")}
    between = ("issue", "--issuer", "mint", "--subject", "x", "--request", "between")

    class Busy(Operator):
        def look(self, command: str, said: str) -> None:
            super().look(command, said)
            if command.startswith("civictrust keys revoke"):
                assert "keys register mint, then repeat the command" in running.run(*between).complaint
            if command.startswith("civictrust keys register"):
                assert running.run(*between).code == 0

    copy = shutil.copy(running.folder / "operator.key", tmp_path / "copy.key")
    Busy(running, tmp_path, **words).follow("KEY COMPROMISE")
    assert verdicts(running, "mint") == {"forged with the older key": "SUSPECT"}
    assert verdicts(running, "mint-2") == {"wanted": "SUSPECT", "forged": "SUSPECT"}
    assert "the key of mint is revoked" in submit(running, signed_by_thief(running))
    assert [*verdicts(running, "mint-3").values()] == ["VALID"] * 3  # the repeated request, one successor, one test of the new key
    # Only the rotation of the secrets stops this, which `test_stolen_folder.py` shows.  So the runbook must lead there.
    assert running.run("issue", "--key", copy, "--issuer", "mint", "--subject", "unwanted").code == 0
    assert "follow STOLEN FOLDER" in (Path(__file__).parents[4] / "docs/recovery-runbook.txt").read_text()


@pytest.mark.real_time
@pytest.mark.smoke
def test_hang(running, tmp_path):
    process = running.process("n3")
    os.kill(process, signal.SIGSTOP)
    try:
        started = running.run("serve", "n3", "--detach", "--timeout", 0.1)
        assert (started.code, started.output, "n3 is hung" in started.complaint) == (1, "", True), started
        stopped = running.run("stop", "n3", "--timeout", 0.1)
        assert (stopped.code, "--force" in stopped.complaint) == (1, True), stopped
        Operator(running, tmp_path, NODE="n3").follow("HANG")
    finally:
        if running.process("n3") == process:
            running.kill("n3")


@pytest.mark.real_time
@pytest.mark.smoke
def test_restore(running, tmp_path):
    file = tmp_path / "checkpoint"
    issue(running, "signed after the theft", "herald")
    assert running.run("checkpoint", file).code == 0
    assert running.run("keys", "revoke", "herald", "--since", "1h").code == 0
    assert running.run("keys", "register", "herald").code == 0
    assert running.run("keys", "revoke", "herald-2", "--since", "1h").code == 0

    class Watched(Operator):
        def look(self, command: str, said: str) -> None:
            if command.startswith("civictrust restore"):
                assert "again before the nodes serve: herald, herald-2" in said
                assert "the checkpoint does not know the revoked key herald-2" in said
            if command.startswith("civictrust serve n3"):
                assert verdicts(running, "herald") == {"signed after the theft": "SUSPECT"}
                assert "is revoked" in running.run("issue", "--issuer", "herald", "--subject", "x").complaint

    words = {"NODE": "n1 n2 n3", "FILE": str(file), "ISSUER": "herald", "REQUEST": "restored"}
    Watched(running, tmp_path, **words).follow("RESTORE")
    elsewhere = tmp_path / "another operator"
    elsewhere.mkdir()
    for name in ("cluster.json", "operator.key"):
        shutil.copy(running.folder / name, elsewhere)
    assert RealCluster(elsewhere).run("keys", "rotate", "herald", "--id", "herald-2").code == 3
    assert RealCluster(elsewhere).run("keys", "rotate", "herald", "--json").json["key"] == "herald-4"
    assert verdicts(running, "herald") == {"signed after the theft": "SUSPECT"}


@pytest.mark.slow
@pytest.mark.smoke
def test_a_restore_at_a_new_address_waits_until_the_log_knows_it(tmp_path):
    with cluster(tmp_path / "old", "--nodes", 1) as old:
        issue(old, "first")
        assert old.run("checkpoint", tmp_path / "backup").code == 0
        old.kill("n1")
        new = RealCluster(shutil.copytree(old.folder, tmp_path / "new", ignore=shutil.ignore_patterns("data", "log", "lock")))
        with socket.create_server(("127.0.0.1", 0)) as probe:
            address = f"n1=127.0.0.1:{probe.getsockname()[1]}"
        assert new.run("address", address).code == 0
        refused = new.run("restore", tmp_path / "backup")
        assert (refused.code, f"run civictrust address {address} and restart it" in refused.complaint) == (3, True), refused
        assert not (new.folder / "n1" / "data").exists()

        assert old.run("address", address).code == 0
        assert new.run("restore", tmp_path / "backup").code == 3  # The running log still has the old address.
        old.kill("log")
        old.start("log")
        try:
            assert new.run("restore", tmp_path / "backup").code == 0
            new.start("n1")
            issue(new, "second")
            assert new.run("verify", "first", "second").code == 0
        finally:
            new.end()
