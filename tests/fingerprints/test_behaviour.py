"""The digests of stored schedules change only together with the version of the simulator's behaviour."""

import pytest
from behaviour import SCHEDULES, add_version, read_versions, replay
from fingerprints import PLATFORM, read_recorded

from killpoint.sim.codec import BEHAVIOUR

pytestmark = pytest.mark.skipif(PLATFORM not in read_recorded(), reason=f"no fingerprints are recorded for {PLATFORM}")


@pytest.mark.medium
@pytest.mark.parametrize("name", SCHEDULES)
def test_a_stored_schedule_has_its_recorded_digest(name):
    versions = read_versions()
    assert add_version(versions, BEHAVIOUR, {name: replay(SCHEDULES[name]).digest}) == versions


def test_the_recorded_digests_belong_to_the_current_behaviour_version():
    versions = read_versions()
    assert max(map(int, versions)) == BEHAVIOUR, "run python tests/fingerprints/behaviour.py"
    assert {name for digests in versions.values() for name in digests if name.startswith(PLATFORM)} == set(SCHEDULES)


def test_a_changed_digest_needs_a_new_version():
    changed = {f"{PLATFORM} clocks": "0" * 32}
    with pytest.raises(ValueError, match=r"clocks differ .* raise BEHAVIOUR"):
        add_version(read_versions(), BEHAVIOUR, changed)
    assert str(BEHAVIOUR + 1) in add_version(read_versions(), BEHAVIOUR + 1, changed)


def test_other_schedules_need_no_new_version():
    assert add_version(read_versions(), BEHAVIOUR, {f"{PLATFORM} new": "0" * 32}).keys() == read_versions().keys()
