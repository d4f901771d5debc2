package gateway

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/timetext"
)

// zoneParameter is accepted by every request that has a time filter, whether or not its message has such a field.
const zoneParameter = "time_zone"

// timeFilters are the timestamp fields by which reads select. No write has one.
var timeFilters = []string{"after", "before", "active_after", "active_before", "arrived_after", "arrived_before", "updated_since", "as_of"}

func isTimestamp(f protoreflect.FieldDescriptor) bool {
	return f.Message() != nil && f.Message().FullName() == "google.protobuf.Timestamp"
}

func isTimeFilter(f protoreflect.FieldDescriptor) bool {
	return f != nil && isTimestamp(f) && slices.Contains(timeFilters, string(f.Name()))
}

// timeTexts holds the time filters and the zone of a request, by field name, until both the body and the URL are read.
// It is nil for a request that has no time filter.
type timeTexts map[string]string

func newTimeTexts(d protoreflect.MessageDescriptor) timeTexts {
	for _, name := range timeFilters {
		if isTimeFilter(d.Fields().ByName(protoreflect.Name(name))) {
			return timeTexts{}
		}
	}
	return nil
}

// nameOf returns the name under which t holds a parameter or a member, or "" if that is neither a time filter nor the zone.
func (t timeTexts) nameOf(d protoreflect.MessageDescriptor, key string) string {
	if t != nil && (key == zoneParameter || key == "timeZone") {
		return zoneParameter
	}
	if f := fieldByName(d, key); isTimeFilter(f) {
		return string(f.Name())
	}
	return ""
}

// cutFromBody moves the texts out of a JSON body, and returns the rest. It leaves a malformed body to the decoder.
func (t timeTexts) cutFromBody(d protoreflect.MessageDescriptor, body []byte) ([]byte, error) {
	if t == nil || !json.Valid(body) {
		return body, nil
	}
	members, ok := rawjson.SplitObject(body)
	if !ok {
		return body, nil
	}
	for i, m := range members {
		name := t.nameOf(d, m.Name)
		if name == "" {
			continue
		}
		members[i].Value = nil
		_, seen := t[name]
		switch text, isString := rawjson.String(m.Value); {
		case seen:
			return nil, invalidField(name, "was given twice")
		case isString:
			t[name] = text
		case string(m.Value) != "null":
			return nil, invalidField(name, "must be a string")
		}
	}
	return rawjson.JoinObject(members), nil
}

// setFields parses the texts into the fields of a request.
func (t timeTexts) setFields(m protoreflect.Message, now time.Time) error {
	zone, err := timetext.LoadZone(t[zoneParameter])
	if err != nil {
		return invalidField(zoneParameter, "%v", err)
	}
	if f := fieldByName(m.Descriptor(), zoneParameter); f != nil {
		m.Set(f, protoreflect.ValueOfString(t[zoneParameter]))
	}
	for _, name := range timeFilters {
		text, given := t[name]
		if !given {
			continue
		}
		at, err := timetext.Parse(text, now, zone)
		if err != nil || !at.IsValid() {
			return invalidField(name, "must be %s, not %.40q", timetext.Forms, text)
		}
		if prefix, isEnd := strings.CutSuffix(name, "before"); isEnd && !isRFC3339(text) {
			_, end, _ := timetext.ParseRange(t[prefix+"after"], text, now, zone) // both texts have been parsed
			if includesEnd(m) && end.AsTime().After(at.AsTime()) {
				end = timestamppb.New(end.AsTime().Add(-time.Nanosecond))
			}
			at = end
		}
		m.Set(fieldByName(m.Descriptor(), name), protoreflect.ValueOfMessage(at.ProtoReflect()))
	}
	return nil
}

// isRFC3339 reports whether text is the JSON form of a timestamp. That means one instant, as over gRPC, also in equal bounds.
func isRFC3339(text string) bool {
	_, err := time.Parse(time.RFC3339, text)
	return err == nil
}

// includesEnd reports whether `before` is inclusive in a request. In all others it is exclusive.
func includesEnd(m protoreflect.Message) bool {
	switch m.Interface().(type) {
	case *pb.QueryRequest, *pb.SearchRequest, *pb.ListAuditRecordsRequest:
		return true
	}
	return false
}
