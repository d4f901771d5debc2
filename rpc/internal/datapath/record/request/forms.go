package request

// This file reads a RecordCall request without what the cache recognizes in it. Its input and its tool definitions are
// each either JSON text or decoded values.

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// Limits of the JSON text of a request that is decoded, and the memory that each of its values then takes.
const (
	maxTextDepth  = 200
	MaxTextValues = 1_000_000
	BytesPerValue = 100
)

// A reader is a RecordCall request that is being read.
type reader struct {
	ctx context.Context
	req *pb.RecordCallRequest
	// split is the input if that is JSON text with a list of messages.
	split   *message.Split
	history *History
	// tools is nil if the request has no tool definitions. rawTools holds their JSON text, or is nil.
	tools    *Tools
	rawTools [][]byte
	// toolsInInput is true if they are a member of the input.
	toolsInInput bool
}

// ReadRequest translates a request. The fingerprint is computed from outline, which has digests in place of the turns and
// the tool definitions, and depends neither on the protocol nor on the cache.
func (r *Recognizer) ReadRequest(ctx context.Context, req *pb.RecordCallRequest) (c *Call, outline *pb.RecordCallRequest, err error) {
	q := r.takeApart(ctx, req)
	short, c, err := q.readUnknown()
	needsWhole := err != nil || c.needsAllTurns // an error must name the place in the whole input
	if q.history.Known > 0 && (needsWhole || !q.history.Fits(c.Input)) {
		q.history.Forget()
		short, c, err = q.readUnknown()
	}
	if err != nil {
		return nil, nil, err
	}
	reading := Reading{Split: q.split, Tools: q.tools, Plain: true, Whole: sync.OnceValues(q.readWhole)}
	_, turns := valueTurns(short.Input)
	if len(turns) != len(q.history.keys)-q.history.Known { // the text has too many members to be split
		turns = nil
		reading.Plain = false
	}
	for _, turn := range turns {
		reading.contents = append(reading.contents, graph.Encode(turn))
	}
	if req.System != nil {
		reading.system = graph.Encode(req.System)
	}
	if q.tools != nil && !q.tools.Known {
		q.tools.content = r.Chain("content", nil, graph.Encode(q.decodedTools(short)))
		q.tools.messages = []knownMessage{r.known(message.NewText(keyed.ToolsRole, message.JSONText(c.Tools)))}
		q.tools.Learn()
	}
	c.Incomplete = c.Incomplete || q.history.Gaps().HasPlaceholder
	content := q.history.Complete(c, reading)
	if q.skipsTools() {
		c.Tools = nil
		c.Resent.RawTools = true
		for _, tool := range q.rawTools {
			c.Tools = append(c.Tools, rawjson.Value(json.RawMessage(tool)))
		}
	}
	q.findOrders(c)
	short.Input = withoutTurns(short.Input, len(turns), q.toolsInInput)
	short.InputJson = string(content)
	if q.tools != nil {
		short.ToolsJson = string(q.tools.content)
	}
	if !q.toolsInInput && q.tools != nil {
		short.Tools = &structpb.ListValue{}
	}
	return c, short, nil
}

// findOrders gives a call the order in which the request has its tool definitions and its parameters.
func (q *reader) findOrders(c *Call) {
	body := q.req.InputJson
	if q.split != nil {
		body = string(q.split.Settings())
	}
	hint := q.req.OrderJson
	c.ParametersOrder = message.OrderOf(c.Parameters, hint, body)
	if len(q.rawTools) == 0 {
		c.ToolsOrder = message.OrderOf(c.Tools, hint, body)
		return
	}
	c.ToolsOrder = q.tools.r.Order(q.tools.key, func() message.Order {
		return message.OrderOf(json.RawMessage(rawjson.JoinArray(q.rawTools)))
	})
}

func (r *Recognizer) takeApart(ctx context.Context, req *pb.RecordCallRequest) *reader {
	q := &reader{ctx: ctx, req: req, split: message.SplitRequest([]byte(req.InputJson))}
	var hashes []Hash
	var encoded []byte
	form := "values"
	member := ""
	if q.split != nil {
		form = "text"
		hashes = make([]Hash, len(q.split.Turns))
		for i, turn := range q.split.Turns {
			hashes[i] = HashOf(turn)
		}
	} else {
		var turns []*structpb.Value
		member, turns = valueTurns(req.Input)
		for _, turn := range turns {
			encoded = graph.Append(encoded[:0], turn)
			hashes = append(hashes, HashOf(encoded))
		}
	}
	q.history = r.History(form, hashes)

	text := []byte(req.ToolsJson)
	list := req.Tools
	q.rawTools, _ = splitTools(text)
	if len(q.rawTools)+len(list.GetValues()) == 0 && q.split != nil {
		text = q.split.Member("tools")
		q.rawTools, q.toolsInInput = splitTools(text)
	} else if len(q.rawTools)+len(list.GetValues()) == 0 && member != "" {
		list = req.Input.GetStructValue().Fields["tools"].GetListValue()
		q.toolsInInput = len(list.GetValues()) > 0
	}
	if len(q.rawTools) > 0 {
		q.tools = r.Tools(HashOfText("text").Then(HashOf(text)), text)
	} else if len(list.GetValues()) > 0 {
		encoded = graph.Append(encoded[:0], list)
		q.tools = r.Tools(HashOfText("values").Then(HashOf(encoded)), encoded)
	}
	return q
}

// splitTools returns the elements of a list, and whether it has any.
func splitTools(text []byte) ([][]byte, bool) {
	tools, ok := rawjson.SplitArray(text)
	if !ok {
		return nil, false
	}
	return tools, len(tools) > 0
}

// skipsTools reports whether the tool definitions are left as text.
func (q *reader) skipsTools() bool { return len(q.rawTools) > 0 && q.tools.Known }

func (q *reader) decodedTools(short *pb.RecordCallRequest) *structpb.ListValue {
	if q.toolsInInput {
		return short.Input.GetStructValue().GetFields()["tools"].GetListValue()
	}
	return short.Tools
}

// readUnknown removes the recognized turns and tool definitions from the request, and translates the rest. It also
// returns the shortened request.
func (q *reader) readUnknown() (short *pb.RecordCallRequest, c *Call, err error) {
	short = shallowCopy(q.req)
	if q.split != nil {
		short.InputJson = string(q.split.Without(q.history.Known, q.skipsTools() && q.toolsInInput))
	} else {
		short.Input = withoutTurns(short.Input, q.history.Known, false)
	}
	if q.skipsTools() && !q.toolsInInput {
		short.ToolsJson = "[]"
	}
	short, err = DecodeTexts(q.ctx, short)
	if err != nil {
		return short, nil, err
	}
	c, err = FromRequest(short)
	return short, c, err
}

func (q *reader) readWhole() (*Call, error) {
	req, err := DecodeTexts(q.ctx, q.req)
	if err != nil {
		return nil, err
	}
	return FromRequest(req)
}

// DecodeTexts returns a copy of a request that has input and tools in place of their JSON text.
func DecodeTexts(ctx context.Context, req *pb.RecordCallRequest) (*pb.RecordCallRequest, error) {
	decoded := shallowCopy(req)
	decoded.InputJson = ""
	decoded.ToolsJson = ""
	decoded.OrderJson = ""
	if req.InputJson != "" {
		decoded.Input = &structpb.Value{}
		if err := decodeText(ctx, "input", req.InputJson, req.Input != nil, decoded.Input); err != nil {
			return nil, err
		}
	}
	if req.ToolsJson != "" {
		decoded.Tools = &structpb.ListValue{}
		if err := decodeText(ctx, "tools", req.ToolsJson, req.Tools != nil, decoded.Tools); err != nil {
			return nil, err
		}
	}
	return decoded, nil
}

// decodeText decodes the JSON text of a field. isSet says that the request has the field itself too.
func decodeText(ctx context.Context, field, text string, isSet bool, into proto.Message) error {
	depth, values := rawjson.Shape(text)
	switch {
	case isSet:
		return graph.Invalidf(field, "must be absent with %s_json", field)
	case depth > maxTextDepth:
		return graph.Invalidf(field, "is nested more than %d levels deep", maxJSONDepth)
	case values > MaxTextValues:
		return graph.Invalidf(field, "has more than %d values", MaxTextValues)
	}
	if err := txn.CallOf(ctx).ReserveReply(len(text) + values*BytesPerValue); err != nil {
		return err
	}
	if err := protojson.Unmarshal(textfile.QuoteLargeIntegers([]byte(text)), into); err != nil {
		return graph.Invalidf(field, "is not valid JSON: %.200s", strings.ToValidUTF8(err.Error(), "?"))
	}
	return nil
}

// shallowCopy returns a request that shares the values of its fields with another.
func shallowCopy(req *pb.RecordCallRequest) *pb.RecordCallRequest {
	copied := &pb.RecordCallRequest{}
	req.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		copied.ProtoReflect().Set(f, v)
		return true
	})
	return copied
}

// valueList is [message.SplitRequest] for a decoded input. member is empty for a bare list, and list nil if there is none.
func valueList(input *structpb.Value) (member string, list *structpb.ListValue) {
	fields := input.GetStructValue().GetFields()
	member = message.ListMember(func(name string) bool {
		_, isNull := fields[name].GetKind().(*structpb.Value_NullValue)
		return fields[name] != nil && !isNull
	})
	if member == "" {
		return "", input.GetListValue()
	}
	list = fields[member].GetListValue()
	if list == nil {
		return "", nil
	}
	return member, list
}

// valueTurns returns the turns of a decoded input, and the member that has them.
func valueTurns(input *structpb.Value) (member string, turns []*structpb.Value) {
	member, list := valueList(input)
	for turns = list.GetValues(); len(turns) > 0; turns = turns[1:] {
		fields := turns[0].GetStructValue().GetFields()
		if !message.NamesInstruction(fields["role"].GetStringValue(), fields["type"].GetStringValue()) {
			break
		}
	}
	return member, turns
}

// withoutTurns is [message.Split.Without] for a decoded input.
func withoutTurns(input *structpb.Value, n int, tools bool) *structpb.Value {
	member, list := valueList(input)
	if list == nil {
		return input
	}
	_, turns := valueTurns(input)
	rest := structpb.NewListValue(&structpb.ListValue{Values: slices.Concat(list.Values[:len(list.Values)-len(turns)], turns[n:])})
	if member == "" {
		return rest
	}
	fields := maps.Clone(input.GetStructValue().Fields)
	fields[member] = rest
	if tools {
		delete(fields, "tools")
	}
	return structpb.NewStructValue(&structpb.Struct{Fields: fields})
}

// Call is [FromRequest] with the digests of the request as it was sent, which explain misses of a prompt cache.
func (r *Recognizer) Call(ctx context.Context, req *pb.RecordCallRequest) (*Call, error) {
	call, _, err := r.ReadRequest(ctx, req)
	return call, err
}
