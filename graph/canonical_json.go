package graph

import (
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/structpb"
)

// This file encodes JSON values without reflection, which would copy each string once for every level above it.

func appendJSONValue(b []byte, v *structpb.Value) []byte {
	switch kind := v.GetKind().(type) {
	case *structpb.Value_NullValue:
		return protowire.AppendVarint(protowire.AppendTag(b, 1, protowire.VarintType), uint64(kind.NullValue))
	case *structpb.Value_NumberValue:
		return protowire.AppendFixed64(protowire.AppendTag(b, 2, protowire.Fixed64Type), math.Float64bits(kind.NumberValue))
	case *structpb.Value_StringValue:
		return protowire.AppendString(protowire.AppendTag(b, 3, protowire.BytesType), kind.StringValue)
	case *structpb.Value_BoolValue:
		return protowire.AppendVarint(protowire.AppendTag(b, 4, protowire.VarintType), protowire.EncodeBool(kind.BoolValue))
	case *structpb.Value_StructValue:
		return nested(b, 5, kind.StructValue, appendJSONObject)
	case *structpb.Value_ListValue:
		return nested(b, 6, kind.ListValue, appendJSONList)
	}
	return b
}

func appendJSONObject(b []byte, o *structpb.Struct) []byte {
	keys := make([]string, 0, 8) // stays on the stack
	for key := range o.GetFields() {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	for _, key := range keys {
		b = nested(b, 1, jsonMember{key, o.Fields[key]}, appendJSONMember)
	}
	return b
}

type jsonMember struct {
	key   string
	value *structpb.Value
}

func appendJSONMember(b []byte, m jsonMember) []byte {
	b = protowire.AppendString(protowire.AppendTag(b, 1, protowire.BytesType), m.key)
	return nested(b, 2, m.value, appendJSONValue)
}

func appendJSONList(b []byte, list *structpb.ListValue) []byte {
	for _, v := range list.GetValues() {
		b = nested(b, 1, v, appendJSONValue)
	}
	return b
}
