"""In each round the thief serves every key, every revoker and every verifier."""

import math

import pytest
import trio

from killpoint import Failed, Inject, KeyTheft, Schedule, Unknown, faults
from killpoint.properties import Observe, RevocationEnforced, Status
from killpoint.sim.session import run


async def idle(host):
    await trio.sleep_forever()


class Gates(KeyTheft):
    """Two gates whose state is kept in the scenario.  Each theft gets a new key id, such as `root-1`."""

    hosts = dict.fromkeys(("east", "west"), idle)
    keys = ("root", "leaf")
    run_for = 4.0
    properties = (RevocationEnforced(),)
    ignored = ()
    """The pairs of gate and key whose revocation is confirmed, but not enforced."""
    silent_revoker = silent_verifier = "", 0.0
    """A gate, and the time until which it does not answer."""
    silence = Unknown
    lag = answer_time = 0.0

    def __init__(self):
        super().__init__()
        self.stolen, self.enforced_from = [], {}

    async def steal(self, host, name):
        self.stolen.append(name)
        return f"{name}-{self.stolen.count(name)}", "made up"

    async def present(self, host, verifier, key, secret, claim):
        self.check_silence(host, verifier, *self.silent_verifier)
        is_accepted = host.world.now < self.enforced_from.get((verifier, key), math.inf)
        await trio.sleep(self.answer_time)
        return is_accepted

    async def revoke(self, host, revoker, key):
        self.check_silence(host, revoker, *self.silent_revoker)
        if (revoker, key) not in self.ignored:
            self.enforced_from.setdefault((revoker, key), host.world.now + self.lag)

    def check_silence(self, host, gate, silent, until):
        if gate == silent and host.world.now < until:
            raise self.silence


def rob(*names, **members):
    thefts = [Inject(0.1 + second, faults.CompromiseKey(name, duration=0.3)) for second, name in enumerate(names)]
    return run(Schedule("Gates", 0, tuple(thefts)), type("Gates", (Gates,), members))


def list_observed(record, name):
    return [(event.values[name], event.time) for event in record.history if isinstance(event, Observe) and name in event.values]


@pytest.mark.parametrize("key", ["root-1", "leaf-1"])
@pytest.mark.parametrize("gate", ["east", "west"])
def test_each_key_is_tried_at_each_verifier_after_its_revocation(gate, key):
    failure = rob("root", "leaf", ignored=[(gate, key)]).failure
    assert failure.evidence.hosts == (gate,)
    assert key in failure.reason


def test_two_enforced_revocations_pass_and_each_waits_for_its_own_notice():
    record = rob("root", "leaf")
    assert record.status is Status.VALID
    revoked = dict(list_observed(record, "revoked"))
    assert 0.4 <= revoked["root-1"] < 0.7
    assert 1.4 <= revoked["leaf-1"] < 1.7


def test_one_notice_revokes_every_key_that_was_stolen_under_its_name():
    thefts = Inject(0.1, faults.CompromiseKey("root", duration=1.5)), Inject(0.8, faults.CompromiseKey("root", duration=1.5))
    record = run(Schedule("Gates", 0, thefts), Gates)
    assert [key for key, _time in list_observed(record, "revoked")] == ["root-1", "root-2"]
    assert record.status is Status.VALID


@pytest.mark.parametrize("silence", [Unknown, Failed, ConnectionResetError, TimeoutError, trio.TooSlowError])
def test_a_key_is_revoked_only_when_the_last_revoker_confirms(silence):
    record = rob("root", silent_revoker=("east", 2.0), silence=silence)
    assert record.status is Status.VALID
    confirmed = {gate: time for (gate, _key), time in list_observed(record, "revoked_there")}
    assert confirmed["west"] < 1.0 < 2.0 <= confirmed["east"]
    assert list_observed(record, "revoked") == [("root-1", confirmed["east"])]


def test_a_revoker_that_never_confirms_leaves_the_verdict_unknown():
    assert rob("root", silent_revoker=("west", math.inf)).status is Status.UNKNOWN


def test_another_error_of_the_thief_is_not_taken_for_silence():
    assert rob("root", silent_revoker=("east", 2.0), silence=ZeroDivisionError).failure.name == "NoCrash"


def test_a_silent_verifier_neither_hides_the_next_one_nor_counts_as_rejecting():
    assert rob("root", silent_verifier=("east", math.inf), ignored=[("west", "root-1")]).failure.evidence.hosts == ("west",)
    needs = rob("root", silent_verifier=("east", math.inf)).judged["RevocationEnforced"].needs
    assert [need.what for need in needs if not need.met] == ["an answer of east after a revocation"]


def test_revokers_and_verifiers_are_chosen_separately():
    assert rob("root", revokers=["east"], verifiers=["east"]).status is Status.VALID
    assert rob("root", revokers=["east"]).failure.evidence.hosts == ("west",)


def test_a_failed_theft_is_repeated_before_its_revocation():
    async def steal(self, host, name):
        if host.world.now < 1.0:
            raise Unknown
        return name, "made up"

    assert rob("root", steal=steal).status is Status.VALID
    assert rob("root", steal=steal, ignored=[("west", "root")]).status is Status.INVALID


@pytest.mark.parametrize(("lag", "status"), [(0.1, Status.VALID), (1.5, Status.INVALID)])
def test_the_limit_counts_until_a_forgery_is_signed_and_not_until_its_answer(lag, status):
    assert rob("root", lag=lag, answer_time=0.4, properties=[RevocationEnforced(within=0.2)]).status is status
