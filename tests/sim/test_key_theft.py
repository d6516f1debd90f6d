"""The ready thief finds different revocation bugs, and leaves no run of a correct system undecided."""

import asyncio
import hmac
import time
from functools import partial

import pytest
import trio

from killpoint import Inject, KeyTheft, ScenarioError, Schedule, faults
from killpoint.explore.campaign import search
from killpoint.explore.campaign.preflight import find_declaration_doubts
from killpoint.properties import Agreement, Converges, Observe, RevocationEnforced, Status, Verdict
from killpoint.report.handled import unanswered_lines
from killpoint.sim import codec
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

SECRET = b"plain bytes"


def sign(claim):
    return hmac.digest(SECRET, claim.encode(), "sha256")


async def verifier(host, bug=""):
    is_revoked, was_valid = bool(await host.disk.list("revoked")), False
    while True:
        message = await host.receive()
        if message.body != "revoke":
            claim, signature = message.body
            was_valid = signature == sign(claim) and (not is_revoked or (bug == "cached" and was_valid))
            message.reply(was_valid)
            continue
        is_revoked = bug != "ignored" or host.name == "a"
        await host.disk.write("revoked/key", b"")
        if bug != "unsynced":
            await host.disk.fsync_directory("revoked")
        message.reply("done")


class Tokens(KeyTheft):
    hosts = dict.fromkeys("ab", verifier)
    tolerates = 1
    run_for = 2.0
    faults = faults.key_compromise() | faults.power_losses() | faults.partitions()
    properties = (RevocationEnforced(),)

    async def steal(self, host, name):
        return "k1", SECRET

    async def present(self, host, verifier, key, secret, claim):
        return await host.request(verifier, (claim, sign(claim)), timeout=0.2)

    async def revoke(self, host, revoker, key):
        await host.request(revoker, "revoke", timeout=0.2)


def vary(base=Tokens, **members):
    return type("Varied", (base,), members)


def steal_twice(scenario):
    thefts = (Inject(at, faults.CompromiseKey("key", duration=0.1)) for at in (0.1, 1.0))
    return run(Schedule("test", 1, tuple(thefts)), scenario)


@pytest.mark.parametrize("bug", ["cached", "ignored", "unsynced"])
def test_a_revocation_bug_is_found_and_blamed_on_its_verifier(bug):
    record = search(vary(hosts=dict.fromkeys("ab", partial(verifier, bug=bug))), seed=1, examples=60)
    assert record.failure.signature == ("RevocationEnforced", "accepted-after-revocation")
    assert record.failure.evidence.hosts in (("a",), ("b",))


@pytest.mark.parametrize("prop", [RevocationEnforced(), RevocationEnforced(per_host=True), RevocationEnforced(within=0.5)])
def test_every_run_of_a_correct_system_is_decided(prop):
    statuses = set()
    search(vary(properties=(prop,)), seed=1, examples=20, each=lambda _number, record: statuses.add(record.status.value))
    assert statuses == {"valid"}


def test_the_thief_runs_under_asyncio_and_in_a_thread():
    async def steal(self, host, name):
        await asyncio.sleep(0.01)
        return "k1", SECRET

    class Blocking(Tokens):
        def steal(self, host, name):
            time.sleep(0.01)
            return "k1", SECRET

        def present(self, host, verifier, key, secret, claim):
            return host.request(verifier, (claim, sign(claim)), timeout=0.2)

        def revoke(self, host, revoker, key):
            host.request(revoker, "revoke", timeout=0.2)

    for scenario in (vary(loop="asyncio", steal=steal), Blocking):
        assert steal_twice(scenario).status.value == "valid"
        assert steal_twice(vary(scenario, hosts=dict.fromkeys("ab", partial(verifier, bug="ignored")))).failure


def test_an_answer_that_is_not_a_boolean_does_not_count_as_a_rejection():
    async def present(self, host, verifier, key, secret, claim):
        await trio.lowlevel.checkpoint()

    assert "`present` must return True or False" in str(steal_twice(vary(present=present)).failure.evidence.lines)


def test_async_and_blocking_methods_cannot_be_mixed():
    with pytest.raises(ScenarioError, match="all with `async def`, or all without"):
        vary(steal=lambda self, host, name: ("k1", SECRET))


def test_a_verifier_that_never_answers_in_time_is_an_unmet_need():
    record = steal_twice(vary(hosts={"a": verifier, "b": lambda host: time.sleep(1000)}, revokers=["a"]))
    assert [need.what for need in record.judged["RevocationEnforced"].needs if not need.met] == ["an answer of b after a revocation"]


def list_unmet(record):
    return [need.what for need in record.judged["RevocationEnforced"].needs if not need.met]


@pytest.mark.parametrize("is_confirmed", [True, False])
def test_a_run_without_a_theft_leaves_no_need_of_its_own(is_confirmed):
    async def time_out(self, host, revoker, key):
        raise TimeoutError

    scenario = Tokens if is_confirmed else vary(revoke=time_out)
    idle, stolen = (record.judged["RevocationEnforced"] for record in (run(Schedule("test", 1, ()), scenario), steal_twice(scenario)))
    unmet = [need.what for need in idle.add(stolen).needs if not need.met and "answer" not in need.what]
    assert unmet == ([] if is_confirmed else ["a revocation that all `revokers` confirm"])


def test_a_verifier_that_rejects_a_key_from_the_start_is_untested_although_others_are():
    async def steal(self, host, name):
        return f"id of {name}", SECRET

    async def present(self, host, verifier, key, secret, claim):
        is_accepted = await Tokens.present(self, host, verifier, key, secret, claim)
        return is_accepted and (verifier, key) != ("b", "id of second")

    scenario = vary(keys=("first", "second"), steal=steal, present=present)
    thefts = tuple(Inject(0.1, faults.CompromiseKey(name, duration=0.5)) for name in scenario.keys)
    assert list_unmet(run(Schedule("test", 1, thefts), scenario)) == [
        "a forgery with the key 'second' that b accepts before the revocation"
    ]
    assert not list_unmet(steal_twice(Tokens))


class Counting:
    """A property that receives every observation, and reads one."""

    name = "Counting"

    def __init__(self, observed):
        self.observed = observed

    def start(self):
        return self

    def feed(self, event):
        if isinstance(event, Observe):
            event.values.get(self.observed)

    def finish(self):
        return Verdict(self.name, Status.VALID, "counted")


@pytest.mark.parametrize(
    ("prop", "is_judged"),
    [
        (RevocationEnforced(), True),
        (Counting("accepted"), True),
        (RevocationEnforced(accepted="admitted"), False),
        (Counting("balance"), False),
        (Agreement("decided"), False),
        (Converges("state"), False),
    ],
)
def test_a_theft_that_no_property_reads_is_a_doubt(prop, is_judged):
    doubts = [doubt.code for doubt in steal_twice(vary(properties=(prop,))).doubts if doubt.prevents_pass(strict=True)]
    assert doubts == ([] if is_judged else ["theft-not-judged"])


class ReadTimeout(OSError):  # as in requests
    pass


class RetriesExhaustedError(Exception):
    pass


@pytest.mark.parametrize(("kind", "is_lost"), [(ReadTimeout, True), (RetriesExhaustedError, True), (KeyError, False)])
def test_a_librarys_own_timeout_is_a_lost_answer_that_the_record_names(kind, is_lost):
    async def present(self, host, verifier, key, secret, claim):
        if claim == "forged-3":
            try:
                raise TimeoutError  # noqa: TRY301
            except TimeoutError:
                raise kind  # noqa: B904  # many libraries give no cause
        return await Tokens.present(self, host, verifier, key, secret, claim)

    record = steal_twice(vary(present=present))
    assert (record.failure is None) == is_lost
    assert [error.error for error in record.errors] == ([kind.__name__] if is_lost else [])


async def database(host):
    await trio.sleep_forever()


@pytest.mark.parametrize(
    ("members", "found"),
    [
        ({}, []),
        ({"verifiers": ["a"]}, [("warning", "a.  It presents none to b.  A verifier's program also runs on b.")]),
        ({"spares": {"c": verifier}}, [("unknown", "a, b.  It presents none to c.  A verifier's program also runs on c.")]),
        ({"spares": {"db": database}}, [("unknown", "a, b.  It presents none to db.")]),
        ({"spares": {"db": database}, "verifiers": ["a", "b"]}, [("advice", "a, b.  It presents none to db.")]),
        ({"spares": {"c": verifier}, "verifiers": ["a", "b", "c"]}, []),
        ({"hosts": {"a": verifier, "db": database}, "verifiers": ["a"]}, [("advice", "a.  It presents none to db.")]),
    ],
)
def test_a_search_names_the_hosts_that_get_no_forgery(members, found):
    doubts = [doubt for doubt in find_declaration_doubts(vary(**members)) if doubt.code == "verifiers-omit-hosts"]
    assert [(doubt.severity, doubt.message.removeprefix("The thief presents forgeries to ")) for doubt in doubts] == found


def test_a_report_names_the_file_that_the_thief_did_not_find():
    async def steal(self, host, name):
        return "k1", host.files("a").read_bytes("/etc/typo.pem")

    record = steal_twice(vary(steal=steal))
    assert record.status is Status.UNKNOWN
    assert "No such file or directory on a: '/etc/typo.pem' at " in unanswered_lines(record)[0]


async def keyring(host, forgotten=None):
    """Reject the revoked keys.  After four seconds, accept the `forgotten` one again."""
    revoked, began = set(), trio.current_time()
    while True:
        message = await host.receive()
        kind, key = message.body
        if kind == "revoke":
            revoked.add(key)
        message.reply(key not in revoked or (key == forgotten and trio.current_time() > began + 4.0))


class Keyring(Tokens):
    hosts = dict.fromkeys("a", keyring)
    keys = tuple("pqrstu")
    run_for = 6.0

    async def steal(self, host, name):
        return name, SECRET

    async def present(self, host, verifier, key, secret, claim):
        return await host.request(verifier, ("check", key), timeout=0.2)

    async def revoke(self, host, revoker, key):
        await host.request(revoker, ("revoke", key), timeout=0.2)


SIX_THEFTS = Schedule("test", 1, tuple(Inject(0.1, faults.CompromiseKey(key, duration=0.1)) for key in Keyring.keys))


@pytest.mark.parametrize("key", Keyring.keys)
def test_each_rejected_key_keeps_getting_a_turn(key):
    record = run(SIX_THEFTS, vary(Keyring, hosts={"a": partial(keyring, forgotten=key)}))
    assert record.failure.signature == ("RevocationEnforced", "accepted-after-revocation")


def test_only_the_thief_of_an_older_file_presents_every_key_in_each_round():
    text = codec.encode(SIX_THEFTS)
    new, old = (codec.decode(each.encode(), "file").schedule for each in (text, text.replace(codec.FORMAT, "killpoint.schedule/8")))
    assert codec.decode(codec.encode(old).encode(), "file").schedule == old
    assert 2 * run(new, Keyring).statistics.events < run(old, Keyring).statistics.events
