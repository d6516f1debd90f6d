"""Logouts, cart updates and revocations must be seen at every edge, whatever fails."""

import json
from contextlib import suppress
from dataclasses import asdict

from hypothesis import strategies as st
from hypothesis.stateful import Bundle, consumes, multiple, rule
from killpoint import ClusterMachine, Failed, KeyTheft, Unknown, any_value, earlier, faults, operation, unique
from killpoint.properties import Linearizable, NoDuplicates, RevocationEnforced

from sessions import authority, edge, origin, rpc
from sessions.client import SessionClient
from sessions.config import Config
from sessions.errors import InvalidToken, LoggedOut, Unavailable
from sessions.tokens import SigningKey, Token

CONFIG = Config()
EDGES = CONFIG.edges
USERS = ("ada", "ben")
REJECTIONS = (InvalidToken, LoggedOut)
TIMEOUT = CONFIG.client_deadline + 1


async def origin_program(host):
    await origin.main(CONFIG)


async def authority_program(host):
    await authority.main(CONFIG)


async def edge_program(host):
    await edge.main(host.name, CONFIG)


class Shop:
    """The service as one machine without caches."""

    def __init__(self):
        self.carts = {}
        self.ended = set()
        self.revoked = set()

    def _check(self, token):
        if token.kid in self.revoked:
            raise InvalidToken
        if token.sid in self.ended or token.sid not in self.carts:
            raise LoggedOut

    def login(self, user):
        sid = any_value(unlike=self.carts)
        self.carts[sid] = ()
        return Token(sid, user, kid=any_value(unlike=self.revoked), signature=any_value())

    def cart(self, token):
        self._check(token)
        return self.carts[token.sid]

    def add(self, token, item):
        self._check(token)
        self.carts[token.sid] += (item,)
        return len(self.carts[token.sid])

    def logout(self, token):
        self._check(token)
        self.ended.add(token.sid)

    def revoke(self, key):
        self.revoked.add(key)


def session_ids(op):
    return [op.result.sid] if op.function == "login" and op.ok else []


async def settle(request):
    """Await a call of the library, and translate its errors into outcomes."""
    try:
        return await request
    except Unavailable as error:
        if error.in_doubt:
            raise Unknown(str(error)) from error
        raise Failed(str(error)) from error


class Sessions(KeyTheft):
    hosts = {"origin": origin_program, "auth": authority_program} | dict.fromkeys(EDGES, edge_program)
    keys = ("signing",)
    verifiers = list(EDGES)
    revokers = ["auth"]
    waive = ["verifiers-omit-hosts"]  # Only edges accept tokens.
    calm = 6.0
    recovery_time = 30
    faults = faults.kills() | faults.power_losses() | faults.partitions() | faults.key_compromise()
    properties = [
        Linearizable(Shop, functions=("login", "cart", "add", "logout", "revoke")),
        NoDuplicates("cart"),
        NoDuplicates(session_ids, across=True),
        RevocationEnforced(),
    ]

    @operation(user=USERS, effect="write", timeout=TIMEOUT)
    async def login(self, client, user):
        return await settle(SessionClient(CONFIG).login(user))

    @operation(token=earlier("login"), via=EDGES, effect="read", final=True, raises=REJECTIONS, timeout=TIMEOUT)
    async def cart(self, client, token, via):
        return await settle(SessionClient(CONFIG, via).cart(token))

    @operation(token=earlier("login"), item=unique.text("item-{}"), via=EDGES, effect="write", raises=REJECTIONS, timeout=TIMEOUT)
    async def add(self, client, token, item, via):
        return await settle(SessionClient(CONFIG, via).add(token, item))

    @operation(token=earlier("login"), via=EDGES, effect="remove", weight=1, raises=REJECTIONS, timeout=TIMEOUT)
    async def logout(self, client, token, via):
        await settle(SessionClient(CONFIG, via).logout(token))

    @operation(effect="write", weight=1, timeout=TIMEOUT)
    async def rotate(self, client):
        await settle(SessionClient(CONFIG).rotate())

    async def steal(self, host, name):
        keyring = json.loads(host.files("auth").read_text("data/keyring.json"))
        key = SigningKey(keyring["current"])
        return key.kid, key

    async def present(self, host, verifier, key, secret, claim):
        forgery = asdict(secret.sign(claim, "mallory"))
        try:
            await settle(rpc.call(verifier, CONFIG.port, "identify", CONFIG.forward_timeout, token=forgery))
        except InvalidToken:
            return False
        return True

    async def revoke(self, host, revoker, key):
        await settle(SessionClient(CONFIG).revoke(key))


class SessionMachine(ClusterMachine):
    scenario = Sessions
    tokens = Bundle("tokens")

    def read_everywhere(self, token):
        """Return the carts from the edges that answer with one."""
        carts = []
        for via in EDGES:
            with suppress(Unknown, Failed, *REJECTIONS):
                carts.append(self.cluster.call("cart", token=token, via=via))
        return carts

    @rule(target=tokens, user=st.sampled_from(USERS))
    def sign_in(self, user):
        with suppress(Unknown, Failed):
            return self.cluster.call("login", user=user)
        return multiple()

    @rule(token=tokens)
    def browse(self, token):
        self.read_everywhere(token)

    @rule(token=tokens, via=st.sampled_from(EDGES))
    def an_update_is_seen_everywhere(self, token, via):
        try:
            size = self.cluster.call("add", token=token, via=via)
        except Unknown, Failed, InvalidToken, LoggedOut:
            return
        for cart in self.read_everywhere(token):
            assert len(cart) >= size

    @rule(token=consumes(tokens), via=st.sampled_from(EDGES))
    def a_logout_is_seen_everywhere(self, token, via):
        try:
            self.cluster.call("logout", token=token, via=via)
        except Unknown, Failed, InvalidToken, LoggedOut:
            return
        assert not self.read_everywhere(token)

    @rule(delay=st.sampled_from([0.5, 2.0]))
    def leak_the_key(self, delay):
        self.compromise_key("signing")
        self.advance(delay)
        self.notice_theft("signing")


TestSessionsInvariants = SessionMachine.TestCase
