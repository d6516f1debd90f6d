"""Correct OpenSSL's check of dates for the certificates from outside the simulation; see `recording/certificates.py`.

OpenSSL verifies at the host's time.  The callback changes only the result for a date, so signatures, trust and names are checked as usual.
"""

from functools import cache, partial
from typing import TYPE_CHECKING, Any

from cryptography.hazmat.bindings import _rust

from ...cpython import openssl
from ...engines.patches import Real
from ...recording.certificates import Period
from .. import current as running
from ..native import in_place

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["CALLBACK", "DATE_ERRORS", "NOT_YET_VALID", "PATCHES"]

_OK = 0
NOT_YET_VALID, _EXPIRED, _LIST_NOT_YET_VALID, _LIST_EXPIRED = DATE_ERRORS = range(9, 13)
"""OpenSSL's codes for the dates of a certificate and of a revocation list."""


@cache
def _read_first_use(_period: Period, _identity: int) -> int:
    """Return the real time at which this process first met a certificate, so that a short-lived one lasts for a whole search."""
    return openssl.read_real_time()


def _correct(check: int, error: int) -> int:
    """Return the error code that replaces OpenSSL's result for one certificate or revocation list."""
    machine = running.machine()
    if machine is None or error not in (_OK, NOT_YET_VALID, _LIST_NOT_YET_VALID):
        return error
    if machine.world.config.wall_clock_start is not None:
        return error
    is_list = error == _LIST_NOT_YET_VALID
    dates = openssl.read_list_dates(check) if is_list else openssl.read_certificate_dates(check)
    if dates is None:
        return error
    period = Period(*dates)
    certificates = machine.world.event_log.certificates
    if certificates.is_simulated(period, machine.clock.timestamp(), has_processes=machine.world.config.has_process_hosts):
        return error
    validity = certificates.judge(period, partial(_read_first_use, period, openssl.identify_certificate(check)))
    if validity == "expired":
        return _LIST_EXPIRED if is_list else _EXPIRED
    return _OK if validity == "valid" else error


def _sign(start_name: str, end_name: str, machine: Machine, real: Real, /, *args: Any, **kwargs: Any) -> Any:
    signed = real(*args, **kwargs)
    start, end = getattr(signed, start_name), getattr(signed, end_name)
    period = Period(int(start.timestamp()), int(end.timestamp()))
    machine.world.event_log.certificates.note_signed(period)
    return signed


CALLBACK = openssl.create_verify_callback(_correct)

_X509 = vars(_rust)["x509"]  # the stubs omit this attribute

PATCHES = (
    in_place(_X509.create_x509_certificate, partial(_sign, "not_valid_before_utc", "not_valid_after_utc")),
    in_place(_X509.create_x509_crl, partial(_sign, "last_update_utc", "next_update_utc")),
)
