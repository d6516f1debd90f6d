"""A log and a snapshot of release 0.1.0 keep their meaning.  That release computed the outcomes, the hash and the snapshot below."""

from base64 import b64decode

from killpoint.model.civictrust.document import Document, issue_document
from killpoint.model.civictrust.keys import KeyRing, public_of
from killpoint.model.civictrust.ledger import Ledger

KEYS = KeyRing(("registry",))


def new(key: str) -> tuple[str, bytes, bytes]:
    return key, public_of(key.encode().ljust(32, b".")), b""


def issue(request: str, at: float) -> tuple[object, ...]:
    signed = issue_document(Document(request, "registry", "a deed", 1.0), KEYS.secrets["registry"])
    return "issue", request, "registry", signed.digest, signed.signature, at, ""


LOG = (
    (("rotate", "registry", *new("second"), 60.0, 100.0), ("rotated", 1)),
    (("revoke", "second", 90.0), ("revoked", 2)),
    (issue("resumed", 1000.0), ("issued", 3)),  # Long after the end of the overlap.
    (("rotate", "registry", *new("third"), 60.0, 1001.0), ("rotated", 4)),
    (("replace", "third", 1000.5, *new("fourth"), 1002.0), ("revoked", 5)),
    (("revoke", "second", 9e9), ("revoked", 2)),  # A theft in the future.
    (issue("later", 2000.0), ("issued", 7)),
)
SNAPSHOT = b64decode(
    "S0xTAfwd9F9YWegIxLlKHq6PLZCbsDJjYzRmYzVjZjkzNjFjYmEHy0CfQAAAAAAAy0BZAAAAAAAAkpcDp3Jlc3VtZWSocmVnaXN0cnnZQGE5MTkyNmY3OGJhMDA2MTQ4OD"
    "NjNTE2MmJjOTc3ODRjZDc0NDZkYjk3OGFiN2M2NjI2YzRiZmUwOGRjMTYyYjHEQKrbL9Lz2WZ/pytGisSV3ia/GIb1kNEY0EvxaS62dzD2UCswf1MO6vqjPc4f7Bj2o0GP"
    "qGuKHJdwtNEEzjF5GgvLQI9AAAAAAACglwelbGF0ZXKocmVnaXN0cnnZQGZhY2I1OWRmMTY5ZmQ3MTcxZWIyYjlmZDI0OTZkZDI4MzYwN2ZhN2VhYjJmN2JkNDBmOGI5MT"
    "FlNzNiMWMzYjbEQEf7y72jQ/VZYb+FutAXKXivRVTb8iVUR2455+bd3XAnLp+dyRU3debxwvbIiwWtDb4TT7jsEG3O3y5WWgLCAgPLQJ9AAAAAAACggIKmc2Vjb25kAqV0"
    "aGlyZAWBpnNlY29uZACTmKhyZWdpc3RyeahyZWdpc3RyecQgDAob7Fk5AlakBgG4jedLgOSUEl4JXeuIdVRsSpyMu7rEAAAAwMCYpnNlY29uZKhyZWdpc3RyecQgb26Fxi"
    "bQOC8JG7PdRvJjbSoXFmOSPyCVtw2nyyOzfufEAAEBwMCYpXRoaXJkqHJlZ2lzdHJ5xCBzjMk/6ImSrPq0w4XNEDsvsy8mLk2oFdRzH0oeVqQTlMQABATAwICA"
)


def test_the_log_replays_to_the_state_that_was_acknowledged() -> None:
    ledger = Ledger(KEYS.public)
    for index, (command, outcome) in enumerate(LOG, 1):
        assert ledger.apply(index, command) == outcome
    assert (ledger.state_hash, ledger.snapshot()) == ("2cc4fc5cf9361cba", SNAPSHOT)


def test_a_key_that_was_active_again_in_the_snapshot_stays_active() -> None:
    ledger = Ledger.load(KEYS.public, SNAPSHOT)
    assert ledger.active_key("registry") == "registry"
    assert [row[4] for row in ledger.documents()] == ["VALID", "VALID"]
