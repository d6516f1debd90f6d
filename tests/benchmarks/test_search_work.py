"""benchmarks/search/work.py counts repeatably, resumes, and fails only if the work rises clearly."""

import subprocess
import sys

import pytest
from msgspec.structs import replace

from benchmarks import ROOT
from benchmarks.search import work
from benchmarks.search._work_results import Result, Search, has_risen, read_results, write_results

BUG = "bundled/guide-store/answer-before-sync"


def make_results(*works):
    return [Result(Search(BUG, seed, 1000), each, 1, "Durable") for seed, each in enumerate(works)]


def test_a_sample_begins_anew_in_each_set():
    assert work.sample_bugs(["b/s/2", "a/s/3", "a/s/1", "b/s/1", "a/s/2"], 2) == ["a/s/1", "a/s/3", "b/s/1"]


@pytest.mark.parametrize(("works", "expected"), [((400, 10, 10), False), ((10, 10, 1000), True), ((40, 40, 400), True)])
def test_a_rise_of_hard_or_of_easy_bugs_counts_but_an_exchange_does_not(works, expected):
    assert has_risen(make_results(10, 10, 400), make_results(*works)) is expected


@pytest.mark.parametrize("text", ["", '{"version":2,"results":[]}'])
def test_a_file_of_another_format_is_refused(text, tmp_path):
    (tmp_path / "old.json").write_text(text)
    with pytest.raises(ValueError, match="record them again"):
        read_results(tmp_path / "old.json")


@pytest.mark.medium
def test_a_saved_search_is_not_repeated(tmp_path):
    saved = make_results(7)
    write_results(tmp_path / "kept.json", saved)
    assert work.run_searches([saved[0].search], tmp_path / "kept.json", 1) == saved


@pytest.mark.slow
def test_the_work_repeats_up_to_the_cap_and_a_rise_fails_the_command(tmp_path):
    def run(*arguments):
        command = [sys.executable, "-m", "benchmarks.search.work", "--keep", tmp_path, "--record", tmp_path / "new.json", *arguments, BUG]
        return subprocess.run(command, cwd=ROOT, check=False).returncode, read_results(tmp_path / "new.json")

    exit_code, [first] = run("--seeds", "1", "--nemesis", "poisson")
    assert (exit_code, first.nemeses) == (0, ("poisson",))
    cheap = [Result(replace(first.search, cap=cap), 1, 1) for cap in (first.work, first.work - 1)]
    write_results(tmp_path / "old.json", cheap)
    exit_code, [found, missed] = run("--against", tmp_path / "old.json", "--nemesis", "poisson")
    assert exit_code == 1
    assert (found.work, found.failure) == (first.work, "Linearizable(KeyValue)")
    assert (missed.work, missed.failure) == (first.work - 1, "")


@pytest.mark.parametrize("name", ["sample", "reference"])
def test_another_recorded_seed_is_not_a_rise_but_missing_the_bugs_is(name):
    results = read_results(ROOT / "benchmarks" / "search" / "results" / f"{name}.json")
    first, second = ([each for each in results if each.search.seed == seed] for seed in (1, 2))
    assert not has_risen(first, second)
    assert not has_risen(second, first)
    assert has_risen(results, [replace(each, work=each.search.cap) for each in results])
