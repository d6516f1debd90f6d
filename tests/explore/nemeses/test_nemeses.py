"""Nemeses can be selected, combined and written by users, and users' own kinds of fault take part through tags."""

import json
from collections import Counter
from functools import partial

import pytest
from explore_scenarios import OneServer
from replicated_register import ReplicatedRegister
from test_any_key import Pooled, Store

from killpoint import Call, Inject, faults, nemeses
from killpoint.cli import main
from killpoint.explore.campaign import search
from killpoint.explore.campaign.coverage import make_empty_tally
from killpoint.explore.catalog import reference_to, with_faults
from killpoint.explore.generate import MAX_ACTIONS, check_nemesis, generate, generate_named
from killpoint.explore.nemeses.catalog import REPLACEMENTS
from killpoint.explore.nemeses.selection import available
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.sim.base.user_errors import AuthorError
from killpoint.sim.fault import Fault
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.session import run


def isolate_then_read(ctx):
    yield from ctx.operations(1.1)
    yield ctx.inject(1.0, "cut", target="n1", duration=2.0)


class Mine(ReplicatedRegister):
    nemesis = nemeses.chance(0.3, isolate_then_read, otherwise=nemeses.DEFAULT)


def usage(scenario, count=100, **options):
    return Counter(name for number in range(count) for name in generate_named(scenario, 1, number, **options).nemeses)


@pytest.mark.slow
def test_every_built_in_nemesis_is_used_by_default_for_some_scenario_unless_it_is_on_request():
    used = usage(CivicTrust, 300, may_direct=False) + usage(ReplicatedRegister, 300) + usage(Store, 30) + usage(Pooled, 30)
    on_request = {"chains"}
    for_transactions = {"transaction-races"}  # see tests/explore/test_transactions.py
    for_others = {"forks"}  # see test_forks.py
    assert set(used) == set(available()) - on_request - for_transactions - for_others
    assert {name.replace("-", "_") for name in available()} <= set(nemeses.__all__)


@pytest.mark.medium
def test_a_selected_main_nemesis_draws_every_schedule_alone():
    assert usage(CivicTrust, 20, nemesis="chains") == {"chains": 20}


@pytest.mark.parametrize(("name", "replacement"), REPLACEMENTS.items())
def test_the_error_for_a_removed_nemesis_names_one_that_exists(name, replacement):
    assert replacement in available()
    with pytest.raises(ScenarioError, match=f"use '{replacement}'"):
        generate_named(ReplicatedRegister, 1, 0, nemesis=name)
    with pytest.raises(AttributeError, match=f"use nemeses.{replacement.replace('-', '_')}"):
        getattr(nemeses, name.replace("-", "_"))


def test_selected_mains_share_the_schedules_and_backgrounds_and_rewrites_join_all():
    used = usage(CivicTrust, 40, nemesis="leader-churn, poisson,slow_disk,bursts")
    assert used["slow-disk"] == used["bursts"] == used["leader-churn"] + used["poisson"] == 40
    assert min(used.values()) >= 10


@pytest.mark.medium
def test_a_users_nemesis_gets_its_share_and_its_actions_are_sorted():
    mine = [each.schedule for number in range(100) if "isolate-then-read" in (each := generate_named(Mine, 1, number)).nemeses]
    assert 15 <= len(mine) <= 45
    for schedule in mine:
        first, *calls = schedule.actions
        assert (first.at, type(first.fault), first.fault.target, first.fault.duration) == (1.0, faults.Partition, "n1", 2.0)
        assert calls
        assert all(isinstance(call, Call) for call in calls)


def test_a_users_nemesis_is_selected_by_name_and_finds_the_bug():
    record = search(Mine, seed=1, examples=10, nemesis="isolate-then-read")
    assert record.nemeses == ("isolate-then-read",)
    assert record.failure.name == "Linearizable(Register)"


def test_users_write_backgrounds_and_rewrites_too():
    def flaky_n3(ctx):
        yield ctx.inject(0.5, "partition", target="n3", duration=ctx.end)

    def only_c1(ctx, actions):
        return [action for action in actions if getattr(action, "client", "c1") == "c1"]

    class Layered(ReplicatedRegister):
        nemesis = nemeses.with_rewrites(nemeses.with_background(isolate_then_read, flaky_n3), only_c1)

    for nemesis in (None, "isolate-then-read,flaky-n3,only-c1"):
        background, main_fault, *calls = generate(Layered, 1, 0, nemesis=nemesis).actions
        assert (background.fault.target, main_fault.fault.target) == ("n3", "n1")
        assert background.fault.duration > 1.1
        assert {call.client for call in calls} == {"c1"}


def test_a_string_names_a_boundary_of_the_faults_target():
    (action,) = generate(ReplicatedRegister, 1, 0, nemesis=lambda ctx: [ctx.inject(1.0, "crash", target="n2", boundary="send")]).actions
    assert (action.boundary.host, action.boundary.event) == ("n2", "send")


def test_a_nemesis_may_yield_for_ever():
    def endless(ctx):
        at = 0.0
        while True:
            yield ctx.call(at := at + 0.1, "write", client="c2")

    actions = generate(ReplicatedRegister, 1, 0, nemesis=endless).actions
    assert [action.arguments["value"] for action in actions] == list(range(1, MAX_ACTIONS + 1))


@pytest.mark.parametrize(
    ("function", "complaint"),
    [
        (lambda ctx: [ctx.operations(1.0)], "a list, which is not an action: use `yield from`"),
        (lambda ctx: [ctx.fault("cut")], "a Partition, which is not an action"),
        (lambda ctx: [ctx.inject(1.0, "cut", target="n9")], "there is no host or role 'n9'"),
        (lambda ctx: [Inject(1.0, ctx.fault("cut"), "send")], "Inject takes a time, a Fault and optionally a Boundary"),
        (lambda ctx: [ctx.call(-1.0)], "virtual time starts at 0"),
        (lambda ctx: [ctx.call(1.0, "wirte")], "no operation 'wirte'"),
        (lambda ctx: 1 / 0, r"ZeroDivisionError.*test_nemeses\.py:\d+"),
    ],
)
def test_a_mistake_in_a_nemesis_is_reported_in_one_sentence(function, complaint):
    with pytest.raises(AuthorError, match=complaint):
        generate(ReplicatedRegister, 1, 0, nemesis=function)


@pytest.mark.slow
def test_a_nemesis_that_does_not_apply_is_refused_by_name_and_reported_otherwise():
    class NoPartitions(OneServer):
        nemesis = nemeses.first_of(partial(isolate_then_read), nemeses.DEFAULT)

    with pytest.raises(ScenarioError, match=r"isolate-then-read does not apply to NoPartitions: it needs a fault with the tag .* 'cut'"):
        check_nemesis(NoPartitions, "isolate-then-read")
    with pytest.raises(ScenarioError, match="leader-churn does not apply to OneServer: it needs a first role"):
        check_nemesis(OneServer, "leader-churn")
    with pytest.raises(ScenarioError, match="no nemesis 'posson'; did you mean poisson"):
        check_nemesis(OneServer, "posson")
    tally = make_empty_tally(NoPartitions)
    search(NoPartitions, seed=1, examples=3, each=lambda _, record: tally.add(record))
    assert [doubt.message for doubt in tally.doubts if doubt.code == "nemesis-unused"] == [
        "The nemesis isolate-then-read drew no schedule."
    ]


@pytest.mark.medium
@pytest.mark.parametrize("scenario", [CivicTrust, type("Custom", (CivicTrust,), {"nemesis": nemeses.leader_churn})])
@pytest.mark.usefixtures("without_director")
def test_a_third_of_the_schedules_steal_a_key_if_the_scenario_declares_that(scenario):
    schedules = [generate(scenario, 5, number) for number in range(60)]
    thefts = [any(isinstance(getattr(action, "fault", None), faults.CompromiseKey) for action in each.actions) for each in schedules]
    assert sum(thefts) >= 20
    assert all([action.at for action in each.actions] == sorted(action.at for action in each.actions) for each in schedules)


@pytest.fixture
def own_registry(monkeypatch):
    monkeypatch.setattr(Fault, "registry", dict(Fault.registry))


@pytest.mark.slow
@pytest.mark.parametrize("nemesis", ["leader-churn", "hand-overs", "fault-pairs"])
def test_a_users_fault_takes_part_through_its_tags(own_registry, nemesis):
    class Reboot(Fault, frozen=True):
        tags = frozenset({"crash"})
        target: str

    class Blackout(Fault, frozen=True):
        tags = ("crash",)

    class Tagged(CivicTrust):
        faults = Reboot.mix() | Blackout.mix()

    Reboot.strike = Blackout.strike = lambda self, world: faults.FaultOutcome("nothing")
    drawn = [generate_named(Tagged, 1, number, nemesis=nemesis) for number in range(15)]
    injected = [action.fault for each in drawn for action in each.schedule.actions if isinstance(action, Inject)]
    assert {each.nemeses for each in drawn} == {(nemesis,)}
    assert {type(fault) for fault in injected} == {Reboot, Blackout}
    targets = {fault.target for fault in injected if isinstance(fault, Reboot)}
    if nemesis == "hand-overs":  # the director names the host that leads
        assert targets == {"n1", "n2", "n3"}
    else:
        assert "leader" in targets


def test_a_class_that_replaces_a_built_in_fault_gets_a_warning(own_registry):
    with pytest.warns(UserWarning, match="Pause replaces Killpoint's own fault"):

        class Pause(Fault, frozen=True):
            pass


@pytest.mark.slow
def test_the_command_line_selects_lists_and_counts_nemeses(tmp_path, capsys):
    reference = reference_to(OneServer)
    explore = ["explore", reference, "--examples", "4", "--out", str(tmp_path), "--json", "--nemesis", "poisson"]
    assert main([*explore, "--nemesis", "bursts"]) == 0
    assert json.loads(capsys.readouterr().out)["summary"]["nemeses"] == {"poisson": 4, "bursts": 4}
    assert main([*explore, "--nemesis", "leader-churn"]) == 3
    assert "leader-churn does not apply" in capsys.readouterr().err
    assert main(["nemeses", reference_to(Mine), "--json"]) == 0
    listed = json.loads(capsys.readouterr().out)
    assert (listed["isolate-then-read"]["applies"], listed["leader-churn"]["applies"]) == (True, False)


@pytest.mark.slow
def test_a_results_file_belongs_to_one_selection_of_nemeses(tmp_path, capsys):
    explore = ["explore", reference_to(OneServer), "--examples", "2", "--results", str(tmp_path / "r.db"), "--out", str(tmp_path)]
    assert main([*explore, "--nemesis", "poisson"]) == 0
    assert "poisson 2" in capsys.readouterr().out
    assert main(explore) == 3
    assert "has results with the nemesis poisson, not None" in capsys.readouterr().err


@pytest.mark.medium
def test_a_kill_point_that_a_nemesis_misspells_is_named_in_the_warnings():
    def misspelt(ctx):
        yield ctx.inject(0.0, "cut", boundary="apended")

    tally = make_empty_tally(ReplicatedRegister)
    for number in range(21):
        tally.add(run(generate(ReplicatedRegister, 0, number, nemesis=misspelt), ReplicatedRegister))
    assert any("kill point apended" in warning for warning in tally.warnings)


def test_an_error_in_a_helper_of_the_context_names_the_line_of_the_nemesis():
    def misspelt(ctx):
        yield ctx.call(0.1, "no-such")

    with pytest.raises(AuthorError, match=r"test_nemeses\.py:\d+ in misspelt"):
        generate(OneServer, 0, 0, nemesis=misspelt)


def test_a_kind_that_only_the_scenario_defines_can_be_chosen_by_name(monkeypatch):
    monkeypatch.setattr(Fault, "registry", dict(Fault.registry))

    class Hiccup(Fault, frozen=True):
        target: str

    class Own(OneServer):
        faults = OneServer.faults | Hiccup.mix()

    assert list(with_faults(Own, "hiccup").faults.names()) == ["hiccup"]
