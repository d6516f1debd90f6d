"""A machine finds a bug through a rule with a bundle, an invariant or its teardown, as a class or from a factory."""
# ruff: noqa: RUF012

from contextlib import suppress

import pytest
from hypothesis import Phase, seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import Bundle, initialize, invariant, multiple, rule, run_state_machine_as_test

from killpoint import ClusterMachine, Scenario, Unknown, faults, operation, unique

pytestmark = pytest.mark.medium

SETTINGS = settings(database=None, deadline=None, phases=[Phase.generate], stateful_step_count=15)


async def keep_tags(host, *, is_stored=True):
    tags = set(await host.disk.list())
    while True:
        host.observe(tags=tuple(sorted(tags)))
        message = await host.receive()
        if message.body is not None:
            if is_stored:
                await host.disk.write(message.body, b"")
            tags.add(message.body)
            host.observe(tags=tuple(sorted(tags)))
        message.reply(tuple(sorted(tags)))


async def forget_tags(host):
    await keep_tags(host, is_stored=False)


class Tags(Scenario):
    hosts = {"n1": keep_tags}
    tolerates = 1
    faults = faults.kills()

    @operation(tag=unique.text("tag-{}"))
    async def add(self, client, tag):
        await client.request("n1", tag, timeout=0.2)

    @operation(final=True, weight=1)
    async def read(self, client):
        return await client.request("n1", None, timeout=0.2)


class ForgottenTags(Tags):
    hosts = {"n1": forget_tags}


class Adding(ClusterMachine):
    scenario = Tags
    run_long = None
    added = Bundle("added")

    def __init__(self):
        super().__init__()
        self.model = set()

    @initialize(target=added)
    def fill(self):
        return self.add("first")

    @rule(target=added, tag=st.text("abc", min_size=1, max_size=4))
    def add(self, tag):
        try:
            self.cluster.call("add", tag=tag)
        except Unknown:
            return multiple()
        self.model.add(tag)
        return tag


class ChecksInRule(Adding):
    @rule(tag=Adding.added)
    def an_added_tag_is_read(self, tag):
        with suppress(Unknown):
            assert tag in self.cluster.call("read"), "a tag is lost"


class ChecksAfterEachStep(Adding):
    @invariant()
    def has_all_tags(self):
        assert self.model <= set(self.cluster.observed("n1").get("tags", self.model)), "a tag is lost"


class ChecksBeforeRecovery(Adding):
    def teardown(self):
        assert self.model <= set(self.cluster.observed("n1").get("tags", self.model)), "a tag is lost"


class ChecksAfterRecovery(Adding):
    def teardown(self):
        super().teardown()
        reads = [each for each in self.cluster.history.operations if each.function == "read" and each.outcome == "ok"]
        assert not reads or self.model <= set(reads[-1].result), "a tag is lost"


def explore(kind, scenario, examples, *, has_factory):
    chosen = seed(1)(type(kind.__name__, (kind,), {"scenario": scenario}))

    def create():
        return chosen()

    run_state_machine_as_test(seed(1)(create) if has_factory else chosen, settings=settings(SETTINGS, max_examples=examples))


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("has_factory", [False, True])
@pytest.mark.parametrize("kind", [ChecksInRule, ChecksAfterEachStep, ChecksBeforeRecovery, ChecksAfterRecovery])
class TestEachCheck:
    def test_stored_tags_pass(self, kind, has_factory):
        explore(kind, Tags, 10, has_factory=has_factory)

    def test_forgotten_tags_fail(self, kind, has_factory):
        with pytest.raises(AssertionError, match="a tag is lost"):
            explore(kind, ForgottenTags, 200, has_factory=has_factory)
