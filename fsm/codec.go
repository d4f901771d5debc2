package fsm

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// An entry is `version u8 | codec u8 | body`, where body is a logpb.Entry. Every future release must decode it.
const (
	entryVersion  = 1
	codecPlain    = 0
	entryEnvelope = 2
)

// EncodeEntry packs stamped commands into the data of one log entry.
func EncodeEntry(commands []*logpb.Stamped) ([]byte, error) {
	b := append(make([]byte, 0, 256), entryVersion, codecPlain)
	return proto.MarshalOptions{}.MarshalAppend(b, &logpb.Entry{Commands: commands})
}

// DecodeEntry unpacks the data of a log entry.
func DecodeEntry(data []byte) ([]*logpb.Stamped, error) {
	if len(data) < entryEnvelope {
		return nil, fmt.Errorf("log entry of %d bytes is too short", len(data))
	}
	if data[0] != entryVersion {
		return nil, fmt.Errorf("log entry version %d is newer than this release, which supports %d", data[0], entryVersion)
	}
	if data[1] != codecPlain {
		return nil, fmt.Errorf("log entry codec %d is not supported by this release", data[1])
	}
	var e logpb.Entry
	if err := proto.Unmarshal(data[entryEnvelope:], &e); err != nil {
		return nil, fmt.Errorf("log entry: %w", err)
	}
	return e.Commands, nil
}

// EncodeCommand encodes a command for a proposal. It runs the same checks as DecodeCommand, so every replica can decode
// the result.
func EncodeCommand(c *logpb.Command) ([]byte, error) {
	if err := checkCommand(c); err != nil {
		return nil, err
	}
	return graph.Marshal(c)
}

// DecodeCommand is the inverse of EncodeCommand. It refuses a command that this release cannot apply.
func DecodeCommand(b []byte) (*logpb.Command, error) {
	c := &logpb.Command{}
	if err := graph.Unmarshal(b, c); err != nil {
		return nil, fmt.Errorf("command: %w", err)
	}
	if err := checkCommand(c); err != nil {
		return nil, err
	}
	return c, nil
}

// checkCommand refuses a command that this release cannot apply.
func checkCommand(c *logpb.Command) error {
	if n := len(c.RequestId); n != 0 && n != RequestIDBytes {
		return fmt.Errorf("command: request id of %d bytes, want %d", n, RequestIDBytes)
	}
	if c.Operation == nil && !isProbe(c) {
		return errors.New("command: no operation that this release supports")
	}
	level := max(c.GetRaiseFeatureLevel().GetLevel(), c.GetBootstrap().GetFeatureLevel())
	if level > FeatureLevel {
		return fmt.Errorf("command: feature level %d is newer than this release, which supports %d", level, FeatureLevel)
	}
	return nil
}

// fieldRequestID is the number of request_id in a command.
const fieldRequestID = 2

// Repeatable reports whether an encoded command has a request id. Such a command takes effect once, however often it is
// proposed within the lifetime of its idempotency record.
func Repeatable(command []byte) bool {
	for len(command) > 0 {
		number, kind, n := protowire.ConsumeTag(command)
		if n < 0 || number > fieldRequestID { // fields are encoded in ascending order
			return false
		}
		command = command[n:]
		if number == fieldRequestID && kind == protowire.BytesType {
			id, n := protowire.ConsumeBytes(command)
			return n > 0 && len(id) == RequestIDBytes
		}
		n = protowire.ConsumeFieldValue(number, kind, command)
		if n < 0 {
			return false
		}
		command = command[n:]
	}
	return false
}
