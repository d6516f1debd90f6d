"""Each program gives the same result in a host as on the real kernel, or its difference is listed in docs/reference/file-system.md."""

import contextlib
import re
import sys
from pathlib import Path

import pytest

if sys.platform != "linux":
    pytest.skip("hosts imitate Linux", allow_module_level=True)

import file_programs  # noqa: F401  # registers its programs
import socket_and_clock_programs  # noqa: F401
from both_kernels import DIFFERENT, SAME, Host, run_on_linux

PAGE = Path(__file__).parents[3] / "docs/reference/file-system.md"

NOT_EVERYWHERE = {
    "access_time": "the real file system is mounted with noatime",
    "disk_size": "the real file system has the same size",
    "permissions": "the tests run as the superuser",
    "unaligned_direct_write": "the real file system needs no alignment",
    "unnamed_file": "the real file system has no O_TMPFILE",
}
"""Differences that some machines do not show, each with the reason."""


def run_in_host(program, persistence="posix"):
    with contextlib.closing(Host(persistence)) as host:
        return host.run(program)


@pytest.mark.smoke("position_in_each_mode")
@pytest.mark.slow
@pytest.mark.parametrize("name", SAME)
def test_a_program_behaves_as_on_linux(name, tmp_path):
    expected = run_on_linux(SAME[name], tmp_path)
    assert run_in_host(SAME[name], "posix") == expected
    assert run_in_host(SAME[name], "ext4") == expected


@pytest.mark.parametrize("name", DIFFERENT)
def test_an_intended_difference_exists(name, tmp_path):
    program, in_host = DIFFERENT[name]
    assert run_in_host(program) == in_host
    on_linux = run_on_linux(program, tmp_path)
    if on_linux == in_host and name in NOT_EVERYWHERE:
        pytest.skip(f"no difference here: {NOT_EVERYWHERE[name]}")
    assert on_linux != in_host


def test_the_manual_lists_exactly_the_intended_differences():
    table = PAGE.read_text(encoding="utf-8").partition("## Differences from Linux\n")[2].partition("\n## ")[0]
    rows = [line for line in table.splitlines() if line.startswith("|")][2:]
    assert sorted(re.fullmatch(r"\|.+\|.+\| `(\w+)` \|", row)[1] for row in rows) == sorted(DIFFERENT)
