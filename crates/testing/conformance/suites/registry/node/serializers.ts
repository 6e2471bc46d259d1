// The serializers of @confluentinc/schemaregistry, as ../README.md describes.

import { deepStrictEqual, ok } from "node:assert";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { inspect } from "node:util";
import * as protobuf from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import * as confluent from "@confluentinc/schemaregistry";

interface Request {
  action: "encode" | "decode";
  url: string;
  topic: string;
  format: "AVRO" | "JSON" | "PROTOBUF";
  schema: string;
  reference: string;
  referenced: string;
  message: string;
  compiled: string;
  value: protobuf.JsonObject | null;
  in_header?: boolean;
  data: string;
  header: string;
}

interface Answer {
  data?: string;
  header?: string;
  error?: string;
  code?: number;
}

const HEADER = "__value_schema_id";
const VALUE = confluent.SerdeType.VALUE;

// avsc leaves logical types to the application: it gets milliseconds, and the bytes of 1234.
const PARCEL = {
  code: "zürich-1",
  serial: 2 ** 52 + 1,
  kilos: 2.5,
  speed: "FAST",
  note: "fragile",
  stops: ["Bern", "Chur"],
  stamps: { blue: -3 },
  seal: Buffer.from([0, 255]),
  sent: Date.UTC(2024, 1, 29, 12, 0, 0, 123),
  fee: Buffer.from([0x04, 0xd2]),
};

function descriptorOf(request: Request): protobuf.DescMessage {
  const set = protobuf.fromBinary(FileDescriptorSetSchema, readFileSync(`${request.compiled}/descriptors`));
  const found = protobuf.createFileRegistry(set).getMessage(request.message);
  if (!found) throw new Error(`there is no message ${request.message}`);
  return found;
}

// For the schemas that a serializer cannot take from a value.
async function register(client: confluent.Client, request: Request): Promise<void> {
  const { format: schemaType, reference: name } = request;
  const references: confluent.Reference[] = [];
  if (name) {
    const referenced = { schemaType, schema: request.referenced };
    await client.register(name, referenced, false);
    references.push({ name, subject: name, version: await client.getVersion(name, referenced, false, false) });
  }
  await client.register(`${request.topic}-value`, { schemaType, schema: request.schema, references }, false);
}

async function encode(client: confluent.Client, request: Request): Promise<Answer> {
  if (request.schema) await register(client, request);
  const config: confluent.SerializerConfig = request.schema
    ? { useLatestVersion: true }
    : { autoRegisterSchemas: true };
  if (request.in_header) config.schemaIdSerializer = confluent.HeaderSchemaIdSerializer;
  let value: unknown = request.value ?? PARCEL;
  let serializer: confluent.Serializer;
  if (request.format === "AVRO") {
    serializer = new confluent.AvroSerializer(client, VALUE, config);
  } else if (request.format === "JSON") {
    serializer = new confluent.JsonSerializer(client, VALUE, { ...config, validate: true });
  } else {
    const descriptor = descriptorOf(request);
    const registry = protobuf.createMutableRegistry(descriptor);
    serializer = new confluent.ProtobufSerializer(client, VALUE, { ...config, registry });
    value = protobuf.fromJson(descriptor, request.value);
  }
  const headers: Record<string, Buffer> = {};
  const data = await serializer.serialize(request.topic, value, headers);
  return { data: data.toString("base64"), header: headers[HEADER]?.toString("base64") ?? "" };
}

async function decode(client: confluent.Client, request: Request): Promise<Answer> {
  const deserializer = {
    AVRO: () => new confluent.AvroDeserializer(client, VALUE, {}),
    JSON: () => new confluent.JsonDeserializer(client, VALUE, { validate: true }),
    PROTOBUF: () => new confluent.ProtobufDeserializer(client, VALUE, {}),
  }[request.format]();
  const headers = request.header ? { [HEADER]: Buffer.from(request.header, "base64") } : {};
  const found = await deserializer.deserialize(request.topic, Buffer.from(request.data, "base64"), headers);
  if (request.format === "PROTOBUF") {
    const descriptor = descriptorOf(request);
    ok(protobuf.equals(descriptor, found, protobuf.fromJson(descriptor, request.value)), inspect(found));
  } else {
    // The records of avsc have classes of their own.
    const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value));
    deepStrictEqual(plain(found), plain(request.value ?? PARCEL));
  }
  return {};
}

async function main(): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) {
    const request: Request = JSON.parse(line);
    const client = new confluent.SchemaRegistryClient({ baseURLs: [request.url] });
    const answer = await (request.action === "encode" ? encode : decode)(client, request).catch(
      (error: unknown): Answer => ({
        error: String(error),
        code: error instanceof confluent.RestError ? error.errorCode : undefined,
      }),
    );
    console.log(JSON.stringify(answer));
  }
}

void main();
