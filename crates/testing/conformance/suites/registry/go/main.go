// The serializers of confluent-kafka-go, as ../README.md describes.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/rest"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
)

type request struct {
	Action, URL, Topic, Format, Schema, Reference, Referenced, Message, Compiled string

	Value        json.RawMessage
	InHeader     bool `json:"in_header"`
	Data, Header []byte
}

type answer struct {
	Data   []byte `json:"data"`
	Header []byte `json:"header"`
	Error  string `json:"error,omitempty"`
	Code   int    `json:"code,omitempty"`
}

// register is for the schemas that a serializer cannot take from a value.
func register(client schemaregistry.Client, r request) error {
	info := schemaregistry.SchemaInfo{Schema: r.Schema, SchemaType: r.Format}
	if r.Reference != "" {
		referenced := schemaregistry.SchemaInfo{Schema: r.Referenced, SchemaType: r.Format}
		if _, err := client.Register(r.Reference, referenced, false); err != nil {
			return err
		}
		version, err := client.GetVersion(r.Reference, referenced, false)
		if err != nil {
			return err
		}
		info.References = []schemaregistry.Reference{{Name: r.Reference, Subject: r.Reference, Version: version}}
	}
	_, err := client.Register(r.Topic+"-value", info, false)
	return err
}

func encode(client schemaregistry.Client, r request, value any) (answer, error) {
	common := *serde.NewSerializerConfig()
	if _, hasSchema := value.(*parcel); r.Schema != "" && !hasSchema {
		if err := register(client, r); err != nil {
			return answer{}, err
		}
		common.AutoRegisterSchemas, common.UseLatestVersion = false, true
	}
	var serializer serde.Serializer
	var base *serde.BaseSerializer
	switch r.Format {
	case "AVRO":
		s := must(avrov2.NewSerializer(client, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: common}))
		serializer, base = s, &s.BaseSerializer
	case "JSON":
		config := &jsonschema.SerializerConfig{SerializerConfig: common, EnableValidation: true}
		s := must(jsonschema.NewSerializer(client, serde.ValueSerde, config))
		serializer, base = s, &s.BaseSerializer
	default:
		s := must(protobuf.NewSerializer(client, serde.ValueSerde, protobuf.NewSerializerConfig()))
		serializer, base = s, &s.BaseSerializer
	}
	if r.InHeader {
		base.SchemaIDSerializer = serde.HeaderSchemaIDSerializer
	}
	headers, data, err := serializer.SerializeWithHeaders(r.Topic, value)
	if len(headers) > 0 {
		return answer{Data: data, Header: headers[0].Value}, err
	}
	return answer{Data: data}, err
}

func decode(client schemaregistry.Client, r request, value any) error {
	var deserializer serde.Deserializer
	switch r.Format {
	case "AVRO":
		deserializer = must(avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig()))
	case "JSON":
		config := jsonschema.NewDeserializerConfig()
		config.EnableValidation = true
		deserializer = must(jsonschema.NewDeserializer(client, serde.ValueSerde, config))
	default:
		deserializer = must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
	}
	var headers []kafka.Header
	if len(r.Header) > 0 {
		headers = []kafka.Header{{Key: "__value_schema_id", Value: r.Header}}
	}
	found := emptyLike(value)
	if err := deserializer.DeserializeWithHeadersInto(r.Topic, headers, r.Data, found); err != nil {
		return err
	}
	if !equal(found, value) {
		return fmt.Errorf("the record is %+v, not %+v", found, value)
	}
	return nil
}

// must is for steps that do not ask the registry: their failure is a fault of this program.
func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for input.More() {
		var r request
		check(input.Decode(&r))
		client := must(schemaregistry.NewClient(schemaregistry.NewConfig(r.URL)))
		var result answer
		var err error
		if r.Action == "encode" {
			result, err = encode(client, r, valueOf(r))
		} else {
			err = decode(client, r, valueOf(r))
		}
		if err != nil {
			result = answer{Error: err.Error()}
		}
		if refusal := new(rest.Error); errors.As(err, &refusal) {
			result.Code = refusal.Code
		}
		check(output.Encode(result))
	}
}
