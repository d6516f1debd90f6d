"""Key rotation by log index: overlaps, emergency rotations and gaps between keys."""

from collections.abc import Iterator
from random import Random

import pytest

from killpoint.model.civictrust.document import Document, issue_document
from killpoint.model.civictrust.keys import KeyRing, public_of
from killpoint.model.civictrust.ledger import Ledger

KEYS = KeyRing(("registry", "court"))
DAY = 86_400.0


def secret(key: str) -> bytes:
    return KEYS.secrets.get(key, key.encode().ljust(32, b"."))


class Log:
    """A ledger that applies commands at consecutive indices."""

    def __init__(self, kind: type[Ledger] = Ledger) -> None:
        self.ledger = kind(KEYS.public)
        self.number = 0

    def tell(self, *command: object) -> tuple[str, object]:
        return self.ledger.apply(self.ledger.index + 1, command)

    def rotate(self, key: str, overlap: float, at: float, issuer: str = "registry") -> tuple[str, object]:
        return self.tell("rotate", issuer, key, public_of(secret(key)), KEYS.seal(key, secret(key)), overlap, at)

    def register(self, key: str, issuer: str, at: float = 1.0) -> tuple[str, object]:
        return self.tell("register", key, issuer, public_of(secret(key)), KEYS.seal(key, secret(key)), at)

    def issue(self, key: str, at: float) -> tuple[str, object]:
        self.number += 1
        signed = issue_document(Document(f"d{self.number}", "registry", "a deed", 0.0, key), secret(key))
        return self.tell("issue", f"d{self.number}", key, signed.digest, signed.signature, at, "")

    def periods(self, issuer: str = "registry") -> list[tuple[str, int, int | None, str]]:
        rows = self.ledger.keys()
        return [(key, start, until, status) for key, owner, _, start, until, status in rows if owner == issuer]


def test_the_previous_key_verifies_until_its_overlap_is_over_and_not_a_second_longer() -> None:
    log = Log()
    log.issue("registry", at=1000.0)
    assert log.rotate("second", overlap=DAY, at=1001.0) == ("rotated", 2)
    assert log.ledger.active_key("registry") == "second"
    assert log.ledger.next_deadline() == 1001.0 + DAY
    assert log.issue("registry", at=1000.0 + DAY)[0] == "issued"
    assert log.issue("second", at=1000.0 + DAY)[0] == "issued"
    assert log.issue("registry", at=1001.0 + DAY) == ("rejected", "the key of registry has ended")
    assert log.issue("second", at=1002.0 + DAY)[0] == "issued"
    assert log.periods() == [("registry", 0, 5, "ended"), ("second", 2, None, "active")]
    assert log.ledger.next_deadline() is None


def test_an_overlap_ends_by_the_clock_where_nothing_is_issued() -> None:
    log = Log()
    log.rotate("second", overlap=60.0, at=100.0)
    assert log.tell("clock", 159.0) == ("clock", 159.0)
    assert log.periods()[0] == ("registry", 0, None, "overlap")
    assert log.tell("clock", 160.0) == ("clock", 160.0)
    assert log.periods()[0] == ("registry", 0, 3, "ended")


def test_a_clock_that_goes_back_reopens_nothing() -> None:
    log = Log()
    log.rotate("second", overlap=60.0, at=100.0)
    log.tell("clock", 160.0)
    assert log.tell("clock", 5.0) == ("clock", 160.0)
    assert log.issue("registry", at=5.0) == ("rejected", "the key of registry has ended")


def test_an_emergency_rotation_ends_the_old_key_where_the_new_one_begins() -> None:
    log = Log()
    log.rotate("second", overlap=DAY, at=100.0)
    log.rotate("third", overlap=0.0, at=101.0)
    # The first key was in its overlap: it ends, too.
    assert log.periods() == [("registry", 0, 2, "ended"), ("second", 1, 2, "ended"), ("third", 2, None, "active")]
    assert log.issue("second", at=101.0)[0] == "rejected"
    assert log.ledger.next_deadline() is None


def test_a_key_that_follows_a_revoked_one_begins_where_that_ended() -> None:
    log = Log()
    log.issue("registry", at=100.0)
    log.tell("revoke", "registry", 99.0)
    assert log.ledger.active_key("registry") is None
    log.tell("clock", 105.0)
    assert log.rotate("second", overlap=0.0, at=110.0) == ("rotated", 4)
    assert log.periods() == [("registry", 0, 2, "revoked"), ("second", 2, None, "active")]


def test_the_previous_key_stays_in_its_overlap_when_its_successor_is_revoked() -> None:
    log = Log()
    log.rotate("second", overlap=60.0, at=100.0)
    assert (log.ledger.needs_version_2("second"), log.ledger.needs_version_2("registry")) == (True, False)
    log.tell("revoke/2", "second")
    log.ledger = Ledger.load(KEYS.public, log.ledger.snapshot())
    assert (log.ledger.active_key("registry"), log.periods()[0][3]) == (None, "overlap")
    assert log.issue("registry", at=160.0) == ("rejected", "the key of registry has ended")


def test_replacing_a_key_ends_its_predecessor() -> None:
    log = Log()
    log.rotate("second", overlap=60.0, at=100.0)
    assert log.tell("replace/2", "second", 90.0, "third", public_of(secret("third")), b"", 101.0) == ("replaced", 2)
    assert [status for *_, status in log.periods()] == ["ended", "revoked", "active"]


def test_a_stale_version_1_revocation_reactivates_no_key() -> None:
    log = Log()
    assert not log.ledger.needs_version_2("registry")
    log.rotate("second", overlap=60.0, at=100.0)
    log.rotate("third", overlap=60.0, at=101.0)
    log.tell("revoke/2", "third")
    log.tell("revoke", "registry")
    assert log.ledger.active_key("registry") is None


def test_a_version_1_revocation_in_an_old_log_makes_the_previous_key_active_again() -> None:
    log = Log()
    log.rotate("second", overlap=60.0, at=100.0)
    log.tell("revoke", "second")
    assert log.ledger.active_key("registry") == "registry"
    assert log.ledger.next_deadline() is None
    assert log.issue("registry", at=1000.0)[0] == "issued"


def test_the_earliest_of_several_overlaps_counts_for_each_key() -> None:
    log = Log()
    log.rotate("second", overlap=60.0, at=100.0)
    log.rotate("third", overlap=600.0, at=110.0)
    log.tell("clock", 160.0)
    assert [status for *_, status in log.periods()] == ["ended", "overlap", "active"]
    assert log.ledger.next_deadline() == 710.0


def test_a_new_issuer_registers_a_key_and_rotates_it_later() -> None:
    log = Log()
    assert log.rotate("port", 0.0, 1.0, issuer="port") == ("rejected", "unknown issuer port")
    assert log.register("port", "port") == ("registered", 2)
    assert log.register("port-2", "port") == ("rejected", "port signs with the key port already; rotate it")
    assert log.rotate("port-2", 0.0, 1.0, issuer="port") == ("rotated", 4)
    assert log.ledger.active_key("port") == "port-2"


def test_introducing_a_key_again_changes_nothing() -> None:
    log = Log()
    assert log.register("port", "port") == log.register("port", "port", at=9.0) == ("registered", 1)
    assert log.rotate("second", 0.0, 10.0) == log.rotate("second", 50.0, 11.0) == ("rotated", 3)


@pytest.mark.parametrize(
    ("command", "why"),
    [
        (("court", "registry"), "there is another key court already; choose a new name"),
        (("port", "registry"), "port cannot be a key of registry: the name belongs to port"),
        (("gone", "registry"), "the key gone is revoked"),
        (("", "registry"), "a key and its issuer need names of 1 to 100 printable characters"),
        (("a\nb", "registry"), "a key and its issuer need names of 1 to 100 printable characters"),
    ],
)
def test_a_key_needs_a_unique_name(command: tuple[str, str], why: str) -> None:
    log = Log()
    log.register("port-1", "port")
    log.tell("revoke", "gone")
    key, issuer = command
    public = public_of(b"n" * 32)
    assert log.tell("rotate", issuer, key, public, b"", 0.0, 5.0) == ("rejected", why)


def test_a_revoked_key_does_not_come_back_under_another_name() -> None:
    log = Log()
    log.tell("revoke", "registry")
    outcome = log.tell("rotate", "registry", "fresh", KEYS.public["registry"], b"", 0.0, 5.0)
    assert outcome == ("rejected", "fresh is the same key as registry; make a new one")


@pytest.mark.parametrize("overlap", [-1.0, float("inf"), float("nan")])
def test_an_overlap_must_be_finite_and_not_negative(overlap: float) -> None:
    assert Log().rotate("second", overlap, 1.0)[0] == "rejected"


def histories() -> Iterator[Random]:
    yield from (Random(seed) for seed in range(60))


@pytest.mark.medium
def test_a_key_is_always_active_unless_revoked() -> None:
    gaps = 0
    for random in histories():
        log, time = Log(), 100.0
        for number in range(30):
            time += random.choice((0.0, 1.0, 30.0, 100.0))
            match random.randrange(4):
                case 0:
                    log.rotate(f"k{number}", random.choice((0.0, 10.0, 50.0)), time)
                case 1:
                    log.tell("revoke", random.choice([key for key, *_ in log.periods()]))
                case _:
                    log.tell("clock", time)
            rows = log.periods()
            counting = [row for row in rows if row[2] is None]
            assert [row for row in rows if row[3] == "active"] == counting[-1:]
            if not counting:
                last = max(until for _, _, until, _ in rows if until is not None)
                assert any(status == "revoked" and until == last for _, _, until, status in rows)
                gaps += 1
            # There is no gap between keys: where one starts, another is still valid or has just stopped.
            for key, start, _, _ in rows[1:]:
                assert any(other != key and begin <= start and (until is None or until >= start) for other, begin, until, _ in rows)
    assert gaps > 20


def test_a_ledger_whose_overlaps_end_late_is_detected() -> None:
    class Late(Ledger):
        def overlap_end(self, overlap: float) -> float:
            return super().overlap_end(overlap) + 1.0

    outcomes = []
    for kind in (Ledger, Late):
        log = Log(kind)
        log.rotate("second", 60.0, 100.0)
        outcomes.append(log.issue("registry", at=160.0)[0])
    assert outcomes == ["rejected", "issued"]
