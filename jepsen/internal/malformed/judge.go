package malformed

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/rawcall"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
)

const (
	// maxBody is the size limit of a message. gRPC itself rejects larger ones, without error details.
	maxBody = 4 << 20
	// maxErrorBytes bounds the message of an error, because it travels in a header.
	maxErrorBytes = 4 << 10
	// undecodable is the prefix of the error for bytes in which no single field is at fault.
	undecodable = "the request is not a valid protobuf message"
)

// judge returns what is wrong with an answer, or nil. A hurried call may exceed its deadline.
func judge(m method, bodies [][]byte, hurried bool, a answer) error {
	code := a.code()
	if (hurried || m.waits()) && code == codes.DeadlineExceeded {
		return nil // the client library may have generated it
	}
	if !rawcall.Precise(code) {
		return fmt.Errorf("%v does not say what is wrong", code)
	}
	large := slices.ContainsFunc(bodies, func(b []byte) bool { return len(b) > maxBody })
	if large && code == codes.ResourceExhausted {
		return nil
	}
	// The tenant of a stream is checked before its first message is read.
	isStream := m.desc.IsStreamingServer() || m.desc.IsStreamingClient()
	isUnread := isStream && receive.Detail[errdetails.ResourceInfo](status.Convert(a.err)).GetResourceType() == "tenant"
	isUndecodable := len(bodies) == 1 && proto.Unmarshal(bodies[0], newMessage(m.input)) != nil
	if isUndecodable && !isUnread && code != codes.InvalidArgument {
		return errors.New("bytes that do not decode are not refused as INVALID_ARGUMENT")
	}
	for _, key := range []string{"memory-graph-revision", "memory-graph-lineage"} {
		if len(a.replyMetadata.Get(key)) == 0 {
			return fmt.Errorf("the reply has no header %s", key)
		}
	}
	if code == codes.OK {
		return nil
	}
	return judgeDetails(m, status.Convert(a.err))
}

func judgeDetails(m method, s *status.Status) error {
	info, retry := receive.Detail[errdetails.ErrorInfo](s), receive.Detail[errdetails.RetryInfo](s) != nil
	var fields []string
	for _, v := range receive.Detail[errdetails.BadRequest](s).GetFieldViolations() {
		fields = append(fields, v.GetField())
	}
	switch {
	case info.GetDomain() != "memory-graph" || info.GetReason() == "":
		return fmt.Errorf("%v has no reason: %v", s.Code(), s.Details())
	case len(s.Message()) == 0 || len(s.Message()) > maxErrorBytes:
		return fmt.Errorf("its message has %d bytes", len(s.Message()))
	case info.GetReason() == "OVERLOADED" && !retry:
		return errors.New("OVERLOADED does not say when to retry")
	case s.Code() != codes.InvalidArgument, strings.HasPrefix(s.Message(), undecodable):
		return nil
	case len(fields) == 0:
		return errors.New("INVALID_ARGUMENT names no field")
	}
	for _, field := range fields {
		if !slices.Contains(names, field) && !m.hasField(field) {
			return fmt.Errorf("field %q is none of %s", field, m.input.FullName())
		}
	}
	return nil
}

// Released errors of these methods name a group of fields, or leave out the beginning of a path.
var (
	fieldGroups     = map[string]string{"Dataset/AddItems": "request", "Plugin/Install": "module", "Score/Put": "target", "Score/Batch": "target"}
	omittedPrefixes = map[string][]string{"Dataset/AddItems": {"calls.", "traces."}, "Dataset/PutRun": {"run."}, "Erasure/Preview": {"erasure."}}
)

// hasField reports whether a violation names a part of the request.
func (m method) hasField(path string) bool {
	if group, ok := fieldGroups[m.name()]; ok && strings.HasSuffix(path, group) {
		return true
	}
	below := func(prefix string) bool { return inMessage(m.input, prefix+path) }
	return below("") || slices.ContainsFunc(omittedPrefixes[m.name()], below)
}

// inMessage reports whether a path names a field of a message, an element of a list or an entry of a map.
func inMessage(d protoreflect.MessageDescriptor, path string) bool {
	if d.ParentFile().Path() == "google/protobuf/struct.proto" { // the path continues in the JSON value
		return true
	}
	end := strings.IndexAny(path, ".[")
	if end < 0 {
		end = len(path)
	}
	if d.Oneofs().ByName(protoreflect.Name(path)) != nil {
		return true
	}
	f := d.Fields().ByName(protoreflect.Name(path[:end]))
	rest := path[end:]
	switch {
	case f == nil:
		return false
	case rest == "" || f.IsMap(): // the key of a map may have dots and brackets
		return true
	case f.IsList() && rest[0] == '[':
		closing := strings.IndexByte(rest, ']')
		if closing < 0 {
			return false
		}
		rest = rest[closing+1:]
	}
	switch {
	case rest == "":
		return true
	case f.Message() == nil:
		return strings.HasSuffix(string(f.Name()), "json")
	}
	return inMessage(f.Message(), strings.TrimPrefix(rest, "."))
}
