package plugin

import (
	"errors"
	"maps"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// A Caller describes the client and headers of a call. It is the same for all records of the call.
type Caller struct {
	// Name is the address that the call came from, without its port.
	Tenant, Name string
	// Metadata are the headers of the call, without credentials.
	Metadata []sdk.Field
}

// A Record is the subject of one operation.
type Record struct {
	// Message is a Session, Node, Edge or QueryRequest; nil for a deletion, of which only ID is known. Before-hooks may change it.
	Message proto.Message
	// Bindings are the values with which a prompt's template was rendered, if it had one. Before-hooks may change them
	// too.
	Bindings map[string]string
	// Returned is the number of nodes that a query returned, for after-hooks.
	Returned int
	// Imported means that the record keeps its own times and counts, even if a plugin changes it.
	Imported bool
	// Recorded: it is a node of a recorded call, whose texts may exceed the content limit.
	Recorded bool
	// Changed: a plugin has changed it.
	Changed bool
	// ID and Session identify the record of a deletion. Other records have them in Message.
	ID, Session string
}

// Bindings is the name prefix of the fields that show [Record.Bindings].
const Bindings = "variable_bindings."

// data returns the message whose fields plugins see, and its type.
func (r *Record) data() (string, proto.Message) {
	switch m := r.Message.(type) {
	case nil:
		return "", nil
	case *pb.Session:
		return sdk.TypeSession, m
	case *pb.Edge:
		return sdk.TypeEdge, m
	case *pb.QueryRequest:
		return sdk.TypeQuery, m
	case *pb.Node:
		switch d := m.GetNodeData().(type) {
		case *pb.Node_Prompt:
			return sdk.TypePrompt, d.Prompt
		case *pb.Node_Response:
			return sdk.TypeResponse, d.Response
		case *pb.Node_ToolInvocation:
			return sdk.TypeToolInvocation, d.ToolInvocation
		case *pb.Node_Agent:
			return sdk.TypeAgent, d.Agent
		case *pb.Node_Template:
			return sdk.TypeTemplate, d.Template
		case *pb.Node_Session:
			return sdk.TypeSession, d.Session
		}
	}
	panic("plugin: unsupported record type " + string(r.Message.ProtoReflect().Descriptor().FullName()))
}

// identity returns the record's id and its session's id, if it has them.
func (r *Record) identity() (id, session string) {
	switch m := r.Message.(type) {
	case *pb.Session:
		return m.Id, m.Id
	case *pb.Edge:
		return m.Id, ""
	case *pb.QueryRequest:
		return "", m.GetSessionId()
	case *pb.Node:
		if p := m.GetPrompt(); p != nil {
			return m.Id, p.SessionId
		}
		return m.Id, m.SessionId
	}
	return r.ID, r.Session
}

// call builds a plugin's view of the record in the given form. It shares no memory with other calls.
func (s shapes) call(hook sdk.Hook, node string, who *Caller, r *Record, form sdk.Form) (*sdk.Call, error) {
	kind, data := r.data()
	c := &sdk.Call{Hook: hook, Tenant: who.Tenant, Caller: who.Name, Node: node, Type: kind}
	c.ID, c.Session = r.identity()
	c.Metadata = append(c.Metadata, who.Metadata...)
	if data == nil {
		return c, nil
	}
	var err error
	switch form {
	case sdk.FormJSON:
		c.Record, err = protojson.MarshalOptions{UseProtoNames: true}.Marshal(r.Message)
	case sdk.FormProtobuf:
		c.Record, err = proto.Marshal(r.Message)
	default:
		m := data.ProtoReflect()
		c.Fields = s[m.Descriptor().FullName()].show(make([]sdk.Field, 0, fieldsExpected), "", m)
	}
	if len(r.Bindings) > 0 {
		for _, name := range sortedKeys(r.Bindings) {
			c.Fields = append(c.Fields, sdk.Field{Name: Bindings + name, Value: r.Bindings[name]})
		}
	}
	if hook == sdk.AfterQuery {
		c.Fields = append(c.Fields, sdk.Field{Name: returned, Value: strconv.Itoa(r.Returned), Fixed: true})
	}
	return c, err
}

// returned is the name of the field that shows [Record.Returned].
const returned = "nodes_returned"

// fieldsExpected is an upper bound on the fields of a typical record.
const fieldsExpected = 12

// change applies a plugin's changes atomically, and validates the record again.
func (s shapes) change(hook sdk.Hook, r *Record, form sdk.Form, changes []sdk.Change) error {
	if r.Message == nil {
		return errors.New("a deletion has nothing to change")
	}
	next := &Record{Message: proto.Clone(r.Message), Bindings: maps.Clone(r.Bindings)}
	for _, c := range changes {
		if err := s.changeOne(next, form, c); err != nil {
			var field *fieldError
			if c.Name == "" || errors.As(err, &field) {
				return err
			}
			return &fieldError{c.Name, err}
		}
	}
	if err := check(hook, next.Message, r); err != nil {
		kind, _ := r.data()
		return graph.Moved(err, kind+".", "") // plugins know the fields of a node's data by their own names
	}
	if n, ok := r.Message.(*pb.Node); ok {
		n.NodeData = next.Message.(*pb.Node).NodeData // all other fields of a node are fixed
	} else {
		become(r.Message.ProtoReflect(), next.Message.ProtoReflect())
	}
	r.Bindings, r.Changed = next.Bindings, true
	return nil
}

func (s shapes) changeOne(r *Record, form sdk.Form, c sdk.Change) error {
	if c.Name == "" {
		m := r.Message.ProtoReflect()
		return s.of(m).replace(m, form, c.Value)
	}
	if err := valid(c); err != nil {
		return err
	}
	if name, ok := strings.CutPrefix(c.Name, Bindings); ok && r.Bindings != nil {
		r.Bindings[name] = c.Value
		if c.Removed {
			delete(r.Bindings, name)
		}
		return nil
	}
	_, data := r.data()
	m := data.ProtoReflect()
	return s.of(m).change(m, c.Name, c)
}

func (s shapes) of(m protoreflect.Message) shape { return s[m.Descriptor().FullName()] }

// check validates a changed record as if it were new.
func check(hook sdk.Hook, m proto.Message, r *Record) error {
	imported := r.Imported
	switch m := m.(type) {
	case *pb.Session:
		return graph.CheckMetadata("metadata", m.Metadata)
	case *pb.Edge:
		if imported {
			return graph.CheckImportEdge("", m)
		}
		return graph.CheckEdge("", m)
	case *pb.QueryRequest:
		_, err := graph.NewQuery(m)
		return err
	case *pb.Node:
		if r.Recorded {
			return graph.CheckRecorded(m)
		}
		if imported {
			return graph.CheckImport("", m)
		}
		if hook == sdk.BeforeUpdateNode {
			return graph.CheckUpdate("", m)
		}
		return graph.CheckNode("", m)
	}
	return nil
}
