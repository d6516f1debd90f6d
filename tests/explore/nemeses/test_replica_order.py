"""Replicated apps try each kind of fault and each line of code before they repeat one."""

from killpoint import Scenario, app, faults
from killpoint.explore.nemeses.single_faults.cases import Case, Rank, defer_repeats


class Replicas(Scenario):
    hosts = {name: app("json.tool", args=[name]) for name in "abc"} | {"gateway": app("http.server")}


def order(cases, kept=0):
    return [case.name for case in defer_repeats(cases, Replicas, kept=kept)]


def test_a_kind_is_tried_on_each_program_before_another_replica():
    cases = [Case(f"kill {host}", faults.Kill(target=host)) for host in ("leader", "a", "b", "gateway")]
    cases += [Case("pause c", faults.Pause(target="c")), Case("long kill c", faults.Kill(target="c"), is_long=True)]
    assert order(cases) == ["kill leader", "kill a", "kill gateway", "pause c", "long kill c", "kill b"]
    assert order(cases, kept=3) == [case.name for case in cases]


def test_a_line_is_tried_for_each_role_before_it_is_repeated():
    codes = {"first": ("leader", 7), "again": ("leader", 7), "follower": (None, 7), "process": None, "other process": None}
    cases = [Case(name, faults.Kill(target="a"), hit=1, code=code) for name, code in codes.items()]
    cases.append(Case("further kind", faults.Pause(target="a"), hit=1, rank=Rank.LAST))
    assert order(cases) == ["first", "follower", "process", "other process", "again", "further kind"]
