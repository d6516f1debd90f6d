"""The promises of the job queue, checked while hosts crash, links fail and keys leak."""

from contextlib import closing, contextmanager, suppress

from hypothesis import strategies as st
from hypothesis.stateful import Bundle, multiple, rule

from dispatch import api, auth, broker, ledger, worker
from dispatch.client import Producer
from dispatch.config import Config
from dispatch.journal import decode
from dispatch.tokens import SigningKey
from dispatch.wire import Peer, Refused, Unavailable
from killpoint import ClusterMachine, Failed, KeyTheft, Unknown, earlier, faults, operation, unique
from killpoint.properties import Linearizable, NoDuplicates, RevocationEnforced, Violation, graph_property

CONFIG = Config()
ACCOUNTS = ("rent", "wages")
AMOUNTS = (5, 20, 100)
PROGRAMS = {"auth": auth, "api": api, "broker": broker, "w1": worker, "w2": worker, "ledger": ledger}


async def run_host(host):
    await PROGRAMS[host.name].main(CONFIG)


class Intake:
    """The API numbers the jobs of an account without gaps or repeats."""

    def __init__(self):
        self.accepted = {}

    def submit(self, account):
        self.accepted[account] = self.accepted.get(account, 0) + 1
        return f"{account}-{self.accepted[account]}"

    def count(self, account):
        return self.accepted.get(account, 0)


def calls(graph, *functions):
    return [op for _, op in graph.nodes(data="operation") if op is not None and op.function in functions]


def statements(graph):
    return [op for op in calls(graph, "statement", "audit") if op.ok]


def references(op):
    if op.function in ("statement", "audit") and op.ok:
        return [reference for _, reference, _, _ in op.result]
    return []


def account_of(job):
    return job.rpartition("-")[0]


def lists(statement, job):
    return any(entry[0] == job for entry in statement.result)


def precedes(first, second):
    return first.completed < second.invoked


@graph_property
def balances_add_up(graph):
    for statement in statements(graph):
        total = 0
        for job, _, amount, balance in statement.result:
            total += amount
            if balance != total:
                yield Violation(f"the balance after {job} is {balance}, not {total}", statement)


@graph_property
def entries_are_permanent(graph):
    seen = statements(graph)
    for later in seen:
        for old in seen:
            if old.argument == later.argument and precedes(old, later) and later.result[: len(old.result)] != old.result:
                yield Violation("a statement does not extend an earlier statement", old, later)


@graph_property
def done_jobs_are_posted(graph):
    seen = statements(graph)
    for status in calls(graph, "status"):
        if not status.ok or status.result != "done":
            continue
        for statement in seen:
            if statement.argument == account_of(status.argument) and precedes(status, statement) and not lists(statement, status.argument):
                yield Violation(f"{status.argument} is done, but has no entry", status, statement)


@graph_property
def cancelled_jobs_are_not_posted(graph):
    seen = statements(graph)
    for cancel in calls(graph, "cancel"):
        if not cancel.ok or not cancel.result:
            continue
        for statement in seen:
            if lists(statement, cancel.argument):
                yield Violation(f"{cancel.argument} was cancelled, but has an entry", cancel, statement)


@graph_property(judges_final_state=True)
def accepted_jobs_are_posted(graph):
    withdrawn = {op.argument for op in calls(graph, "cancel") if not op.ok or op.result}
    audits = {op.argument: op for op in calls(graph, "audit") if op.ok}
    for submit in calls(graph, "submit"):
        if not submit.ok or submit.result in withdrawn:
            continue
        reference, account, amount = submit.argument
        audit = audits.get(account)
        if audit is None or not precedes(submit, audit):
            continue
        if (submit.result, reference, amount) not in [entry[:3] for entry in audit.result]:
            yield Violation(f"{reference} was accepted as {submit.result}, but never posted", submit, audit)


@contextmanager
def producer(client):
    """Yield the client's library object. Giving up is an unknown outcome."""
    if "producer" not in client.memory:
        client.memory["producer"] = Producer(client.name, CONFIG)
    try:
        yield client.memory["producer"]
    except Unavailable as error:
        raise Unknown(str(error)) from error


async def call_once(address, method, **arguments):
    with closing(Peer(address, CONFIG.call_timeout)) as peer:
        try:
            return await peer.call(method, **arguments)
        except Unavailable as error:
            raise Unknown(str(error)) from error


class Dispatch(KeyTheft):
    hosts = dict.fromkeys(PROGRAMS, run_host)
    keys = ("signing",)
    verifiers = ["api"]
    revokers = ["auth"]
    waive = ["verifiers-omit-hosts"]  # Only the API takes tokens.
    calm = 10.0
    recovery_time = 60.0
    survives_outages = True
    faults = faults.kills() | faults.power_losses() | faults.partitions() | faults.key_compromise()
    properties = [
        Linearizable(Intake, functions=("submit", "count"), per="account"),
        NoDuplicates(references),
        RevocationEnforced(within=CONFIG.key_lifetime + 0.25),
        balances_add_up,
        entries_are_permanent,
        done_jobs_are_posted,
        cancelled_jobs_are_not_posted,
        accepted_jobs_are_posted,
    ]

    @operation(reference=unique.text("invoice-{}"), account=ACCOUNTS, amount=AMOUNTS, effect="write", weight=3, timeout=8)
    async def submit(self, client, reference, account, amount):
        with producer(client) as library:
            return await library.submit(reference, account, amount)

    @operation(job=earlier("submit"), effect="remove", timeout=8)
    async def cancel(self, client, job):
        with producer(client) as library:
            return await library.cancel(job)

    @operation(job=earlier("submit"), effect="read", timeout=8)
    async def status(self, client, job):
        with producer(client) as library:
            return await library.status(job)

    @operation(account=ACCOUNTS, effect="read", final=True, weight=1, timeout=8)
    async def count(self, client, account):
        with producer(client) as library:
            return await library.count(account)

    @operation(account=ACCOUNTS, effect="read", timeout=8)
    async def statement(self, client, account):
        with producer(client) as library:
            return await library.statement(account)

    @operation(account=ACCOUNTS, effect="read", final=True, timeout=8)
    async def audit(self, client, account):
        """Read a statement after recovery, when the queue must be empty."""
        with producer(client) as library:
            return await library.statement(account)

    async def steal(self, host, name):
        records, _ = decode(host.files("auth").read_bytes("data/keys.log"))
        if not records:
            raise Failed("there is no key yet")
        key = SigningKey(records[-1]["seed"])
        return key.kid, key

    async def present(self, host, verifier, key, secret, claim):
        try:
            await call_once(CONFIG.api, "count", token=secret.sign(claim, CONFIG.token_lifetime), account=ACCOUNTS[0])
        except Refused:
            return False
        return True

    async def revoke(self, host, revoker, key):
        await call_once(CONFIG.auth, "revoke", kid=key)


class DispatchMachine(ClusterMachine):
    scenario = Dispatch
    jobs = Bundle("jobs")

    @rule(target=jobs, account=st.sampled_from(ACCOUNTS), amount=st.sampled_from(AMOUNTS))
    def pay(self, account, amount):
        try:
            return self.cluster.call("submit", account=account, amount=amount)
        except Unknown:
            return multiple()

    @rule(account=st.sampled_from(ACCOUNTS))
    def pay_twice_at_once(self, account):
        pending = [self.cluster.start("submit", account=account, amount=amount) for amount in AMOUNTS[:2]]
        for call in pending:
            with suppress(Unknown):
                call.wait()

    @rule(job=jobs)
    def withdraw(self, job):
        with suppress(Unknown):
            cancelled = self.cluster.call("cancel", job=job)
            assert cancelled == (self.cluster.call("status", job=job) == "cancelled")

    @rule(job=jobs)
    def follow_up(self, job):
        self.advance(0.5)
        with suppress(Unknown):
            self.cluster.call("status", job=job)
            self.cluster.call("statement", account=account_of(job))

    @rule()
    def leak_the_key(self):
        self.compromise_key("signing")
        self.advance(0.6)
        self.notice_theft("signing")


TestDispatchInvariants = DispatchMachine.TestCase
