"""The wire format, the file format and the tokens that the programs of all runtimes share.

A request is a line of JSON with a list, such as `["add", 7]`.  Its reply is a line of JSON too.  A connection carries one request.
"""

import hmac
import json
import os
import re
from pathlib import Path

PORT = 7000
UNAVAILABLE = "unavailable"
"""The reply of a server that could not reach another one."""

CLIENT_TIMEOUT, BACKEND_TIMEOUT = 1.0, 0.3
"""A client must outwait the server.  `socket.create_connection` applies its timeout to each of a host's two addresses."""

DRAIN_SECONDS = 1.0
"""How long a server keeps serving after SIGTERM, so that a load balancer can take it out."""

DATA = Path("/var/lib")
LOG, SNAPSHOT, REVOKED = DATA / "items.log", DATA / "items.json", DATA / "revoked.json"
SECRETS = {"old": b"first secret", "standby": b"second secret"}


def encode(value):
    return json.dumps(value).encode() + b"\n"


def decode_reply(line):
    if not line.endswith(b"\n"):
        raise ConnectionError("the server closed the connection")
    reply = json.loads(line)
    if reply == UNAVAILABLE:
        raise ConnectionError("the server is unavailable")
    return tuple(reply) if isinstance(reply, list) else reply


def read_log():
    """Return the complete records of the log.  A power loss may have torn others."""
    content = LOG.read_bytes() if LOG.exists() else b""
    return [int(digits) for digits in re.findall(rb"<(\d+)>", content)]


def sync_directory():
    descriptor = os.open(DATA, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def load(path):
    return json.loads(path.read_text()) if path.exists() else []


def save(path, values):
    """Replace a file in a way that survives a kill."""
    draft = path.with_suffix(".new")
    draft.write_text(json.dumps(values))
    draft.replace(path)


def sign(host, key, claim):
    host.observe(signed=(key, claim))
    return key, claim, hmac.digest(SECRETS[key], claim.encode(), "sha256").hex()


def verify(host, revoked, key, claim, signature):
    expected = hmac.digest(SECRETS[key], claim.encode(), "sha256").hex()
    if key in revoked or not hmac.compare_digest(signature, expected):
        host.observe(rejected=(key, claim))
        return False
    host.observe(accepted=(key, claim))
    return True
