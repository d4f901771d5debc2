package gateway

import (
	"encoding/json"
	"errors"
	"path"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/openapi"
)

// decodeWithTimes fills req from a body and a query string at noon on March 30, 2026.
func decodeWithTimes(req proto.Message, body, query string) error {
	times := newTimeTexts(req.ProtoReflect().Descriptor())
	if err := (&exchange{route: &route{}}).decodeJSON([]byte(body), req, times); err != nil {
		return err
	}
	if err := setQuery(req, query, times); err != nil {
		return err
	}
	return times.setFields(req.ProtoReflect(), time.Date(2026, 3, 30, 12, 0, 0, 0, time.UTC))
}

func TestTimeFiltersTakeEveryFormAndAZone(t *testing.T) {
	const instant = `{"after":"2026-03-01T09:00:00Z","before":"2026-03-01T09:00:00Z"}`
	for _, tt := range []struct {
		req               proto.Message
		body, query, want string
	}{
		{&pb.ListCallsRequest{}, `{"after":"2w","limit":3,"before":null,"time_zone":null}`, "", `{"after":"2026-03-16T12:00:00Z","limit":3}`},
		{&pb.ListCallsRequest{}, `{"after":"2w"}`, "after=90m", `{"after":"2026-03-30T10:30:00Z"}`},
		{&pb.ListCallsRequest{}, `{"after":"today 09:00"}`, "time_zone=Asia/Tokyo", `{"after":"2026-03-30T00:00:00Z"}`},
		{&pb.UsageRequest{}, `{"timeZone":"Asia/Tokyo"}`, "after=today", `{"after":"2026-03-29T15:00:00Z","time_zone":"Asia/Tokyo"}`},
		{
			&pb.ListSessionSummariesRequest{}, `{"activeAfter":"yesterday"}`, "active_before=yesterday&time_zone=Europe/Berlin",
			`{"active_after":"2026-03-28T23:00:00Z","active_before":"2026-03-29T22:00:00Z"}`,
		},
		{&pb.QueryRequest{}, `{}`, "after=today&before=today", `{"after":"2026-03-30T00:00:00Z","before":"2026-03-30T23:59:59.999999999Z"}`},
		{&pb.QueryRequest{}, `{}`, "before=today", `{"before":"2026-03-30T00:00:00Z"}`},
		{&pb.QueryRequest{}, instant, "", instant},
		{&pb.ListScoresRequest{}, instant, "", instant},
		{&pb.ExportRequest{}, `{}`, "updated_since=1d", `{"updated_since":"2026-03-29T12:00:00Z"}`},
	} {
		want := tt.req.ProtoReflect().New().Interface()
		err := errors.Join(protojson.Unmarshal([]byte(tt.want), want), decodeWithTimes(tt.req, tt.body, tt.query))
		if err != nil || !proto.Equal(tt.req, want) {
			t.Errorf("%s ?%s: got %s, %v, want %s", tt.body, tt.query, protojson.Format(tt.req), err, tt.want)
		}
	}
}

func TestAnInvalidTimeIsRefusedByItsField(t *testing.T) {
	for _, tt := range []struct {
		req                proto.Message
		body, query, field string
	}{
		{&pb.ListCallsRequest{}, `{"after":"recently","before":"today"}`, "", "after"},
		{&pb.ListCallsRequest{}, `{"before":7}`, "", "before"},
		{&pb.ListCallsRequest{}, `{"before":"0000-01-01"}`, "", "before"},
		{&pb.ListCallsRequest{}, `{}`, "after=", "after"},
		{&pb.ListCallsRequest{}, `{}`, "after=1d&after=2d", "after"},
		{&pb.ListCallsRequest{}, `{}`, "time_zone=Local", "time_zone"},
		{&pb.ListCallsRequest{}, `{"time_zone":"UTC","timeZone":"UTC"}`, "", "time_zone"},
		{&pb.PutMemoryRequest{}, `{"expires_at":"today"}`, "", "expires_at"},
		{&pb.PutMemoryRequest{}, `{}`, "expires_at=7d", "expires_at"},
		{&pb.PutMemoryRequest{}, `{"time_zone":"UTC"}`, "", "time_zone"},
		{&pb.PutMemoryRequest{}, `{}`, "time_zone=UTC", "time_zone"},
	} {
		err := decodeWithTimes(tt.req, tt.body, tt.query)
		if refused, ok := errors.AsType[*graph.Error](err); !ok || refused.Field != tt.field {
			t.Errorf("%s ?%s: got %v, want a refusal of %s", tt.body, tt.query, err, tt.field)
		}
	}
}

func TestTheZoneIsDocumentedWhereItIsAccepted(t *testing.T) {
	var doc struct {
		Components struct{ Schemas map[string]json.RawMessage }
		Paths      map[string]map[string]struct {
			Method     string `json:"x-grpc-method"`
			Parameters json.RawMessage
			Body       struct {
				Content map[string]struct{ Schema map[string]any }
			} `json:"requestBody"`
		}
	}
	if err := json.Unmarshal([]byte(openapi.JSON()), &doc); err != nil {
		t.Fatal(err)
	}
	for route, operations := range doc.Paths {
		for verb, op := range operations {
			d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.Replace(op.Method[1:], "/", ".", 1)))
			if err != nil {
				t.Fatal(err)
			}
			ref, _ := op.Body.Content[jsonType].Schema["$ref"].(string)
			documented := strings.Contains(string(op.Parameters)+string(doc.Components.Schemas[path.Base(ref)]), `"time_zone"`)
			if accepted := newTimeTexts(d.(protoreflect.MethodDescriptor).Input()) != nil; accepted != documented {
				t.Errorf("%s %s: time_zone is accepted: %t, documented: %t", verb, route, accepted, documented)
			}
		}
	}
}
