"""A Go program sees the caller's variables that it names."""

import os

import pytest

from killpoint.sim.processes.go_variables import names_variable


@pytest.mark.parametrize(
    ("content", "is_named"),
    [
        (b"fooKILLPOINT_MODEbar", True),
        (b"fooKILLPOINT_OTHERbar", False),
        (b"fooKILLPOINT_bar", True),
        (b"echo $KILLPOINT_MODE", False),
        (b"echo $KILLPOINT_MODE os.ExpandEnv", True),
    ],
)
def test_an_executable_names_a_variable_or_its_prefix(tmp_path, content, is_named):
    (tmp_path / "program").write_bytes(content)
    assert names_variable(os.open(tmp_path / "program", os.O_RDONLY), b"KILLPOINT_MODE") == is_named
