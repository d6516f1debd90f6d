"""The benchmark of published bugs accepts only the expected results, names missing servers, and resumes."""

from unittest.mock import Mock

import pytest

from benchmarks import ROOT
from benchmarks.servers import findings
from benchmarks.servers._releases import Release

FAILURE = {"verdict": "invalid", "property": "Durable(add)", "reason": "not in the last read", "digest": "a", "schedules": 2, "seconds": 5}
PASS = {"verdict": "valid", "schedules": 3, "seconds": 5}

SCENARIO = """
import os
from killpoint import Scenario, operation, unique
from killpoint.properties import Durable

async def serve(host):
    items = ()
    while True:
        message = await host.receive()
        if message.body is not None and "store-1.3" in SERVER:
            items += (message.body,)
        message.reply(items)

SERVER = os.environ["STORE"]

class Store(Scenario):
    hosts = {"n1": serve}
    properties = [Durable("add", "read")]
    message_noise = ()

    @operation(item=unique)
    async def add(self, client, item):
        await client.request("n1", item, timeout=1)

    @operation(final=True)
    async def read(self, client):
        return await client.request("n1", None, timeout=1)
"""


def install(folder, version, printed):
    program = folder / f"store-{version}" / "bin" / "stored"
    program.parent.mkdir(parents=True, exist_ok=True)
    program.write_text(f"#!/bin/sh\necho stored v{printed}\n")
    program.chmod(0o755)
    return findings.Subject(f"{folder}/store.py:Store", Release("store", version, "stored"))


@pytest.fixture
def run_command(tmp_path, monkeypatch):
    """Return a function that runs the command on a small store.  `steps` replaces the results of the new processes."""
    (tmp_path / "store.py").write_text(SCENARIO)
    finding = findings.Finding("STORE", install(tmp_path, "1.2", "1.2.0"), install(tmp_path, "1.3", "1.3"), "Durable", "last read")
    monkeypatch.setattr(findings, "FINDINGS", {"loss": finding})

    def run(*options, steps=None):
        if steps is not None:
            monkeypatch.setattr(findings, "call_in_new_process", Mock(side_effect=steps))
        monkeypatch.setattr("sys.argv", ["findings", f"--servers={tmp_path}", f"--out={tmp_path}", "--clean=2", *options])
        return findings.main()

    return run


def test_the_scenarios_of_all_findings_exist():
    for finding in findings.FINDINGS.values():
        for subject in filter(None, [finding.affected, finding.control]):
            path, name = subject.scenario.split(":")
            assert f"class {name}(" in (ROOT / path).read_text()


@pytest.mark.slow
def test_a_planted_loss_is_found_and_replayed_and_its_fix_passes(run_command, capsys):
    assert run_command() == 0
    assert "| equal | 1.3 `Store` | valid | valid: 2 schedules" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("steps", "cell"),
    [
        ([PASS], "MISSED"),
        ([FAILURE | {"property": "NoCrash"}], "ANOTHER FAILURE"),
        ([FAILURE | {"reason": "never added"}], "ANOTHER FAILURE"),
        ([FAILURE | {"seconds": 601}], "FOUND TOO LATE"),
        ([FAILURE, FAILURE | {"digest": "b"}, PASS, PASS], "DIFFERENT"),
        ([FAILURE, FAILURE, FAILURE, PASS], "invalid"),
        ([FAILURE, FAILURE, PASS, PASS | {"verdict": "unknown"}], "unknown"),
    ],
)
def test_an_unexpected_result_fails_the_command(steps, cell, run_command, capsys):
    assert run_command(steps=steps) == 1
    assert f"| {cell}" in capsys.readouterr().out


def test_another_version_counts_as_missing_and_the_row_says_what_to_install(run_command, tmp_path, capsys):
    install(tmp_path, "1.3", "1.30")
    assert run_command(steps=[]) == 2
    assert f"has version 1.30): run `micromamba create -y -p {tmp_path}/store-1.3 -c conda-forge store=1.3`" in capsys.readouterr().out


@pytest.mark.medium
def test_finished_steps_are_reused_only_on_request_and_for_the_same_search(run_command):
    assert run_command(steps=[FAILURE, FAILURE, KeyboardInterrupt]) == 130
    assert run_command("--resume", steps=[PASS, PASS]) == 0
    assert run_command("--resume", "--seed=1", steps=[FAILURE, FAILURE, FAILURE, PASS]) == 1
    assert run_command("--seed=1", steps=[FAILURE, FAILURE, PASS, PASS]) == 0
