"""Call the functions of OpenSSL that `ssl` does not expose, on the C objects behind its contexts and connections."""

import _ssl
import calendar
import ctypes
import os
import ssl
from collections.abc import Callable
from ctypes import c_char_p, c_int, c_long, c_void_p
from functools import cache
from typing import Any

from .objects import locate_fields

__all__ = ["AVAILABLE", "copy_trust", "list_folders", "read_variable", "set_time", "use_certificates", "use_trust"]
__all__ += ["copy_security_level", "create_verify_callback", "identify_certificate", "read_certificate_dates", "read_list_dates"]
__all__ += ["read_real_time", "set_verify_callback"]

_LIBRARY = ctypes.PyDLL(getattr(_ssl, "__file__", None))
_SET_VERIFY_CERT_STORE, _SET_CHAIN_CERT_STORE, _GET_CHAIN_CERTS = 106, 107, 115
_SELECT_CURRENT_CERT, _SET_CURRENT_CERT = 116, 117
_FIRST, _NEXT = 1, 2
_NO_END = 253_402_300_799
"""The last second of 9999, which RFC 5280 uses for a period without an end."""

AVAILABLE = ssl.OPENSSL_VERSION.startswith("OpenSSL") and hasattr(_LIBRARY, "SSL_use_cert_and_key")
"""False if Python was linked in a way that hides OpenSSL's functions.  Nothing else in this module can then be used."""


@cache
def _find_function(name: str, count: int, result: Any) -> Any:
    return ctypes.PYFUNCTYPE(result, *[c_long] * count)((name, _LIBRARY))


def _call(name: str, *arguments: int, result: Any = c_long) -> int:
    return int(_find_function(name, len(arguments), result)(*arguments))


def _read_pointer(address: int, position: int) -> int:
    return c_void_p.from_address(address + position * ctypes.sizeof(c_void_p)).value or 0


def _locate_context(context: ssl.SSLContext) -> int:
    return _read_pointer(locate_fields(context), 0)  # `PySSLContext.ctx`


def _locate_connection(connection: ssl.SSLObject) -> int:
    return _read_pointer(locate_fields(vars(connection)["_sslobj"]), 1)  # `PySSLSocket.ssl`


def _locate_store(context: ssl.SSLContext) -> int:
    return _call("SSL_CTX_get_cert_store", _locate_context(context))


def _list_stack(stack: int) -> list[int]:
    return [_call("OPENSSL_sk_value", stack, place) for place in range(_call("OPENSSL_sk_num", stack, result=c_int))]


def set_time(connection: ssl.SSLObject, seconds: float) -> None:
    """Make a connection verify certificates as of a Unix time."""
    _call("X509_VERIFY_PARAM_set_time", _call("SSL_get0_param", _locate_connection(connection)), int(seconds))


def create_verify_callback(correct: Callable[[int, int], int]) -> Any:
    """Return a C callback.  `correct` gets the address of a check in progress and an error code or 0, and returns the code that counts."""

    def verify(is_ok: int, check: int) -> int:
        error = 0 if is_ok else _call("X509_STORE_CTX_get_error", check, result=c_int)
        corrected = correct(check, error)
        if corrected == error:
            return is_ok
        _call("X509_STORE_CTX_set_error", check, corrected)
        return int(corrected == 0)

    return ctypes.CFUNCTYPE(c_int, c_int, c_long)(verify)


def set_verify_callback(connection: ssl.SSLObject, callback: Any) -> None:
    """Give a connection a result of `create_verify_callback`, which the caller keeps alive."""
    address = _locate_connection(connection)
    mode = _call("SSL_get_verify_mode", address, result=c_int)
    _call("SSL_set_verify", address, mode, _read_pointer(ctypes.addressof(callback), 0))


def _convert_time(time: int) -> int:
    """Return an `ASN1_TIME` as a Unix time.  OpenSSL takes a null pointer for the real time, and a malformed one counts as 0."""
    fields = (c_int * 16)()  # `struct tm`
    if not _call("ASN1_TIME_to_tm", time, ctypes.addressof(fields), result=c_int):
        return 0
    second, minute, hour, day, month, year = fields[:6]
    return calendar.timegm((max(year + 1900, 1), month + 1, day, hour, minute, second))


def read_real_time() -> int:
    """Return the Unix time that OpenSSL uses outside a simulation."""
    return _convert_time(0)


def read_certificate_dates(check: int) -> tuple[int, int] | None:
    """Return the start and the end of the certificate that a check has reached, if there is one."""
    certificate = _call("X509_STORE_CTX_get_current_cert", check)
    if not certificate:
        return None
    return _convert_time(_call("X509_get0_notBefore", certificate)), _convert_time(_call("X509_get0_notAfter", certificate))


def read_list_dates(check: int) -> tuple[int, int] | None:
    """Return the start and the end of the revocation list that a check has reached, if there is one."""
    revocations = _call("X509_STORE_CTX_get0_current_crl", check)
    if not revocations:
        return None
    end = _call("X509_CRL_get0_nextUpdate", revocations)
    return _convert_time(_call("X509_CRL_get0_lastUpdate", revocations)), _convert_time(end) if end else _NO_END


def identify_certificate(check: int) -> int:
    """Return a hash of the issuer and the serial number of the certificate that a check has reached."""
    return _call("X509_issuer_and_serial_hash", _call("X509_STORE_CTX_get_current_cert", check))


def read_variable(name: str) -> str:
    """Return a variable of the real environment as OpenSSL sees it, or "".  An app has replaced `os.environ`."""
    argument = ctypes.create_string_buffer(name.encode())
    return os.fsdecode(c_char_p(_call("getenv", ctypes.addressof(argument))).value or b"")


def list_folders(context: ssl.SSLContext) -> list[str]:
    """Return the real folders in which a context looks for trusted certificates."""
    lookup = _call("X509_STORE_add_lookup", _locate_store(context), _call("X509_LOOKUP_hash_dir"))
    entries = _read_pointer(_call("X509_LOOKUP_get_method_data", lookup), 1)  # `BY_DIR.dirs`, whose entries begin with the path
    return [os.fsdecode(c_char_p.from_address(entry).value or b"") for entry in _list_stack(entries)]


def copy_trust(source: ssl.SSLContext, target: ssl.SSLContext) -> None:
    """Add the trusted certificates, revocation lists and folders of one context to another."""
    store = _locate_store(target)
    for entry in _list_stack(_call("X509_STORE_get0_objects", _locate_store(source))):
        if certificate := _call("X509_OBJECT_get0_X509", entry):
            _call("X509_STORE_add_cert", store, certificate)
        else:
            _call("X509_STORE_add_crl", store, _call("X509_OBJECT_get0_X509_CRL", entry))
    for folder in list_folders(source):
        _ssl._SSLContext.load_verify_locations(target, None, folder)


def copy_security_level(source: ssl.SSLContext, target: ssl.SSLContext) -> None:
    """Make a context accept keys as weak as another one does."""
    _call("SSL_CTX_set_security_level", _locate_context(target), source.security_level)


def use_trust(connection: ssl.SSLObject, context: ssl.SSLContext) -> None:
    """Make a connection trust the certificates of another context than its own, and complete its own chain from them."""
    for command in (_SET_VERIFY_CERT_STORE, _SET_CHAIN_CERT_STORE):
        _call("SSL_ctrl", _locate_connection(connection), command, 1, _locate_store(context))


def use_certificates(connection: ssl.SSLObject, context: ssl.SSLContext) -> None:
    """Make a connection present the certificates of another context, which has at most one for each type of key."""
    source = _locate_context(context)
    latest = _call("SSL_CTX_get0_certificate", source)
    if not latest:
        return
    step = _FIRST
    while _call("SSL_CTX_ctrl", source, _SET_CURRENT_CERT, step, 0):
        if _call("SSL_CTX_get0_certificate", source) != latest:
            _use_current(connection, source)
        step = _NEXT
    # Before TLS 1.3, a client offers only the certificate that was loaded last.
    _call("SSL_CTX_ctrl", source, _SELECT_CURRENT_CERT, 0, latest)
    _use_current(connection, source)


def _use_current(connection: ssl.SSLObject, source: int) -> None:
    chain = c_void_p()
    _call("SSL_CTX_ctrl", source, _GET_CHAIN_CERTS, 0, ctypes.addressof(chain))
    certificate, key = _call("SSL_CTX_get0_certificate", source), _call("SSL_CTX_get0_privatekey", source)
    _call("SSL_use_cert_and_key", _locate_connection(connection), certificate, key, chain.value or 0, 1)
