"""Give each TLS connection the host's date, and record its plaintext and its rejected certificates.

asyncio, trio, anyio and the simulated `wrap_socket` all use an `ssl.SSLObject`, so its methods see every connection.
"""

import ssl
import sys
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from ...base.frames import locate_own_code
from ...base.user_errors import AuthorError
from ...cpython import openssl
from ...engines.patches import Patch, Real, for_hosts_with_real, patch_each
from ...kernel.tcp import note_http_secrets
from ...recording.outcomes import Handling
from ...recording.plaintext import TlsStream
from .tls_contexts import apply_context, find_missed_load
from .tls_dates import CALLBACK, DATE_ERRORS

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES"]

_TAP = "_killpoint_tap"
_CHAIN_ERRORS = ("NO_SHARED_CIPHER", "NO_SUITABLE_SIGNATURE", "CERTIFICATE", "UNKNOWN_CA", "HANDSHAKE_FAILURE")
"""Parts of OpenSSL's reasons if this end has no certificate or a wrong one."""
_HIDDEN = "TLS uses the real date, and hosts share the contexts from import, because this build of Python hides OpenSSL's functions"


@dataclass
class _Tap:
    """The buffers of a connection, and the encrypted bytes that OpenSSL has moved.  Only a traced run has the streams."""

    incoming: ssl.MemoryBIO
    outgoing: ssl.MemoryBIO
    bytes_read: int = 0
    bytes_written: int = 0
    sent: TlsStream | None = None
    received: TlsStream | None = None


def _wrap_bio(machine: Machine, real: Real, context: ssl.SSLContext, incoming: Any, outgoing: Any, *args: Any, **kwargs: Any) -> Any:
    connection = real(context, incoming, outgoing, *args, **kwargs)
    setattr(connection, _TAP, _Tap(incoming, outgoing))
    apply_context(machine, connection)
    if openssl.AVAILABLE:
        openssl.set_verify_callback(connection, CALLBACK)
    else:
        machine.world.errors.counts[Handling.DIFFERS, _HIDDEN, machine.name] += 1
    return connection


def _set_context(machine: Machine, real: Real, connection: ssl.SSLObject, context: ssl.SSLContext) -> None:
    real(connection, context)
    apply_context(machine, connection)


def _for_setter(real: Any, simulated: Real) -> Any:
    return real.setter(for_hosts_with_real(real.fset, simulated))


def _peek(buffer: ssl.MemoryBIO) -> bytes:
    try:
        buffer.write(b"")
    except ssl.SSLError:  # after `write_eof`, the data could not be put back
        return b""
    data = buffer.read()
    buffer.write(data)
    return data


def _advance(machine: Machine, real: Real, connection: ssl.SSLObject, *args: Any) -> Any:
    """Call a method that may read or write records.  Each such method can also perform the handshake."""
    tap: _Tap | None = vars(connection).get(_TAP)
    if tap is None:
        return real(connection, *args)
    if openssl.AVAILABLE:
        is_verifying = connection.version() is None and connection.context.verify_mode != ssl.CERT_NONE
        openssl.set_time(connection, machine.clock.wall() if is_verifying else machine.clock.timestamp())
    log = machine.world.event_log
    is_first = log.trace is not None and tap.bytes_read == tap.bytes_written == 0
    if is_first and connection.server_side and (hello := _peek(tap.incoming)):
        tap.received, tap.sent = log.plaintext.find_streams(hello)
    unread, unsent = tap.incoming.pending, tap.outgoing.pending
    try:
        return real(connection, *args)
    except ssl.SSLError as error:
        if missed := _describe_missed_load(machine, connection, error):
            _report_missed_load(machine, missed)
        if text := _describe_rejection(machine, connection, error):
            machine.world.errors.counts[Handling.REJECTED, text, locate_own_code(sys._getframe())] += 1
            if tap.received is not None:
                tap.received.note_rejection(log, text)
        raise
    finally:
        tap.bytes_read += unread - tap.incoming.pending
        tap.bytes_written += tap.outgoing.pending - unsent
        if is_first and not connection.server_side and (hello := _peek(tap.outgoing)):
            tap.sent, tap.received = log.plaintext.find_streams(hello)
        if tap.sent is not None:
            tap.sent.has_writer = True


def _describe_missed_load(machine: Machine, connection: ssl.SSLObject, error: ssl.SSLError) -> str:
    """Return a phrase if a handshake may have failed for lack of another process's load, and "" otherwise."""
    place, reason = "", str(getattr(error, "reason", ""))
    if isinstance(error, ssl.SSLCertVerificationError):
        if error.verify_code not in DATE_ERRORS:
            place = find_missed_load(machine, connection.context, "trust")
    elif "EXPIRED" not in reason and any(part in reason for part in _CHAIN_ERRORS):
        place = find_missed_load(machine, connection.context, "chain")
    if not place:
        return ""
    return f"{machine.name} lacks the certificates that another host, start or run loaded at {place}"


def _report_missed_load(machine: Machine, problem: str) -> None:
    """End the run with an error, unless the scenario has declared that loads are private."""
    world = machine.world
    if world.config.shared_tls_loads is None:
        remedy = (
            "If that load runs only once, move it to import time, or add `shared_tls_loads = True` to the scenario.  "
            "If each host loads its own, set it to False"
        )
        world.event_log.fail(AuthorError(f"{problem}, into a TLS context that was created at import.  {remedy}"))
    else:
        text = f"{problem} (that load is not shared, because `shared_tls_loads` is False)"
        world.errors.counts[Handling.REJECTED, text, locate_own_code(sys._getframe())] += 1


def _describe_rejection(machine: Machine, connection: ssl.SSLObject, error: ssl.SSLError) -> str:
    """Return a phrase if either end has rejected a certificate, and "" for any other error."""
    peer = "a client" if connection.server_side else connection.server_hostname or "a server"
    if isinstance(error, ssl.SSLCertVerificationError):
        reason = str(error.verify_message).rstrip(".")
        if error.verify_code in DATE_ERRORS and openssl.AVAILABLE:
            reason += f"; the host's date is {datetime.fromtimestamp(machine.clock.timestamp(), UTC).date()}"
            if machine.world.config.wall_clock_start is not None:
                reason += ", from `wall_clock_start`, which a saved schedule keeps"
            else:
                reason += ", and the real date judges a certificate from outside the simulation: set `wall_clock_start` to choose one date"
        return f"{machine.name} rejected the certificate of {peer} ({reason})"
    reason = str(getattr(error, "reason", "")).lower().replace("_", " ")
    if reason == "peer did not return a certificate":
        return f"{machine.name} rejected {peer} without a certificate"
    alert = reason.partition(" alert ")[2]
    if "certificate" in alert or alert == "unknown ca":
        return f"{machine.name} heard that {peer} rejected its certificate ({alert})"
    return ""


def _write(machine: Machine, real: Real, connection: ssl.SSLObject, data: Any) -> Any:
    count = _advance(machine, real, connection, data)
    written = bytes(data)[:count]
    note_http_secrets(written)
    tap = vars(connection).get(_TAP)
    if tap is not None and tap.sent is not None:
        tap.sent.add_written(written, tap.bytes_written)
    return count


def _read(machine: Machine, real: Real, connection: ssl.SSLObject, len: int = 1024, buffer: Any = None) -> Any:  # noqa: A002
    result = _advance(machine, real, connection, len, buffer)
    data = result if buffer is None else bytes(memoryview(buffer).cast("B")[:result])
    note_http_secrets(data)
    tap = vars(connection).get(_TAP)
    if tap is not None and tap.received is not None:
        tap.received.add_read(machine.world.event_log, data, tap.bytes_read)
    return result


PATCHES = (
    Patch(ssl.SSLContext, "wrap_bio", _wrap_bio, for_hosts_with_real),
    Patch(ssl.SSLObject, "context", _set_context, _for_setter),
    *patch_each(ssl.SSLObject, for_hosts_with_real, {"do_handshake": _advance, "unwrap": _advance, "read": _read, "write": _write}),
)
