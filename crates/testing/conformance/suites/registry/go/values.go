package main

import (
	"bytes"
	"encoding/json"
	"math/big"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"github.com/hamba/avro/v2"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// parcel brings its schema, as generated code does.
type parcel struct {
	Code   string         `avro:"code"`
	Serial int64          `avro:"serial"`
	Kilos  float64        `avro:"kilos"`
	Speed  string         `avro:"speed"`
	Note   *string        `avro:"note"`
	Stops  []string       `avro:"stops"`
	Stamps map[string]int `avro:"stamps"`
	Seal   []byte         `avro:"seal"`
	Sent   time.Time      `avro:"sent"`
	Fee    *big.Rat       `avro:"fee"`
	schema avro.Schema
}

func (p *parcel) Schema() avro.Schema { return p.schema }

// simple is a type from which the serializers derive a schema.
type simple struct {
	Code  string   `avro:"code" json:"code"`
	Kilos float64  `avro:"kilos" json:"kilos"`
	Stops []string `avro:"stops" json:"stops"`
}

func valueOf(r request) any {
	var value any = &map[string]any{}
	switch {
	case r.Format == "PROTOBUF":
		var set descriptorpb.FileDescriptorSet
		check(proto.Unmarshal(must(os.ReadFile(filepath.Join(r.Compiled, "descriptors"))), &set))
		found := must(must(protodesc.NewFiles(&set)).FindDescriptorByName(protoreflect.FullName(r.Message)))
		message := dynamicpb.NewMessage(found.(protoreflect.MessageDescriptor))
		check(protojson.Unmarshal(r.Value, message))
		return message
	case string(r.Value) == "null":
		note := "fragile"
		return &parcel{
			Code: "zürich-1", Serial: 1<<52 + 1, Kilos: 2.5, Speed: "FAST", Note: &note,
			Stops: []string{"Bern", "Chur"}, Stamps: map[string]int{"blue": -3}, Seal: []byte{0, 255},
			Sent: time.Date(2024, 2, 29, 12, 0, 0, 123_000_000, time.UTC), Fee: big.NewRat(1234, 100),
			schema: must(avro.Parse(r.Schema)),
		}
	case r.Schema == "":
		value = &simple{}
	}
	check(json.Unmarshal(r.Value, value))
	return value
}

func emptyLike(value any) any {
	if message, ok := value.(proto.Message); ok {
		return message.ProtoReflect().New().Interface()
	}
	return reflect.New(reflect.TypeOf(value).Elem()).Interface()
}

func equal(a, b any) bool {
	if message, ok := a.(proto.Message); ok {
		return proto.Equal(message, b.(proto.Message))
	}
	// Equal times and fractions may differ in memory.
	return bytes.Equal(must(json.Marshal(a)), must(json.Marshal(b)))
}
