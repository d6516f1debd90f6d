"""Errors that cross the network."""


class ServiceError(Exception):
    code = "error"

    def encode(self) -> dict:
        return {"error": self.code, "detail": str(self)}


class BadRequest(ServiceError):
    code = "bad-request"


class InvalidToken(ServiceError):
    """The signature is wrong, or its key is not trusted."""

    code = "invalid-token"


class LoggedOut(ServiceError):
    """The token is valid, but it names no live session."""

    code = "logged-out"


class Unavailable(ServiceError):
    """The request got no answer. If `in_doubt` is true, it may still take effect."""

    code = "unavailable"

    def __init__(self, detail: str, in_doubt: bool = False):
        super().__init__(detail)
        self.in_doubt = in_doubt

    def encode(self) -> dict:
        return super().encode() | {"in_doubt": self.in_doubt}


def decode(reply: dict) -> ServiceError:
    if reply["error"] == Unavailable.code:
        return Unavailable(reply["detail"], reply["in_doubt"])
    kinds = {kind.code: kind for kind in (BadRequest, InvalidToken, LoggedOut)}
    return kinds.get(reply["error"], ServiceError)(reply["detail"])
