"""A Go program gets the variables in `env`, and does not depend on unrelated ones of Killpoint's caller."""

import os
import shutil
import subprocess
import sys

import pytest

from killpoint import Scenario, Session, app

pytestmark = pytest.mark.skipif(sys.platform != "linux" or not shutil.which("cc"), reason="process hosts need Linux and a C compiler")

SOURCE = """package main
import "os"
func main() { os.Stdout.WriteString(os.Getenv("KILLPOINT_MODE") + string(rune(64 + len(os.Environ()))) + "\\n") }
"""


def run(program, **settings):
    session = Session(type("Service", (Scenario,), {"hosts": {"web": program}, **settings}))
    session.advance_to(2)
    return session.finish()


@pytest.fixture
def tool(tmp_path):
    if not shutil.which("go") or os.uname().machine != "x86_64":
        pytest.skip("Go programs need a Go compiler and x86-64")
    (tmp_path / "main.go").write_text(SOURCE)
    env = {"GOCACHE": str(tmp_path / "cache"), **os.environ, "GO111MODULE": "off"}
    subprocess.run(["go", "build", "-o", "tool", "main.go"], cwd=tmp_path, env=env, check=True)
    return tmp_path / "tool"


def test_an_unrelated_variable_changes_nothing(tool, monkeypatch):
    first = run(app(tool, env={"KILLPOINT_MODE": "fast"}, process=True, preload=False))
    monkeypatch.setenv("KILLPOINT_UNRELATED", "1")
    second = run(app(tool, env={"KILLPOINT_MODE": "fast"}, process=True, preload=False))
    assert first.status == "valid"
    assert first.logs[0].text.startswith("fast")
    assert (second.logs[0].text, second.digest) == (first.logs[0].text, first.digest)
