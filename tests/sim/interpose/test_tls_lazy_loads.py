"""A lazy load into a shared context serves later runs only if the scenario declares that."""

import ssl
from contextlib import suppress

import pytest
import trustme

from killpoint import Scenario, Schedule
from killpoint.report.failures.notes import note_lines
from killpoint.sim.base.user_errors import AuthorError
from killpoint.sim.cpython import openssl
from killpoint.sim.session import run

pytestmark = pytest.mark.skipif(not openssl.AVAILABLE, reason="this Python hides OpenSSL's functions")

CA = trustme.CA()
LEAF = CA.issue_cert("api")


class Lazy:
    def __init__(self, context):
        self.context, self.done = context, False

    def load(self):
        if self.context.protocol == ssl.PROTOCOL_TLS_SERVER:
            LEAF.configure_cert(self.context)
        else:
            CA.configure_trust(self.context)

    def set_up(self):
        self.load()
        self.done = True

    def return_early(self):
        if self.done:
            return
        self.load()
        self.done = True

    def call_helper(self):
        if not self.done:
            self.set_up()


def create_ends():
    return [Lazy(ssl.SSLContext(protocol)) for protocol in (ssl.PROTOCOL_TLS_CLIENT, ssl.PROTOCOL_TLS_SERVER)]


def play(ends, prepare, **settings):
    def program(host):
        for end in ends:
            prepare(end)
        up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
        for side in [ends[0].context.wrap_bio(down, up, server_hostname="api"), ends[1].context.wrap_bio(up, down, server_side=True)] * 2:
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()

    return run(Schedule("tls", 0), type("Tls", (Scenario,), {"hosts": {"a": program}, **settings}))


@pytest.mark.parametrize("prepare", [Lazy.return_early, Lazy.call_helper])
def test_a_load_that_runs_once_needs_the_declaration(prepare):
    ends = create_ends()
    with pytest.raises(AuthorError, match="`shared_tls_loads = True`"):
        [play(ends, prepare) for _ in range(2)]


def test_loads_at_each_start_need_no_declaration():
    ends = create_ends()
    assert [play(ends, Lazy.load).failure for _ in range(2)] == [None, None]


@pytest.mark.parametrize("loaded", [0, 1])
def test_the_load_of_a_registered_object_stays_private_and_is_reported(loaded):
    ends, registry = create_ends(), []
    ends[loaded].load()

    def prepare(end):
        registry.append(Lazy(end.context))
        registry[-1].call_helper()

    before = play(ends, bool)
    assert play(ends, prepare).failure is None
    after = play(ends, bool, shared_tls_loads=False)
    assert after.failure is not None
    assert after.digest == before.digest
    assert "not shared" in "".join(note_lines(after))
    assert "not shared" not in "".join(note_lines(before))


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("prepare", [Lazy.load, Lazy.return_early])
def test_the_declaration_decides_with_or_without_a_guard(prepare, shared):
    ends = create_ends()
    first, second = (play(ends, each, shared_tls_loads=shared, run_for=1) for each in (prepare, bool))
    assert first.failure is None
    assert (second.failure is None) == shared
    assert first.doubts == second.doubts == ()
