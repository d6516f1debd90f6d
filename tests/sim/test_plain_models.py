"""A scenario with a plain model: declared rejections, `earlier`, operations without sources, and the final listing."""

import pytest
import trio
from hypothesis import Phase, settings
from hypothesis.stateful import rule, run_state_machine_as_test

from killpoint import (
    Call,
    Cluster,
    ClusterMachine,
    Failed,
    PropertyFailedError,
    Scenario,
    ScenarioError,
    Schedule,
    any_key,
    any_value,
    earlier,
    faults,
    load,
    operation,
    unique,
)
from killpoint.explore.campaign.loop import search
from killpoint.explore.shrink import shrink
from killpoint.properties import Compose, Linearizable, Progress, Status
from killpoint.report.failures.sections import fit_violation
from killpoint.sim.session import run


class Rejected(Exception): ...


class Gone(Rejected): ...


class Locked(Rejected): ...


def serve(missing):
    async def main(host):
        notes = {}
        for number in range(100, 10_000):
            message = await host.receive()
            match message.body:
                case ("post", text):
                    notes[number] = text
                    message.reply(number)
                case ("drop", note):
                    message.reply(None if notes.pop(note, None) else missing)
                case _:
                    message.reply(tuple(notes.items()))

    return {"board": main}


class Notes:
    def __init__(self):
        self.texts = {}

    def post(self, text, topic):
        note = any_value(unlike=self.texts)
        self.texts[note] = text
        return {"id": note}

    def drop(self, note):
        if note not in self.texts:
            raise Gone
        del self.texts[note]

    def listing(self):
        return self.texts


class Board(Scenario):
    hosts = serve("Gone")
    tolerates = 1
    faults = faults.pauses()
    message_noise = ()
    properties = (Linearizable(Notes),)

    @operation(topic=any_key, text=unique)
    async def post(self, client, topic, text):
        return {"id": await client.request("board", ("post", text), timeout=1)}

    @operation(note=earlier("post", field="id"), raises=Rejected)
    async def drop(self, client, note):
        if error := await client.request("board", ("drop", note), timeout=1):
            raise globals()[error]("no such note")

    @operation(final=True)
    async def listing(self, client):
        return dict(await client.request("board", ("list",), timeout=1))


class WrongRefusal(Board):
    hosts = serve("Locked")


def refer(back):
    return next(each for each in Board.operations()["drop"].arguments["note"] if each.back == back)


def play(scenario, *steps):
    actions = [Call(1.0 + place, "c1", name, arguments) for place, (name, arguments) in enumerate(steps)]
    return run(Schedule("board", seed=1, actions=tuple(actions)), scenario)


POST, DROP = ("post", {"topic": "k1", "text": 1}), ("drop", {"note": refer(0)})


def list_arguments(record, name):
    return [call.argument for call in record.history.operations if call.function == name]


def test_a_reference_counts_back_and_is_skipped_without_a_result():
    record = play(Board, DROP, POST, POST, POST, ("drop", {"note": refer(1)}), ("drop", {"note": refer(5)}), DROP, DROP)
    assert record.status is Status.VALID
    assert list_arguments(record, "drop") == [101, 100, 102, 102]


def test_a_run_without_any_result_to_refer_to_is_no_hang():
    assert play(Board, DROP).status is Status.VALID


@pytest.mark.parametrize("wrap", [lambda prop: prop, Compose])
def test_another_rejection_than_the_models_is_a_violation(wrap):
    scenario = type("Wrapped", (WrongRefusal,), {"properties": (wrap(Linearizable(Notes)),)})
    assert "a drop was rejected with Locked" in str(play(scenario, POST, DROP, DROP).failure)


def test_a_model_may_have_its_own_class_for_a_rejection():
    def drop(self, note):
        raise type("Rejected", (Exception,), {})

    scenario = type("Own", (Board,), {"properties": (Linearizable(type("Strict", (Notes,), {"drop": drop}), functions={"drop"}),)})
    assert play(scenario, ("drop", {"note": 5})).status is Status.VALID


def test_a_short_report_of_a_long_run_keeps_the_models_state_and_answer():
    report = "\n".join(fit_violation(play(WrongRefusal, *[POST] * 15, DROP, DROP), room=6))
    assert "cannot be placed" in report
    assert "the model's state at that point: Notes(texts={100: 1," in report
    assert "the model's answer: Notes.drop raises Gone (test_plain_models.py:" in report


def test_a_model_cannot_read_the_clock_of_the_event_loop():
    timed = type("Timed", (Notes,), {"listing": lambda self: trio.current_time() and {}})
    with pytest.raises(Exception, match=r"Timed.listing\(\) calls current_time\(\) \(test_plain_models.py:\d+\)"):
        play(type("Expiring", (Board,), {"properties": (Linearizable(timed),)}))


def test_a_final_operation_is_called_for_each_earlier_result():
    class Sweeping(Board):
        @operation(note=earlier("post", field="id"), raises=Gone, final=True)
        async def drop(self, client, note):
            await Board.drop(self, client, note)

    assert list_arguments(play(Sweeping, POST, POST, POST), "drop") == [100, 101, 102]


def test_a_declared_rejection_is_progress():
    class Asking(Board):
        liveness = (Progress(),)

        @operation(note=[5], raises=Gone, final=True)
        async def drop(self, client, note):
            await Board.drop(self, client, note)

    record = run(Schedule("board", seed=1, budget="quorum-safe"), Asking)
    assert list_arguments(record, "drop") == [5]
    assert record.status is Status.VALID


@pytest.mark.medium
def test_a_reference_shrinks_to_the_latest_result():
    small = shrink(WrongRefusal, play(WrongRefusal, POST, *[("drop", {"note": refer(5)})] * 2)).record
    assert [action.arguments["note"] for action in small.schedule.actions[1:]] == [refer(0)] * 2


def test_a_final_listing_reads_every_key_only_for_a_model():
    assert play(Board, POST).statistics.key_use.without_reader == 0
    assert play(type("Unchecked", (Board,), {"properties": ()}), POST).statistics.key_use.without_reader == 1


@pytest.mark.medium
def test_a_saved_reference_replays(tmp_path):
    with Cluster(Board) as cluster:
        cluster.call("post", topic="k1")
        cluster.call("drop", note=refer(0))
    replayed = load(cluster.save(tmp_path / "run.json"))
    assert replayed.schedule.actions[1].arguments == {"note": refer(0)}
    assert list_arguments(replayed, "drop") == [100]
    assert "<svg" in replayed.picture().html() or "<canvas" in replayed.picture().html()


class ByRules(Board):
    @operation(raises=Rejected)
    async def drop(self, client, note):
        await Board.drop(self, client, note)


def test_a_search_does_not_skip_an_operation_without_sources():
    with pytest.raises(ScenarioError, match=r"drop takes 'note', but @operation does not say how to draw it .*add weight=0"):
        search(ByRules, seed=1, examples=1)
    assert search(type("Told", (Board,), {"drop": operation(weight=0)(lambda self, client, note: None)}), seed=1, examples=0) is None


def test_a_script_catches_a_rejection_by_its_class_or_as_failed():
    with Cluster(ByRules) as cluster:
        for kind in (Gone, Failed):
            with pytest.raises(kind, match="no such note"):
                cluster.call("drop", 5)


@pytest.mark.medium
def test_the_model_checks_the_calls_of_rules():
    class Dropping(ClusterMachine):
        scenario = type("Wrong", (ByRules,), {"hosts": serve(None)})

        @rule()
        def drop_unknown(self):
            self.cluster.call("drop", note=5)

    with pytest.raises(PropertyFailedError, match=r"Notes\.drop raises Gone"):
        run_state_machine_as_test(Dropping, settings=settings(max_examples=5, derandomize=True, database=None, phases=[Phase.generate]))


@pytest.mark.parametrize(
    ("model", "words"),
    [
        (Linearizable(type("Short", (Notes,), {"drop": None})), r"add `def drop\(self, note\)`, or list the others in functions="),
        (Linearizable(type("Typo", (Notes,), {"drop": lambda self, nte: None})), "takes 'nte', but the operation has note"),
        (Linearizable(Notes, per="topic"), "drop has no argument of that name"),
    ],
)
def test_a_model_that_does_not_fit_is_reported_before_the_run(model, words):
    with pytest.raises(ScenarioError, match=words):
        play(type("Unfit", (Board,), {"properties": (model,)}))


@pytest.mark.parametrize("kind", [Exception, OSError, TimeoutError, "Gone"])
def test_raises_takes_only_errors_that_data_causes(kind):
    with pytest.raises(ScenarioError, match="`raises` of operation"):
        operation(raises=kind)(Board.listing)
