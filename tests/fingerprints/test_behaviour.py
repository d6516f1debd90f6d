"""Run digests change only together with the version of the simulator's behaviour."""

import pytest
from behaviour import add_version, read_versions
from fingerprints import read_recorded

from killpoint.sim.codec import BEHAVIOUR


def test_the_recorded_digests_belong_to_the_current_behaviour_version():
    versions = read_versions()
    assert add_version(versions, BEHAVIOUR, read_recorded()) == versions, "run python tests/fingerprints/behaviour.py"
    assert max(map(int, versions)) == BEHAVIOUR


def test_a_changed_digest_needs_a_new_version():
    changed = read_recorded()
    next(iter(changed.values()))["register"]["runs"][0] = "0" * 32
    with pytest.raises(ValueError, match=r"register \w+ differ .* raise BEHAVIOUR"):
        add_version(read_versions(), BEHAVIOUR, changed)
    assert str(BEHAVIOUR + 1) in add_version(read_versions(), BEHAVIOUR + 1, changed)


def test_other_schedules_need_no_new_version():
    changed = read_recorded()
    next(iter(changed.values()))["register"] = {"schedules": "0" * 32, "runs": ["0" * 32]}
    assert add_version(read_versions(), BEHAVIOUR, changed).keys() == read_versions().keys()
