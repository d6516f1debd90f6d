"""Parse `host:port` addresses."""

__all__ = ["AddressError", "split_address"]


class AddressError(Exception):
    """The address is malformed, or the daemon cannot listen on it."""


def split_address(text: str) -> tuple[str, int]:
    """Split `host:port` into host and port.  An IPv6 host must be in brackets.

    Raises:
        AddressError: The text is not such an address.
    """
    host, colon, port = text.rpartition(":")
    bare = host.removeprefix("[").removesuffix("]")
    if not colon or not bare or not (port.isascii() and port.isdigit()) or int(port) > 65535 or (":" in bare and bare == host):
        raise AddressError(f"{text!r} is not an address: write HOST:PORT, such as 127.0.0.1:50051 or [::1]:50051")
    return bare, int(port)
