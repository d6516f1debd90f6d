"""The standard streams of a process host are pipes, and its Python knows that."""

import pytest
from process_runs import play, printed

pytestmark = pytest.mark.slow

CHANGES = """
import io, sys
assert not sys.stdout.seekable() and not sys.stderr.seekable()
assert (sys.stdout.name, sys.stdout.mode) == ("<stdout>", "w")
sys.stderr.reconfigure(errors="replace")
sys.stdout.reconfigure(encoding="ascii", errors="replace")
print("caf\\xe9")
sys.stdout = io.TextIOWrapper(sys.stdout.detach(), encoding="utf-8", line_buffering=True)
print("caf\\xe9")
"""


@pytest.mark.smoke
def test_a_program_reconfigures_and_wraps_its_streams(script):
    assert printed(play({"a": script(CHANGES)})) == ["caf?", "caf\xe9"]


def test_a_python_that_the_program_starts_does_so_too(script):
    source = f"import subprocess, sys\nsubprocess.run([sys.executable, '-c', {CHANGES!r}], check=True)"
    assert printed(play({"a": script(source)})) == ["caf?", "caf\xe9"]
