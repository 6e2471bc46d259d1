"""Prints boundary values of each Protobuf type, in the binary and JSON formats of Google's library."""

import json
import subprocess
import sys
import tempfile
from base64 import b64encode
from collections.abc import Sequence
from pathlib import Path

from google.protobuf import descriptor_pb2, json_format, message_factory

from boundaries import BYTES, DOUBLES, FLOATS, TEXTS, integers

KEYS: dict[str, Sequence[object]] = {
    **{name: integers(32) for name in ("int32", "sint32", "sfixed32")},
    **{name: integers(64) for name in ("int64", "sint64", "sfixed64")},
    **{name: integers(32, signed=False) for name in ("uint32", "fixed32")},
    **{name: integers(64, signed=False) for name in ("uint64", "fixed64")},
    "bool": [False, True],
    "string": TEXTS,
}
TYPES: dict[str, Sequence[object]] = {
    **KEYS,
    "float": FLOATS,
    "double": DOUBLES,
    "bytes": BYTES,
    # 7 has no name.
    "Level": [0, -1, 2**31 - 1, 7],
    "google.protobuf.Timestamp": [
        {"seconds": seconds, "nanos": nanos}
        for seconds in (-62_135_596_800, -1, 0, 253_402_300_799)
        for nanos in (0, 1, 1000, 999_999_999)
    ],
    "google.protobuf.Duration": [
        {"seconds": sign * seconds, "nanos": sign * nanos}
        for sign in (1, -1)
        for seconds in (0, 315_576_000_000)
        for nanos in (0, 1, 999_999_999)
    ],
    "google.protobuf.UInt64Value": [{"value": 0}, {"value": 2**64 - 1}],
    "google.protobuf.FieldMask": [{"paths": []}, {"paths": ["first_stop.city", "code"]}],
}

# Each field's declaration, name and values.
FIELDS: list[tuple[str, str, Sequence[object]]] = []
for kind, values in TYPES.items():
    suffix = kind.rpartition(".")[2].lower()
    FIELDS.append((kind, f"plain_{suffix}", values))
    FIELDS.append((f"optional {kind}", f"optional_{suffix}", values))
    FIELDS.append((f"repeated {kind}", f"repeated_{suffix}", [values]))
FIELDS += [(f"map<{kind}, Level>", f"map_{kind}", [{key: -1} for key in keys]) for kind, keys in KEYS.items()]

# The tags have every length, up to that of the largest field number.
NUMBERS = [*range(1, len(FIELDS) - 2), 2**11, 2**18, 2**29 - 1]
SCHEMA = "\n".join(
    [
        'syntax = "proto3";',
        *(f'import "google/protobuf/{name}.proto";' for name in ("duration", "field_mask", "timestamp", "wrappers")),
        "message Record {",
        *(f"{kind} {name} = {number};" for (kind, name, _), number in zip(FIELDS, NUMBERS, strict=True)),
        "}",
        "enum Level { NONE = 0; LOW = -1; HIGH = 2147483647; }",
    ]
)

with tempfile.TemporaryDirectory() as directory:
    Path(directory, "record.proto").write_text(SCHEMA)
    protoc = [sys.executable, "-m", "grpc_tools.protoc", "-I.", "--include_imports", "-oset", "record.proto"]
    subprocess.run(protoc, cwd=directory, check=True)
    files = descriptor_pb2.FileDescriptorSet.FromString(Path(directory, "set").read_bytes()).file
Record = message_factory.GetMessages(files)["Record"]

messages = [Record(**{name: value}) for _, name, values in FIELDS for value in values]
records = [
    {"bytes": b64encode(message.SerializeToString()).decode(), "json": json_format.MessageToJson(message, indent=None)}
    for message in messages
]
print(json.dumps([{"schema": SCHEMA, "records": records}]))
