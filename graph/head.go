package graph

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A head is a node's header: the fields that most mutations need. It is parsed without decoding the rest of the node.
type head struct {
	id   string
	typ  pb.NodeType
	time int64 // see Time
	// session is the id of the session that the node belongs to, empty for none.
	session string
	// parent is the id of a response's prompt or a tool invocation's response, and empty for other nodes.
	parent string
}

// headOf returns the header of a decoded node.
func headOf(n *pb.Node) head {
	parent := n.GetResponse().GetPromptId() + n.GetToolInvocation().GetResponseId()
	return head{id: n.GetId(), typ: n.GetType(), time: Time(n), session: n.GetSessionId(), parent: parent}
}

// Field numbers of Node and its nested messages.
const (
	idField        = 1
	typeField      = 2
	createdField   = 3
	promptField    = 10
	responseField  = 11
	toolField      = 12
	sessionIDField = 102

	// In the nested messages.
	parentField    = 2
	timestampField = 4
	toolTimeField  = 10
)

// head parses the header from the stored bytes. The result equals headOf of the decoded node.
func (r NodeRecord) head() (head, error) {
	var h head
	var created int64
	var timed bool
	var inner error
	err := eachField(r.Wire, func(n protowire.Number, number uint64, body []byte) {
		var err error
		switch n {
		case idField:
			h.id = string(body)
		case typeField:
			h.typ = pb.NodeType(number)
		case sessionIDField:
			h.session = string(body)
		case createdField:
			created, err = nanosOf(body)
		case promptField, responseField, toolField:
			timed = true
			h.parent, h.time, err = dataOf(n, body)
		}
		if err != nil {
			inner = err
		}
	})
	if err == nil {
		err = inner
	}
	if err != nil {
		return head{}, fmt.Errorf("node at position %d: %w", r.Position, err)
	}
	if !timed {
		h.time = created
	}
	return h, nil
}

// dataOf parses the parent id and timestamp of an encoded prompt, response or tool invocation.
func dataOf(data protowire.Number, body []byte) (parent string, at int64, err error) {
	timestamp := protowire.Number(timestampField)
	if data == toolField {
		timestamp = toolTimeField
	}
	var inner error
	err = eachField(body, func(n protowire.Number, _ uint64, body []byte) {
		switch {
		case n == timestamp:
			if at, err = nanosOf(body); err != nil {
				inner = err
			}
		case n == parentField && data != promptField:
			parent = string(body)
		}
	})
	if err == nil {
		err = inner
	}
	return parent, at, err
}

// nanosOf converts an encoded timestamp to Unix nanoseconds.
func nanosOf(body []byte) (ns int64, err error) {
	err = eachField(body, func(n protowire.Number, number uint64, _ []byte) {
		switch n {
		case 1:
			ns += int64(number) * int64(time.Second)
		case 2:
			ns += int64(int32(number))
		}
	})
	return ns, err
}

// eachField visits the fields of an encoded message. It sets number for a varint and body for a length-delimited field.
func eachField(b []byte, visit func(n protowire.Number, number uint64, body []byte)) error {
	for len(b) > 0 {
		n, typ, size := protowire.ConsumeTag(b)
		if size < 0 {
			return protowire.ParseError(size)
		}
		b = b[size:]
		var number uint64
		var body []byte
		switch typ {
		case protowire.VarintType:
			number, size = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			body, size = protowire.ConsumeBytes(b)
		default:
			size = protowire.ConsumeFieldValue(n, typ, b)
		}
		if size < 0 {
			return protowire.ParseError(size)
		}
		visit(n, number, body)
		b = b[size:]
	}
	return nil
}
