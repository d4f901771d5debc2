package gateway

import (
	"bytes"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/timetext"
)

// receive fills a request from the whole body and the URL.
func (x *exchange) receive(req proto.Message, deadline time.Time) error {
	x.setReadDeadline(deadline)
	return x.receiveFrom(x.newBody(), req)
}

func (x *exchange) receiveFrom(b *body, req proto.Message) error {
	if x.r.ContentLength > int64(b.limit) {
		return b.tooLarge()
	}
	var scanner *jsonScanner
	if x.mediaType() != protobufType {
		scanner = &jsonScanner{}
	}
	data, _, err := b.read(scanner)
	if err != nil {
		return err
	}
	times := newTimeTexts(req.ProtoReflect().Descriptor())
	if err := x.decode(data, scanner, req, times); err != nil || x.isOTLP() {
		return err
	}
	x.setQueryDefaults(req)
	if err := setQuery(req, x.r.URL.RawQuery, times); err != nil {
		return err
	}
	if len(times) > 0 {
		if err := times.setFields(req.ProtoReflect(), time.Now()); err != nil {
			return err
		}
	}
	for _, v := range x.variables {
		if err := setVariable(req.ProtoReflect(), v); err != nil {
			return err
		}
	}
	return setLastEventID(req.ProtoReflect(), x.r.Header.Get("Last-Event-ID"))
}

// decode waits for the turn of a message, reserves memory and decodes it. scanner has seen it, or is nil for protobuf.
func (x *exchange) decode(data []byte, scanner *jsonScanner, req proto.Message, times timeTexts) error {
	if err := x.ticket.AwaitTurn(x.r.Context(), len(data)); err != nil {
		return err
	}
	if scanner == nil {
		if err := x.ticket.GrowToDecode(data, req.ProtoReflect().Descriptor()); err != nil {
			return err
		}
		return invalidBody("protobuf", proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, req))
	}
	data = trimJSON(data)
	if len(data) == 0 {
		return nil
	}
	if err := x.ticket.Grow(len(data) + scanner.values*bytesPerValue); err != nil {
		return err
	}
	if err := x.decodeJSON(data, req, times); err != nil {
		return err
	}
	// A small body cannot exceed the limit, although a number can be longer in protobuf than in JSON.
	limit := x.gateway.cfg.MessageLimit(x.route.fullMethod)
	if len(data) > limit/16 && proto.Size(req) > limit {
		return tooLarge("the request is %d bytes as a protobuf message; the limit is %d", proto.Size(req), limit)
	}
	return nil
}

// trimJSON removes white space and a byte order mark.
func trimJSON(data []byte) []byte {
	return bytes.TrimSpace(bytes.TrimPrefix(data, []byte(textfile.BOM)))
}

func (x *exchange) decodeJSON(data []byte, req proto.Message, times timeTexts) error {
	if x.isOTLP() {
		return invalidBody("OTLP JSON", x.route.decodeOTLP(data, req))
	}
	if call, ok := req.(*pb.RecordCallRequest); ok && x.fitsAsText(data) && decodeCall(data, call) {
		return nil
	}
	if batch, ok := req.(*pb.RecordCallsRequest); ok && x.decodeCalls(data, batch) {
		return nil
	}
	return x.decodeMessage(data, req, times)
}

// fitsAsText reports whether parts of a body may stay text. A larger one may be within the limit only once it is decoded.
func (x *exchange) fitsAsText(body []byte) bool {
	return len(body) <= x.gateway.cfg.MessageLimit(x.route.fullMethod)/2
}

func (x *exchange) decodeMessage(data []byte, req proto.Message, times timeTexts) error {
	m := req.ProtoReflect()
	if name := x.route.bodyField; name != "" {
		m = m.Mutable(fieldByName(m.Descriptor(), name)).Message()
	}
	data, err := times.cutFromBody(m.Descriptor(), data)
	if err != nil {
		return err
	}
	if err := protojson.Unmarshal(textfile.QuoteLargeIntegers(data), m.Interface()); err != nil {
		return explainJSON(data, m, x.route.bodyField, err)
	}
	if hasEmptyUser(data, m) {
		return errEmptyUser()
	}
	setBodyDefaults(data, req)
	return nil
}

// hasEmptyUser reports whether a valid body has the filter `"user": ""`, which its message cannot tell from no filter.
func hasEmptyUser(data []byte, m protoreflect.Message) bool {
	f := m.Descriptor().Fields().ByName("user")
	if f == nil || m.Has(f) {
		return false
	}
	switch m.Interface().(type) {
	case *pb.PutMemoryRequest, *pb.EraseRequest, *pb.Aliases: // an empty user selects nothing
		return false
	}
	for name, value := range rawjson.Members(data) {
		if name == "user" && string(value) == `""` {
			return true
		}
	}
	return false
}

// errEmptyUser keeps an unset variable in a script from selecting every user.
func errEmptyUser() error { return invalidField("user", "is empty; name a user, or leave it out") }

// decodeCall decodes a RecordCall request, but leaves its input and its tool definitions as text: most of that was sent
// before, and the handler recognizes it. If it returns false, the request must be decoded as any other.
func decodeCall(data []byte, req *pb.RecordCallRequest) bool {
	members, ok := rawjson.SplitObject(data)
	if !ok {
		return false
	}
	var input, tools, parameters, shortened []byte
	for i, m := range members {
		switch {
		case m.Name == "input":
			input, members[i].Value = m.Value, nil
		case m.Name == "tools" && m.Value[0] == '[':
			tools, members[i].Value = m.Value, nil
		case m.Name == "parameters" && bytes.LastIndexByte(m.Value, '{') > 0:
			parameters = m.Value
		case m.Name == "continuation":
			shortened, members[i].Value = cutMember(m.Value, "input")
		}
	}
	if shortened != nil && input != nil {
		return false
	} else if shortened != nil {
		input = shortened
	}
	if protojson.Unmarshal(textfile.QuoteLargeIntegers(rawjson.JoinObject(members)), req) != nil || req.InputJson+req.ToolsJson != "" {
		return false
	}
	req.InputJson, req.ToolsJson = string(input), string(tools)
	if req.OrderJson == "" {
		req.OrderJson = string(parameters)
	}
	return true
}

// cutMember returns a member of a JSON object, or nil, and the object without it.
func cutMember(object []byte, name string) (value, rest []byte) {
	members, ok := rawjson.SplitObject(object)
	i := slices.IndexFunc(members, func(m rawjson.Member) bool { return m.Name == name })
	if !ok || i < 0 {
		return nil, object
	}
	value, members[i].Value = members[i].Value, nil
	return value, rawjson.JoinObject(members)
}

// invalidBody turns the error of a decoder into a refusal, unless it is one or nil.
func invalidBody(format string, err error) error {
	if refused := (*graph.Error)(nil); err == nil || errors.As(err, &refused) {
		return err
	}
	return &graph.Error{Kind: graph.Invalid, Message: strings.ToValidUTF8("the request body is not valid "+format+": "+err.Error(), "?")}
}

// fieldByName finds a field by its own name or its camelCase name, or returns nil.
func fieldByName(d protoreflect.MessageDescriptor, name string) protoreflect.FieldDescriptor {
	if f := d.Fields().ByName(protoreflect.Name(name)); f != nil {
		return f
	}
	return d.Fields().ByJSONName(name)
}

// setQuery sets the fields that query parameters name: `limit=5`, `event_types=A&event_types=B`, `filters[model]=gpt-4o`.
// It puts the time filters and the zone into times instead.
func setQuery(req proto.Message, rawQuery string, times timeTexts) error {
	if rawQuery == "" {
		return nil
	}
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return &graph.Error{Kind: graph.Invalid, Message: "the query string is malformed: " + err.Error()}
	}
	for _, key := range slices.Sorted(maps.Keys(query)) {
		values := query[key]
		switch name := times.nameOf(req.ProtoReflect().Descriptor(), key); {
		case key == "user" && values[0] == "":
			err = errEmptyUser()
		case name == "":
			err = setParameter(req, key, values)
		case len(values) > 1:
			err = invalidField(key, "was given %d times", len(values))
		default:
			times[name] = values[0]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// setParameter sets one field. It checks the name first, because grpc-gateway ignores one that it does not know.
func setParameter(req proto.Message, key string, values []string) error {
	path, entry, isEntry := strings.Cut(key, "[")
	var f protoreflect.FieldDescriptor
	d := req.ProtoReflect().Descriptor()
	for name := range strings.SplitSeq(path, ".") {
		if f != nil {
			d = f.Message()
			isRepeated := f.IsList() || f.IsMap()
			if d == nil || isRepeated || isWellKnown(d) {
				return invalidField(key, "must be written as %s", parameterForm(f))
			}
		}
		f = fieldByName(d, name)
		if f == nil {
			return invalidField(path, "is not a known parameter; %s", knownFields(d))
		}
	}
	entry, closed := strings.CutSuffix(entry, "]")
	switch {
	case !utf8.ValidString(entry) || slices.ContainsFunc(values, func(v string) bool { return !utf8.ValidString(v) }):
		return invalidField(path, "is not valid UTF-8")
	case isEntry != f.IsMap() || isEntry != closed:
		return invalidField(key, "must be written as %s", parameterForm(f))
	case len(values) > 1 && !f.IsList():
		return invalidField(key, "was given %d times", len(values))
	case isEntry:
		values = []string{entry, values[0]} // the parser's form of a map entry, which takes any key
	case isTimestamp(f) && (strings.EqualFold(values[0], "today") || strings.EqualFold(values[0], "yesterday")):
		// The URL of a write takes only these words: expires_at=7d would be a time in the past.
		day, _ := timetext.Parse(values[0], time.Now(), time.UTC)
		values[0] = day.AsTime().Format(time.RFC3339)
	case f.Enum() != nil:
		for i, v := range values {
			values[i] = fullEnumName(f.Enum(), v)
		}
	}
	if runtime.PopulateQueryParameters(req, url.Values{path: values}, &utilities.DoubleArray{}) != nil {
		return invalidField(path, "must be %s", describeValue(f))
	}
	return nil
}

// fullEnumName turns "prompt" into NODE_TYPE_PROMPT. It returns any other text unchanged.
func fullEnumName(e protoreflect.EnumDescriptor, short string) string {
	name := strings.TrimSuffix(string(e.Values().Get(0).Name()), "UNSPECIFIED") + strings.ToUpper(short)
	if e.Values().ByName(protoreflect.Name(name)) == nil {
		return short
	}
	return name
}

func parameterForm(f protoreflect.FieldDescriptor) string {
	if f.IsMap() {
		return string(f.Name()) + "[KEY]=VALUE"
	}
	hasFields := f.Message() != nil && !isWellKnown(f.Message())
	if hasFields && !f.IsList() {
		return string(f.Name()) + ".FIELD=VALUE"
	}
	return string(f.Name()) + "=VALUE"
}

// setVariable sets a string field from the path. The body may repeat the value, but not contradict it.
func setVariable(m protoreflect.Message, v variable) error {
	if !utf8.ValidString(v.value) {
		return invalidField(v.field, "is not valid UTF-8")
	}
	names := strings.Split(v.field, ".")
	for _, name := range names[:len(names)-1] {
		f := fieldByName(m.Descriptor(), name)
		if v.value == "" && !m.Has(f) {
			return nil
		}
		m = m.Mutable(f).Message()
	}
	f := fieldByName(m.Descriptor(), names[len(names)-1])
	if given := m.Get(f).String(); given != "" && given != v.value {
		return invalidField(v.field, "is %.200q in the path but %.200q in the body or query", v.value, given)
	}
	m.Set(f, protoreflect.ValueOfString(v.value))
	return nil
}

// setLastEventID resumes an event stream. EventSource reconnects with its first URL, so the header wins over that.
func setLastEventID(m protoreflect.Message, id string) error {
	if id == "" || fieldByName(m.Descriptor(), cursorField) == nil {
		return nil
	}
	for _, name := range []string{cursorField, fromBeginningField} {
		if f := fieldByName(m.Descriptor(), name); f != nil {
			m.Clear(f)
		}
	}
	return setVariable(m, variable{cursorField, id})
}
