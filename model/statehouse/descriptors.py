"""Protobuf descriptors of the daemon's services: Statehouse, gRPC health and gRPC reflection.

They are built here because code from `protoc` registers itself in the default descriptor pool, where `statehouse.v1` would clash with the
public client in the same process.  Such code also demands a runtime as new as its compiler.  Tests compare these tables with
`statehouse.proto` and with grpcio's descriptors of the two standard services.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

try:
    from google.protobuf import struct_pb2
    from google.protobuf.descriptor_pb2 import DescriptorProto, FieldDescriptorProto, FileDescriptorProto
    from google.protobuf.descriptor_pool import DescriptorPool
    from google.protobuf.message import DecodeError
    from google.protobuf.message_factory import GetMessageClass
except ImportError:
    raise ImportError("Statehouse needs the library protobuf: pip install 'killpoint[statehouse]'") from None

__all__ = ["FILES", "HEALTH", "POOL", "REFLECTION", "STATEHOUSE", "STRUCT", "DecodeError", "build_pool", "find_class"]

Field = tuple[int, str, str] | tuple[int, str, str, str]
"""A field's number, name, type and optional label.  The label is `optional`, `repeated`, or the name of a `oneof`."""

_SCALARS = ("string", "bytes", "bool", "int32", "uint64")
_ENUMS = (".grpc.health.v1.HealthCheckResponse.ServingStatus",)
_OBJECT = ".google.protobuf.Struct"


def _qualify_name(package: str, name: str) -> str:
    return name if name.startswith(".") else f".{package}.{name}"


def _add_fields(message: DescriptorProto, package: str, fields: Sequence[Field]) -> None:
    for number, name, kind, *labels in fields:
        field = message.field.add(name=name, number=number, label=FieldDescriptorProto.LABEL_OPTIONAL)
        first, *others = name.split("_")
        field.json_name = first + "".join(word.capitalize() for word in others)
        if kind in _SCALARS:
            field.type = FieldDescriptorProto.Type.Value(f"TYPE_{kind.upper()}")
        else:
            field.type_name = _qualify_name(package, kind)
            field.type = FieldDescriptorProto.TYPE_ENUM if field.type_name in _ENUMS else FieldDescriptorProto.TYPE_MESSAGE
        if labels == ["repeated"]:
            field.label = FieldDescriptorProto.LABEL_REPEATED
        elif labels:
            group = labels[0]
            if group == "optional":  # proto3 represents it as a oneof with a single field
                field.proto3_optional, group = True, f"_{name}"
            if not message.oneof_decl or message.oneof_decl[-1].name != group:
                message.oneof_decl.add(name=group)
            field.oneof_index = len(message.oneof_decl) - 1


def _build_file(
    name: str, service: str, methods: Mapping[str, tuple[str, str]], messages: Mapping[str, Sequence[Field]]
) -> FileDescriptorProto:
    """Describe a file with one service.  A method maps to its request and response types, each with the prefix `stream ` if streamed."""
    package, _, short = service.rpartition(".")
    file = FileDescriptorProto(name=name, package=package, syntax="proto3")
    for message, fields in messages.items():
        _add_fields(file.message_type.add(name=message), package, fields)
    described = file.service.add(name=short)
    for method_name, (request, response) in methods.items():
        method = described.method.add(name=method_name)
        method.input_type, method.output_type = (_qualify_name(package, kind.removeprefix("stream ")) for kind in (request, response))
        if request.startswith("stream "):
            method.client_streaming = True
        if response.startswith("stream "):
            method.server_streaming = True
    return file


def _build_statehouse() -> FileDescriptorProto:
    unary = ["Health", "Version", "BeginTransaction", "Write", "Delete", "Commit", "Abort"]
    unary += ["GetState", "GetStateAtVersion", "ListKeys", "ScanPrefix"]
    methods = {name: (f"{name}Request", f"{name}Response") for name in unary} | {"Replay": ("ReplayRequest", "stream ReplayEvent")}
    txn: list[Field] = [(1, "txn_id", "string")]
    change: list[Field] = [*txn, (2, "namespace", "string"), (3, "agent_id", "string"), (4, "key", "string")]
    agent: list[Field] = [(1, "namespace", "string"), (2, "agent_id", "string")]
    state: list[Field] = [(1, "value", _OBJECT, "optional"), (2, "version", "uint64"), (3, "commit_ts", "uint64"), (4, "exists", "bool")]
    messages: dict[str, Sequence[Field]] = {
        "HealthRequest": [],
        "HealthResponse": [(1, "status", "string")],
        "VersionRequest": [],
        "VersionResponse": [(1, "version", "string"), (2, "git_sha", "string")],
        "BeginTransactionRequest": [(1, "timeout_ms", "uint64", "optional")],
        "BeginTransactionResponse": txn,
        "WriteRequest": [*change, (5, "value", _OBJECT)],
        "WriteResponse": [],
        "DeleteRequest": change,
        "DeleteResponse": [],
        "CommitRequest": txn,
        "CommitResponse": [(1, "commit_ts", "uint64")],
        "AbortRequest": txn,
        "AbortResponse": [],
        "GetStateRequest": [*agent, (3, "key", "string")],
        "GetStateResponse": state,
        "GetStateAtVersionRequest": [*agent, (3, "key", "string"), (4, "version", "uint64")],
        "GetStateAtVersionResponse": state,
        "ListKeysRequest": agent,
        "ListKeysResponse": [(1, "keys", "string", "repeated")],
        "ScanPrefixRequest": [*agent, (3, "prefix", "string")],
        "ScanPrefixResponse": [(1, "entries", "StateEntry", "repeated")],
        "StateEntry": [(1, "key", "string"), (2, "value", _OBJECT), (3, "version", "uint64"), (4, "commit_ts", "uint64")],
        "ReplayRequest": [*agent, (3, "start_ts", "uint64", "optional"), (4, "end_ts", "uint64", "optional")],
        "ReplayEvent": [*txn, (2, "commit_ts", "uint64"), (3, "operations", "Operation", "repeated"), (100, "continued", "bool")],
        "Operation": [(1, "key", "string"), (2, "value", _OBJECT, "optional"), (3, "version", "uint64")],
    }
    file = _build_file("statehouse.proto", "statehouse.v1.StatehouseService", methods, messages)
    file.dependency.append(STRUCT.name)
    return file


def _build_health() -> FileDescriptorProto:
    methods = {
        "Check": ("HealthCheckRequest", "HealthCheckResponse"),
        "List": ("HealthListRequest", "HealthListResponse"),
        "Watch": ("HealthCheckRequest", "stream HealthCheckResponse"),
    }
    messages: dict[str, Sequence[Field]] = {
        "HealthCheckRequest": [(1, "service", "string")],
        "HealthCheckResponse": [(1, "status", "HealthCheckResponse.ServingStatus")],
        "HealthListRequest": [],
        "HealthListResponse": [(1, "statuses", "HealthListResponse.StatusesEntry", "repeated")],
    }
    file = _build_file("grpc/health/v1/health.proto", "grpc.health.v1.Health", methods, messages)
    statuses = file.message_type[1].enum_type.add(name="ServingStatus")
    for number, name in enumerate(("UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN")):
        statuses.value.add(name=name, number=number)
    entry = file.message_type[3].nested_type.add(name="StatusesEntry")
    entry.options.map_entry = True
    _add_fields(entry, file.package, [(1, "key", "string"), (2, "value", "HealthCheckResponse")])
    return file


def _build_reflection(version: str) -> FileDescriptorProto:
    request, response = "message_request", "message_response"
    messages: dict[str, Sequence[Field]] = {
        "ServerReflectionRequest": [
            (1, "host", "string"),
            (3, "file_by_filename", "string", request),
            (4, "file_containing_symbol", "string", request),
            (5, "file_containing_extension", "ExtensionRequest", request),
            (6, "all_extension_numbers_of_type", "string", request),
            (7, "list_services", "string", request),
        ],
        "ExtensionRequest": [(1, "containing_type", "string"), (2, "extension_number", "int32")],
        "ServerReflectionResponse": [
            (1, "valid_host", "string"),
            (2, "original_request", "ServerReflectionRequest"),
            (4, "file_descriptor_response", "FileDescriptorResponse", response),
            (5, "all_extension_numbers_response", "ExtensionNumberResponse", response),
            (6, "list_services_response", "ListServiceResponse", response),
            (7, "error_response", "ErrorResponse", response),
        ],
        "FileDescriptorResponse": [(1, "file_descriptor_proto", "bytes", "repeated")],
        "ExtensionNumberResponse": [(1, "base_type_name", "string"), (2, "extension_number", "int32", "repeated")],
        "ListServiceResponse": [(1, "service", "ServiceResponse", "repeated")],
        "ServiceResponse": [(1, "name", "string")],
        "ErrorResponse": [(1, "error_code", "int32"), (2, "error_message", "string")],
    }
    methods = {"ServerReflectionInfo": ("stream ServerReflectionRequest", "stream ServerReflectionResponse")}
    return _build_file(f"grpc/reflection/{version}/reflection.proto", f"grpc.reflection.{version}.ServerReflection", methods, messages)


def build_pool(files: Iterable[FileDescriptorProto]) -> DescriptorPool:
    """Return a private pool with these files.  A file must come after the files that it imports."""
    pool = DescriptorPool()
    for file in files:
        pool.AddSerializedFile(file.SerializeToString())
    return pool


def find_class(pool: DescriptorPool, name: str) -> Any:
    """Return the class of the message with this full name."""
    return GetMessageClass(pool.FindMessageTypeByName(name))


STRUCT = FileDescriptorProto.FromString(struct_pb2.DESCRIPTOR.serialized_pb)
STATEHOUSE = _build_statehouse()
HEALTH = _build_health()
REFLECTION = (_build_reflection("v1"), _build_reflection("v1alpha"))
"""The two versions of the reflection service.  They have the same messages, and clients of both are in use."""

FILES = {file.name: file for file in (STRUCT, STATEHOUSE, HEALTH, *REFLECTION)}
POOL = build_pool(FILES.values())
