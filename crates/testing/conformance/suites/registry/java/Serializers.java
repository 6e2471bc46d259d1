import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.*;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.*;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.*;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.JsonNode;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.avro.shaded.org.apache.avro.Conversions;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.data.TimeConversions;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericData;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumReader;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumWriter;
import org.apache.flink.avro.shaded.org.apache.avro.io.DecoderFactory;
import org.apache.flink.avro.shaded.org.apache.avro.io.EncoderFactory;
import org.apache.flink.formats.avro.registry.confluent.ConfluentSchemaRegistryCoder;

/**
 * Confluent's Java client, as ../README.md describes. Maven Central has it only inside a jar of Flink, and without
 * Confluent's serializers. So Flink's coder writes and reads the id, and Apache Avro the rest.
 */
public class Serializers {
    static final ObjectMapper JSON = new ObjectMapper();
    static final GenericData MODEL = new GenericData();

    public static void main(String[] arguments) throws Exception {
        MODEL.addLogicalTypeConversion(new Conversions.DecimalConversion());
        MODEL.addLogicalTypeConversion(new TimeConversions.TimestampMillisConversion());
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            JsonNode request = JSON.readTree(line);
            var client = new CachedSchemaRegistryClient(request.get("url").asText(), 10);
            Map<String, Object> answer = new HashMap<>();
            try {
                if (request.get("action").asText().equals("encode")) {
                    answer = Map.of("data", encode(client, request), "header", "");
                } else {
                    decode(client, request);
                }
            } catch (Exception failure) {
                Throwable cause = failure.getCause() == null ? failure : failure.getCause();
                answer.put("error", cause.toString());
                if (cause instanceof RestClientException refusal) {
                    answer.put("code", refusal.getErrorCode());
                }
            }
            System.out.writeBytes(JSON.writeValueAsBytes(answer));
            System.out.println();
        }
    }

    static byte[] encode(SchemaRegistryClient client, JsonNode request) throws Exception {
        String subject = request.get("topic").asText() + "-value", text = request.get("schema").asText();
        String name = request.get("reference").asText(), referenced = request.get("referenced").asText();
        var bytes = new ByteArrayOutputStream();
        Schema schema;
        if (name.isEmpty()) {
            schema = new Schema.Parser().parse(text);
            new ConfluentSchemaRegistryCoder(subject, client).writeSchema(schema, bytes);
        } else {
            // Flink's coder knows no references.
            client.register(name, new AvroSchema(referenced));
            var reference = new SchemaReference(name, name, client.getVersion(name, new AvroSchema(referenced)));
            var parsed = new AvroSchema(text, List.of(reference), Map.of(name, referenced), null);
            bytes.write(ByteBuffer.allocate(5).put((byte) 0).putInt(client.register(subject, parsed)).array());
            schema = parsed.rawSchema();
        }
        var encoder = EncoderFactory.get().directBinaryEncoder(bytes, null);
        new GenericDatumWriter<>(schema, MODEL).write(value(schema, request), encoder);
        return bytes.toByteArray();
    }

    static void decode(SchemaRegistryClient client, JsonNode request) throws Exception {
        var bytes = new ByteArrayInputStream(request.get("data").binaryValue());
        Schema schema = new ConfluentSchemaRegistryCoder(client).readSchema(bytes);
        var decoder = DecoderFactory.get().binaryDecoder(bytes, null);
        // Avro has its own classes for strings and lists, so equal records are equal only as text.
        String found = new GenericDatumReader<>(schema, schema, MODEL).read(null, decoder).toString();
        String wanted = value(schema, request).toString();
        if (!found.equals(wanted)) {
            throw new IllegalStateException("the record is " + found + ", not " + wanted);
        }
    }

    static Object value(Schema schema, JsonNode request) throws Exception {
        if (!request.get("value").isNull()) {
            var decoder = DecoderFactory.get().jsonDecoder(schema, request.get("value").toString());
            return new GenericDatumReader<>(schema).read(null, decoder);
        }
        var parcel = new GenericData.Record(schema);
        parcel.put("code", "zürich-1");
        parcel.put("serial", (1L << 52) + 1);
        parcel.put("kilos", 2.5);
        parcel.put("speed", new GenericData.EnumSymbol(schema.getField("speed").schema(), "FAST"));
        parcel.put("note", "fragile");
        parcel.put("stops", List.of("Bern", "Chur"));
        parcel.put("stamps", Map.of("blue", -3));
        parcel.put("seal", ByteBuffer.wrap(new byte[] {0, -1}));
        parcel.put("sent", Instant.parse("2024-02-29T12:00:00.123Z"));
        parcel.put("fee", new BigDecimal("12.34"));
        return parcel;
    }
}
