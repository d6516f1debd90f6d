"""The guide to models finds its bug, passes with its fix, and has a model of repeated request ids that works."""

import re
import sys
from pathlib import Path

import pytest

from killpoint import Recorder, check
from killpoint.explore.campaign import search
from killpoint.explore.catalog import find_scenario
from killpoint.properties import Status

PAGE = (Path(__file__).parents[2] / "docs" / "how-to" / "write-a-model.md").read_text(encoding="utf-8")
MODEL, SCENARIO, REPEATING = re.findall(r"^```python\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)


def paste(text, folder, monkeypatch):
    path = folder / "guide_shop.py"
    path.write_text(MODEL + re.sub("from model import .*", "", text), encoding="utf-8")
    monkeypatch.setitem(sys.modules, path.stem, sys)  # so that monkeypatch removes the module afterwards
    return find_scenario(f"{path}:Shop")


@pytest.mark.medium
def test_the_double_charge_is_found(tmp_path, monkeypatch):
    record = search(paste(SCENARIO, tmp_path, monkeypatch), seed=0, examples=30)
    assert record.failure.name == "Linearizable(Cards)"
    assert any("the model's state" in line for line in record.failure.evidence.lines)


@pytest.mark.slow
def test_the_fix_passes(tmp_path, monkeypatch):
    fixed = SCENARIO.replace('answer = "paid"', 'answer = answers[request] = "paid"')
    assert search(paste(fixed, tmp_path, monkeypatch), seed=0, examples=30) is None


@pytest.mark.parametrize(("second", "status"), [(5, Status.VALID), (10, Status.INVALID)])
def test_a_repeated_request_must_get_its_first_answer(second, status):
    names = {}
    exec(REPEATING, names)
    log = Recorder()
    for total in (5, second):
        with log.call("c1", "pay", {"request": "r1", "amount": 5}) as attempt:
            attempt.result = total
    assert check(log.history(), names["Till"]).status is status
