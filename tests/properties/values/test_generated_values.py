"""Generated nested values go through every use, and through files into another process.  `MORE_CASES=1` tries 2,000."""

import os
import subprocess
import sys
from itertools import combinations

import drawn_values
import pytest
from drawn_values import ATOMS, Reflector, check_history, draw_values
from effort import effort

from killpoint import Cluster, check
from killpoint.explore.states import StateSpace, visit
from killpoint.properties import Register
from killpoint.properties.history import Complete, History, Invoke
from killpoint.properties.readers import read_history, write_history
from killpoint.sim import codec

SEEDS = range(effort(5, 200))


def bounce(values):
    with Cluster(Reflector, check=False) as cluster:
        for value in values:
            cluster.call("bounce", value)
        return cluster.finish()


@pytest.mark.slow
@pytest.mark.smoke
def test_values_replay_in_a_process_with_another_hash_seed_and_module_name(tmp_path):
    paths = [tmp_path / f"{seed}.json" for seed in SEEDS]
    digests = []
    for seed in SEEDS:
        run = bounce(draw_values(seed))
        codec.write(paths[seed], run.record.schedule)  # `save` would leave out the fields that a `repr` hides
        digests.append(run.record.digest)
    command = [sys.executable, drawn_values.__file__, *paths]
    done = subprocess.run(command, env=os.environ | {"PYTHONHASHSEED": "77"}, capture_output=True, text=True, check=False)
    assert done.stdout.split() == digests, done.stderr


@pytest.mark.medium
def test_values_keep_their_types_in_a_run_and_its_saved_history(tmp_path):
    for values in [ATOMS, *map(draw_values, SEEDS)]:
        history = bounce(values).history
        check_history(history, values)
        write_history(history, tmp_path / "history.jsonl")
        check_history(read_history(tmp_path / "history.jsonl"), values)


@pytest.mark.medium
def test_a_history_keeps_its_verdict_without_its_classes(tmp_path):
    path = tmp_path / "history.jsonl"
    for seed in SEEDS:
        values = draw_values(seed)
        for written, read in [(values[0], values[1]), (values[2], values[3]), (tuple(values), tuple(draw_values(seed)))]:
            write = [Invoke(0, 0, "c1", 0, "write", written), Complete(1, 1, "c1", 0, "ok")]
            write_history(History([*write, Invoke(2, 2, "c1", 1, "read"), Complete(3, 3, "c1", 1, "ok", read)]), path)
            path.write_text(path.read_text().replace("drawn_values:", "absent:"))
            verdict = check(read_history(path), Register())
            assert verdict.status.value == ("valid" if written == read else "invalid"), seed


class Choice(StateSpace):
    def __init__(self, *states):
        self.states = states

    def initial(self):
        return "start"

    def steps(self, _state):
        return [("go", state) for state in self.states]

    def wrong(self, _state):
        return ""


def test_unequal_states_stay_apart():
    for values in [*map(draw_values, SEEDS), ATOMS]:
        for one, other in combinations(values, 2):
            if one != other:
                assert visit(Choice(one, other)).states == 3


def test_a_state_that_is_built_again_is_visited_once():
    for seed in SEEDS:
        for one, copy in zip(draw_values(seed), draw_values(seed), strict=True):
            assert visit(Choice(one, copy)).states == 2
