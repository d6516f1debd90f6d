"""A process host reports its role through its output."""

import pytest
from process_runs import declare, play, printed

from killpoint import ScenarioError, app, faults
from killpoint.sim.schedule import Inject

ROLES = {"leader": r"leads term (?P<term>\d+)", "follower": "follows"}
MEMBER = """
    import socket, sys, time
    def say(text):
        print(text, file=sys.stderr, flush=True)
    print("start", flush=True)
    say("follows")
    term = {"a": 9, "b": 10}.get(socket.gethostname())
    time.sleep(0.2 if term == 10 else 0.5)
    while True:
        say(f"leads term {term}" if term else "follows")
        time.sleep(0.1)
"""


@pytest.mark.smoke
@pytest.mark.slow
def test_a_fault_strikes_the_leader_with_the_highest_term(script):
    hosts = dict.fromkeys("abc", script(MEMBER, roles=ROLES))
    record = play(hosts, Inject(1.0, faults.Kill(target="leader", duration=0.1)), seconds=2)
    assert [len(printed(record, host)) for host in hosts] == [1, 2, 1]
    observed = [dict(event.values) for event in record.history if hasattr(event, "values") and event.host == "a"]
    assert observed == [{"role": "follower"}, {"role": "leader", "term": 9}]


def test_the_roles_become_those_of_a_scenario_that_names_none(script):
    hosts = {"a": script(MEMBER, roles=ROLES)}
    scenario = declare(hosts)
    assert scenario.roles == ("leader", "follower")
    assert declare(hosts, roles=("follower",)).roles == ("follower",)
    assert type("Plain", (scenario,), {"hosts": {"a": script(MEMBER)}}).roles == ()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"process": True, "roles": ["leader"]}, "must map names to patterns"),
        ({"process": True, "roles": {"leader": ""}}, "must map names to patterns"),
        ({"process": True, "roles": {"leader": "(leader"}}, "'leader' is no regular expression"),
    ],
)
def test_malformed_roles_are_refused(options, message):
    with pytest.raises(ScenarioError, match=message):
        app("member", **options)
