"""The standard service `ServerReflection`, from which tools such as `grpcurl` learn the daemon's methods and messages."""

from functools import partial
from typing import Any

from .descriptors import FILES, POOL, REFLECTION, DecodeError, find_class
from .grpc_server import DuplexMethod, Method
from .grpc_status import RpcError, Status

__all__ = ["build_reflection_methods"]


def build_reflection_methods() -> dict[str, Method]:
    """Return the method of each version of the service, by its path."""
    methods: dict[str, Method] = {}
    for file in REFLECTION:
        types = (find_class(POOL, f"{file.package}.ServerReflection{name}") for name in ("Request", "Response"))
        methods[f"/{file.package}.ServerReflection/ServerReflectionInfo"] = DuplexMethod(partial(_answer_reflection_request, *types))
    return methods


def _answer_reflection_request(request_type: Any, response_type: Any, data: bytes) -> bytes:
    try:
        request = request_type.FromString(data)
    except DecodeError, UnicodeDecodeError:
        raise RpcError(Status.INTERNAL, "the bytes are not a valid ServerReflectionRequest message") from None
    kind = request.WhichOneof("message_request")
    if kind is None:
        raise RpcError(Status.INVALID_ARGUMENT, "the reflection request asks for nothing")
    response = response_type(valid_host=request.host, original_request=request)
    try:
        _fill_response(kind, getattr(request, kind), response)
    except KeyError:  # the stream stays open for further requests
        response.error_response.error_code = int(Status.NOT_FOUND)
        response.error_response.error_message = f"{kind}: {str(getattr(request, kind))!r:.200} was not found"
    return bytes(response.SerializeToString())


def _fill_response(kind: str, name: Any, response: Any) -> None:
    """Fill in the response to one kind of request.  Raise KeyError if `name` is unknown."""
    if kind == "list_services":
        for file in FILES.values():
            for service in file.service:
                response.list_services_response.service.add(name=f"{file.package}.{service.name}")
    elif kind == "all_extension_numbers_of_type":  # no message here has extensions
        response.all_extension_numbers_response.base_type_name = POOL.FindMessageTypeByName(name).full_name
    elif kind == "file_containing_extension":
        raise KeyError(kind)
    else:
        file = FILES[name if kind == "file_by_filename" else _find_file(name)]
        needed = (file, *(FILES[imported] for imported in file.dependency))
        response.file_descriptor_response.file_descriptor_proto.extend(one.SerializeToString() for one in needed)


def _find_file(symbol: str) -> str:
    """Return the name of the file that defines a symbol.  Raise KeyError if none does."""
    try:
        return str(POOL.FindFileContainingSymbol(symbol).name)
    except KeyError:  # the pool does not find methods and fields that way
        parent, _, member = symbol.rpartition(".")
        try:
            service = POOL.FindServiceByName(parent)
        except KeyError:
            POOL.FindFieldByName(symbol)
        else:
            if member not in service.methods_by_name:
                raise KeyError(symbol)
        return str(POOL.FindFileContainingSymbol(parent).name)
