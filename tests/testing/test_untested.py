"""A search shows what each property judged, and is not green if one of them could not have failed."""

# ruff: noqa: RUF012

import json
import logging
import warnings

import pytest
from hypothesis.stateful import invariant, rule

from killpoint import Cluster, ClusterMachine, KillpointWarning, PropertyFailedError, Scenario, faults, machine, operation, unique
from killpoint.cli import main
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import (
    Agreement,
    Compose,
    Converges,
    Judged,
    KeyValue,
    Linearizable,
    Need,
    NoDuplicates,
    Observe,
    Progress,
    Status,
    Verdict,
    graph_property,
)
from killpoint.sim.scenario import ScenarioError
from killpoint.testing.errors import UntestedError

pytest_plugins = ["pytester"]


async def store(host):
    values, seen = {}, set()
    print("ready")
    while True:
        message = await host.receive()
        host.observe(items=(1, 2), empty=())
        match message.body:
            case ("put", key, value):
                if value not in seen:  # the network may duplicate a request
                    values[key] = value
                seen.add(value)
                message.reply(None)
            case ("get", key):
                message.reply(values.get(key))
            case _:
                try:
                    values["unknown request"]
                except KeyError:
                    logging.getLogger("store").exception("bad request")


class Store(Scenario):
    hosts = {"db": store}
    verb = "get"

    @operation(key=["x"], value=unique)
    async def put(self, client, key, value):
        await client.request("db", ("put", key, value), timeout=0.1)

    @operation(key=["x"])
    async def get(self, client, key):
        return await client.request("db", (self.verb, key), timeout=0.1)


class Typo(Store):
    properties = [NoDuplicates(observed="itms")]


class Sound(Store):
    properties = [Linearizable(KeyValue()), NoDuplicates(observed="empty")]


class NoReads(Sound):
    verb = "gett"


def explore(scenario, examples=12, **options):
    """Run a machine's test, and return the notes for pytest's summary."""
    given = ExploreOptions(seed=1)
    with use(given):
        machine(scenario, examples=examples, **options).TestCase().runTest()
    return given.notes


def with_members(**members):
    return type("Changed", (Store,), members)


@pytest.mark.medium
@pytest.mark.parametrize(
    ("scenario", "message"),
    [
        (Typo, r"NoDuplicates\(itms\) judged nothing: it needs an observation of itms.*Did you mean 'items'\?"),
        (NoReads, r"Linearizable\(KeyValue\) judged nothing: it needs a successful get,"),
        (with_members(properties=[Converges("zzz")]), "The observations are empty, items"),
        (with_members(properties=[Compose(Linearizable(KeyValue()), Agreement("item"))]), r"Agreement\(item\) judged nothing"),
        (with_members(liveness=[Progress()]), r"Progress judged nothing.*final=True"),
    ],
)
def test_a_property_that_could_not_have_failed_fails_the_test(scenario, message):
    with pytest.raises(UntestedError, match=message):
        explore(scenario)


@pytest.mark.medium
def test_a_search_of_a_few_schedules_only_warns():
    assert "Did you mean 'items'?" in explore(Typo, examples=3)["doubts"]


@pytest.mark.medium
def test_the_summary_counts_what_was_judged_and_names_a_property_that_judged_nothing():
    notes = explore(Sound)
    assert "NoCrash (48 program starts), Linearizable(KeyValue) (" in notes["checked"]
    assert [doubt["message"] for doubt in json.loads(notes["doubts"])] == [
        "NoDuplicates(empty) judged nothing.",
        "The scenario declares no faults.",
    ]


@pytest.mark.medium
def test_liveness_that_no_run_checked_is_named():
    assert "Progress judged nothing: liveness" in explore(with_members(liveness=[Progress()]), budget="unlimited")["doubts"]


@pytest.mark.medium
def test_the_summary_lists_logged_exceptions():
    assert explore(with_members(verb="gett", waive=["operation-never-ok", "excused-stall"]))["errors"].startswith(
        f"Logged: KeyError at {__file__}:"
    )


class Own:
    """A property and its own monitor."""

    name = "Own"
    kinds, observations = (Observe,), ("itemz",)

    def start(self):
        return self

    def feed(self, event):
        return None

    def finish(self):
        return Verdict(self.name, Status.VALID, "")


@pytest.mark.medium
def test_a_monitor_of_an_observation_that_healthy_hosts_never_make_only_warns_in_a_short_search():
    class Alarm(Own):
        observations = ("corrupted",)

    assert explore(with_members(properties=[Alarm()]))["doubts"].count("Own judged nothing.") == 1


@pytest.mark.medium
def test_a_misspelt_observation_that_a_monitor_declares_fails_the_test():
    with pytest.raises(UntestedError, match=r"Own judged nothing.*Did you mean 'items'"):
        explore(with_members(properties=[Own()]))


@pytest.mark.medium
def test_a_monitor_can_state_its_own_count_and_needs():
    class Counting(Own):
        def count_judged(self):
            return Judged(2, "lease", (Need("an expired lease", met=False),))

    with pytest.raises(UntestedError, match="Own is not tested: it needs an expired lease"):
        explore(with_members(properties=[Counting()]))


@pytest.mark.smoke("2")
@pytest.mark.parametrize("jobs", ["1", pytest.param("2", marks=pytest.mark.slow)])
def test_explore_exits_with_2_for_an_untested_property(capsys, jobs):
    assert main(["explore", f"{__file__}:Typo", "--examples", "10", "--jobs", jobs, "--json"]) == 2
    summary = json.loads(capsys.readouterr().out)["summary"]
    assert summary["judged"]["NoDuplicates(itms)"]["count"] == 0
    assert "Did you mean 'items'?" in summary["warnings"][0]


@pytest.mark.medium
def test_explore_prints_the_counts(capsys):
    assert main(["explore", f"{__file__}:Sound", "--examples", "10", "-v"]) == 0
    assert "Checked: NoCrash (40 program starts), Linearizable(KeyValue) (" in capsys.readouterr().out


def test_a_script_gets_a_warning_outside_pytest_and_a_note_inside():
    with use(ExploreOptions()), pytest.warns(KillpointWarning, match="Did you mean 'items'"), Cluster(Typo) as cluster:
        cluster.call("put", "x")
    options = ExploreOptions(clusters=[])
    with use(options), warnings.catch_warnings(action="error"), Cluster(Typo) as cluster:
        cluster.call("put", "x")
    assert "Did you mean 'items'" in options.notes["doubts"]


@pytest.mark.medium
def test_a_fault_kind_that_never_changed_anything_is_named():
    scenario = with_members(hosts={"db": store, "idle": store}, tolerates=2, faults=faults.slow_disks())
    notes = explore(scenario)
    assert "changed nothing)" in notes["summary"]
    assert "but never changed anything" in notes["doubts"]


CHECK = NoDuplicates(observed="items")


@pytest.mark.parametrize(
    ("members", "message"),
    [
        pytest.param({"invariants": [CHECK]}, "`invariants` holds a property that would never be checked", id="misnamed-list"),
        ({"never": graph_property(lambda graph: False)}, "`never` holds a property"),
        ({"never": invariant()(lambda self: None)}, "`never` is a Hypothesis rule or invariant"),
        ({"step": rule()(lambda self: None)}, "`step` is a Hypothesis rule or invariant"),
        ({"tolerated_errors": KeyError}, "`tolerated_errors` is a tuple"),
    ],
)
def test_a_check_in_the_wrong_place_of_a_scenario_is_refused(members, message):
    with pytest.raises(ScenarioError, match=message):
        machine(with_members(**members))


def test_a_named_list_that_is_part_of_the_properties_is_accepted():
    base = with_members(safety=[CHECK], properties=[Compose(CHECK)], _spare=[Progress()])
    assert machine(type("Fewer", (base,), {"properties": []})).scenario.properties == []


@pytest.mark.parametrize("members", [{"properties": [CHECK]}, {"faults": faults.kills()}, {"call": operation()(lambda self, client: None)}])
def test_a_declaration_on_a_machine_is_refused(members):
    with pytest.raises(ScenarioError, match="would never be"):
        type("Machine", (ClusterMachine,), {"scenario": Store, **members})


def test_a_property_on_the_test_case_is_refused():
    case = machine(Store).TestCase
    case.properties = [CHECK]
    with pytest.raises(ScenarioError, match="`properties` of the TestCase"):
        case().runTest()


@pytest.mark.medium
def test_a_failure_shows_the_output_of_the_hosts_and_the_number_of_schedules():
    with pytest.raises(PropertyFailedError, match=r"Output of the hosts:\n +0\.000 s +db +ready\nTried: +1 schedule\n"):
        explore(with_members(properties=[graph_property(lambda graph: False)]))


@pytest.mark.medium
def test_an_interrupted_search_prints_its_summary(pytester):
    pytester.makepyfile(
        """
        from killpoint import Scenario, machine, operation
        from killpoint.properties import graph_property

        runs = []

        def interrupt_the_fourth_run(graph):
            runs.append(graph)
            if len(runs) == 4:
                raise KeyboardInterrupt

        class Idle(Scenario):
            hosts = {"n1": lambda host: host.receive()}
            properties = [graph_property(interrupt_the_fourth_run)]

            @operation()
            def idle(self, client): ...

        TestIdle = machine(Idle).TestCase
        """
    )
    result = pytester.runpytest_inprocess("--killpoint-seed=5", no_reraise_ctrlc=True)
    result.stdout.fnmatch_lines(["interrupted: *TestIdle: 3 schedules, *", "*Checked: *NoCrash*", "to repeat: --killpoint-seed=5"])
