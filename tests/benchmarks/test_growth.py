"""The workloads of the growth benchmark keep the live data that they promise, and a lost key fails it."""

import sys

import pytest

from benchmarks.bundled import growth


@pytest.mark.parametrize(("workload", "expected"), [("new", range(2500)), ("rewritten", range(1000)), ("deleted", range(1300, 2500))])
def test_a_workload_makes_all_writes_and_leaves_its_live_keys(workload, expected):
    batches = list(growth.plan_batches(workload, 2500, live=1200))
    live = set()
    for batch in batches:
        assert live >= set(batch.deleted)
        live = (live | set(batch.written)) - set(batch.deleted)
    assert live == set(expected)
    assert sum(len(batch.written) for batch in batches) == 2500


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="the benchmark reads /proc")
@pytest.mark.parametrize("system", growth.SYSTEMS)
def test_a_system_is_measured_unless_it_has_lost_a_key(system, tmp_path, monkeypatch):
    reference, packages = growth.SYSTEMS[system]
    for package in packages:
        pytest.importorskip(package)
    store_type = growth.resolve_name(f"benchmarks.bundled.stores.{reference}")
    batches = list(growth.plan_batches("new", 20, live=10))
    assert min(growth.measure(store_type(tmp_path / "whole"), batches)) > 0
    monkeypatch.setattr(store_type, "change", lambda *_: None)
    with pytest.raises(SystemExit, match="key 19 is missing"):
        growth.measure(store_type(tmp_path / "lost"), batches)
