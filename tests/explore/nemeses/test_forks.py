"""The default search finds bugs that need a Byzantine host, and gives correct BFT protocols no more faulty hosts than they tolerate."""

import json
import socket
import time
from collections import defaultdict
from functools import partial

import pytest
import trio

from killpoint import Inject, Scenario, faults, operation, unique
from killpoint.explore.campaign import search
from killpoint.explore.generate import generate
from killpoint.properties import Agreement

FOUR = ("n1", "n2", "n3", "n4")
SEVEN = (*FOUR, "n5", "n6", "n7")


def bracha(host, echoes):
    """Run Bracha's reliable broadcast over UDP.  Only n3 broadcasts, and it numbers its values."""
    votes, sent, count = defaultdict(set), set(), 0
    with socket.socket(type=socket.SOCK_DGRAM) as own:
        own.bind(("", 7000))

        def broadcast_once(kind, slot, value):
            if (kind, slot) not in sent:
                sent.add((kind, slot))
                for name in FOUR:
                    own.sendto(json.dumps([kind, slot, value]).encode(), (name, 7000))

        while True:
            data, source = own.recvfrom(1000)
            kind, slot, value = json.loads(data)
            voters = votes[kind, slot, value]
            voters.add(source[0])
            if kind == "submit":
                count += 1
                broadcast_once("send", count, value)
                own.sendto(b"ok", source)
            elif kind == "send":
                broadcast_once("echo", slot, value)
            elif len(voters) >= (echoes if kind == "echo" else 2):
                broadcast_once("ready", slot, value)
            if kind == "ready" and len(voters) == (3 if echoes == 3 else 2):
                host.observe(delivered=(slot, value))


class Bracha(Scenario):
    hosts = dict.fromkeys(FOUR, partial(bracha, echoes=3))
    faults = faults.twins() | faults.partitions()
    properties = (Agreement("delivered"),)

    @operation(value=unique)
    def submit(self, client, value):
        with socket.socket(type=socket.SOCK_DGRAM) as own:
            own.settimeout(0.3)
            own.sendto(json.dumps(["submit", 0, value]).encode(), ("n3", 7000))
            own.recv(10)


class BrachaWithHalves(Bracha):
    hosts = dict.fromkeys(FOUR, partial(bracha, echoes=2))


async def rotate(host, checks_round):
    """Decide one value for each half second, with a prevote and a precommit.  The proposer rotates, and no client is needed."""
    votes, sent = defaultdict(set), set()

    def broadcast(*body):
        for name in FOUR:
            host.send(name, body)

    async def propose():
        for _ in range(12):
            await trio.sleep(0.5 - time.time() % 0.5 + 0.01)
            number = int(time.time() * 2)
            if FOUR[number % 4] == host.name:
                broadcast("propose", number, host.random.getrandbits(32))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(propose)
        while True:
            message = await host.receive()
            kind, number, value = message.body
            voters = votes[message.body]
            voters.add(message.sender)
            following = {"propose": "prevote", "prevote": "precommit", "precommit": "decide"}[kind]
            promise = (following, number) if checks_round else (following, number, value)
            if promise in sent or (kind != "propose" and len(voters) < 3):
                continue
            sent.add(promise)
            if following == "decide":
                host.observe(decided=(number, value))
            else:
                broadcast(following, number, value)


class Rotation(Scenario):
    hosts = dict.fromkeys(FOUR, partial(rotate, checks_round=True))
    run_for = 4.0
    faults = faults.twins() | faults.partitions() | faults.pauses()
    properties = (Agreement("decided"),)


class RotationVotingTwice(Rotation):
    hosts = dict.fromkeys(FOUR, partial(rotate, checks_round=False))


async def certify(host, quorum):
    """Sign one value for each slot, durably.  The collector n1 gathers a certificate with requests."""
    count = len(await host.disk.list("signed"))

    async def sign(slot, value):
        async with signing:
            if await host.disk.exists(f"signed/{slot}"):
                return False
            await host.disk.write(f"signed/{slot}", str(value).encode())
            await host.disk.fsync_directory("signed")
            return True

    async def ask(name, slot, value, signers):
        with trio.move_on_after(0.2):
            if await host.request(name, (slot, value), timeout=1.0):
                signers.append(name)

    async def serve(message):
        nonlocal count
        slot, value = message.body
        if slot is not None:
            message.reply(await sign(slot, value))
            return
        count += 1
        slot, signers = count, []
        async with trio.open_nursery() as asking:
            for name in SEVEN:
                asking.start_soon(ask, name, slot, value, signers)
        if len(signers) >= quorum:
            host.observe(certified=(slot, value))
        message.reply(None)

    signing = trio.Lock()
    async with trio.open_nursery() as nursery:
        while True:
            nursery.start_soon(serve, await host.receive())


class Certificates(Scenario):
    """Two quorums of five share three hosts, so one of those is honest."""

    hosts = dict.fromkeys(SEVEN, partial(certify, quorum=5))
    tolerates = max_faulty_hosts = 2
    faults = faults.twins() | faults.disk_rollbacks() | faults.disk_losses() | faults.kills() | faults.partitions()
    properties = (Agreement("certified"),)

    @operation(value=unique)
    async def submit(self, client, value):
        await client.request("n1", (None, value), timeout=0.5)


class MajorityCertificates(Certificates):
    hosts = dict.fromkeys(SEVEN, partial(certify, quorum=4))


@pytest.mark.slow
@pytest.mark.smoke("BrachaWithHalves")
@pytest.mark.parametrize("scenario", [BrachaWithHalves, RotationVotingTwice, MajorityCertificates], ids=lambda each: each.__name__)
def test_the_default_search_finds_a_bug_that_needs_a_fork(scenario):
    record = search(scenario, seed=1, examples=150)
    assert record.failure.name.startswith("Agreement")
    assert any(strike.struck and strike.fault in ("twin", "disk-rollback", "disk-loss") for strike in record.strikes)


@pytest.mark.slow
@pytest.mark.parametrize("scenario", [Bracha, Rotation, Certificates])
def test_a_correct_protocol_passes(scenario):
    assert search(scenario, seed=1, examples=100) is None


@pytest.mark.medium
def test_forks_keeps_to_the_hosts_of_the_mix_and_puts_clients_on_both_sides():
    class Limited(Bracha):
        faults = faults.twins(hosts=["n2", "n3"])

    targets = []
    for number in range(8):
        actions = generate(Limited, 0, number, nemesis="forks").actions
        twins = [action.fault for action in actions if isinstance(action, Inject) and isinstance(action.fault, faults.Twin)]
        [target] = {twin.target for twin in twins}
        targets.append(target)
        assert all(0 < len({"c1", "c2", "c3"}.intersection(twin.peers)) < 3 for twin in twins)
    assert set(targets) == {"n2", "n3"}
