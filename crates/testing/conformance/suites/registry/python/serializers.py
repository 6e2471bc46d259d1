"""The serializers of confluent-kafka, as README.md describes."""

import importlib
import json
import sys
from base64 import b64decode, b64encode
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.json_format import ParseDict

from programs import HEADER, Json, expect

PARCEL = {
    "code": "zürich-1",
    "serial": 2**52 + 1,
    "kilos": 2.5,
    "speed": "FAST",
    "note": "fragile",
    "stops": ["Bern", "Chur"],
    "stamps": {"blue": -3},
    "seal": b"\x00\xff",
    "sent": datetime(2024, 2, 29, 12, 0, 0, 123_000, UTC),
    "fee": Decimal("12.34"),
}


def value_of(request: Json) -> Any:
    if request["format"] != "PROTOBUF":
        return request["value"] or PARCEL
    if request["compiled"] not in sys.path:
        sys.path.append(request["compiled"])
    generated = vars(importlib.import_module("parcel_pb2")) | vars(importlib.import_module("depot_pb2"))
    _package, outer, *nested = request["message"].split(".")
    found = generated[outer]
    for name in nested:
        found = getattr(found, name)
    return ParseDict(request["value"], found())


def schema_of(client: SchemaRegistryClient, request: Json) -> Schema:
    references = []
    if name := request["reference"]:
        referenced = Schema(request["referenced"], request["format"])
        client.register_schema(name, referenced)
        references.append(SchemaReference(name, name, client.lookup_schema(name, referenced).version))
    return Schema(request["schema"], request["format"], references)


def encode(client: SchemaRegistryClient, request: Json) -> Json:
    value = value_of(request)
    conf = {"schema.id.serializer": header_schema_id_serializer} if request.get("in_header") else {}
    serializer: Any
    if request["format"] == "AVRO":
        serializer = AvroSerializer(client, schema_of(client, request), conf=conf)
    elif request["format"] == "JSON":
        serializer = JSONSerializer(schema_of(client, request), client, conf=conf)
    else:
        serializer = ProtobufSerializer(type(value), client, conf)
    headers: Any = {}
    data = serializer(value, SerializationContext(request["topic"], MessageField.VALUE, headers))
    return {"data": b64encode(data).decode(), "header": b64encode(headers.get(HEADER, b"")).decode()}


def decode(client: SchemaRegistryClient, request: Json) -> Json:
    value = value_of(request)
    deserializer: Any
    if request["format"] == "AVRO":
        deserializer = AvroDeserializer(client)
    elif request["format"] == "JSON":
        deserializer = JSONDeserializer(None, schema_registry_client=client)
    else:
        deserializer = ProtobufDeserializer(type(value), schema_registry_client=client)
    headers: Any = {HEADER: b64decode(request["header"])} if request["header"] else {}
    context = SerializationContext(request["topic"], MessageField.VALUE, headers)
    expect("the record", deserializer(b64decode(request["data"]), context), value)
    return {}


def main() -> None:
    for line in sys.stdin:
        request = json.loads(line)
        action = encode if request["action"] == "encode" else decode
        try:
            answer = action(SchemaRegistryClient({"url": request["url"]}), request)
        except Exception as error:  # noqa: BLE001 (the judge decides what a failure means)
            answer = {"error": f"{type(error).__name__}: {error}", "code": getattr(error, "error_code", None)}
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
