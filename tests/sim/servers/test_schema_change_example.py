"""The first schedule of a search loses a name in the example's release, unless a trigger fills the new column."""

import runpy
from pathlib import Path

import pytest

from killpoint.explore.generate import generate_named

SCENARIO = Path(__file__).resolve().parents[3] / "examples/schema_change/scenario.py"


@pytest.mark.slow
@pytest.mark.usefixtures("needs_postgres")
@pytest.mark.parametrize(("name", "failure"), [("Copy", "Durable(sign_up)"), ("Trigger", None)])
def test_old_code_leaves_the_new_column_empty_without_a_trigger(name, failure):
    pytest.importorskip("alembic")
    pytest.importorskip("pg8000")
    record = generate_named(runpy.run_path(str(SCENARIO))[name], 0, 0).record
    assert (record.failure and record.failure.name) == failure
