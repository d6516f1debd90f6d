"""A Go program reads the variables that it inherits from Killpoint's caller."""

import os
import shutil
import subprocess

import pytest
from process_runs import play, printed

from killpoint import app

SOURCE = """package main
import "os"
func main() { os.Stdout.WriteString(os.Getenv("KILLPOINT_MODE") + " " + os.Getenv("LD_LIBRARY_PATH") + " " + os.Getenv(os.Args[1]) + "\\n") }
"""


@pytest.fixture
def tool(tmp_path, preloaded_library):
    if not shutil.which("go") or os.uname().machine != "x86_64":
        pytest.skip("Go programs need a Go compiler and x86-64")
    (tmp_path / "main.go").write_text(SOURCE)
    env = {"GOCACHE": str(tmp_path / "cache"), **os.environ, "GO111MODULE": "off"}
    subprocess.run(["go", "build", "-o", "tool", "main.go"], cwd=tmp_path, env=env, check=True)
    return tmp_path / "tool"


@pytest.mark.smoke
def test_inherited_variables_are_visible(tool, monkeypatch):
    libraries = os.environ.get("LD_LIBRARY_PATH") or "/opt/plugins"
    monkeypatch.setenv("KILLPOINT_MODE", "fast")
    monkeypatch.setenv("LD_LIBRARY_PATH", libraries)
    record = play({"a": app(tool, args=["PYTHONPATH"], process=True, preload=False)}, seconds=1)
    assert printed(record)[0].startswith(f"fast {libraries} /")
