package malformed

import (
	"context"
	_ "embed"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

//go:embed requests.txt
var requestsText string

// An example is a valid request of requests.txt. It has a capture if it creates a part of the fixture.
type example struct{ method, json, capture string }

var examples = sync.OnceValue(func() (all []example) {
	for _, line := range strings.Split(requestsText, "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		line, capture, _ := strings.Cut(line, " -> ")
		head, json, _ := strings.Cut(line, " ")
		service, names, _ := strings.Cut(head, "/")
		for _, name := range strings.Split(names, ",") {
			all = append(all, example{method: service + "/" + name, json: json, capture: capture})
		}
	}
	return all
})

// examples returns the valid requests of a method.
func (m method) examples() []example {
	own := slices.DeleteFunc(slices.Clone(examples()), func(e example) bool { return e.method != m.name() })
	if len(own) == 0 {
		return []example{{json: "{}"}}
	}
	return own
}

// A fixture has the ids of one record of each kind, by their variables in requests.txt.
type fixture map[string]string

func newFixture(ctx context.Context, conn *grpc.ClientConn) (fixture, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	name := fmt.Appendf(nil, "n%015x", rand.Uint64()>>4)
	f := fixture{"name": string(name), "hex": hex.EncodeToString(name), "trace": base64.StdEncoding.EncodeToString(name)}
	for _, e := range examples() {
		if e.capture == "" {
			continue
		}
		m := methodNamed(e.method)
		reply := newMessage(m.desc.Output())
		if err := conn.Invoke(ctx, m.path, f.request(m, e), reply); err != nil {
			return nil, fmt.Errorf("create the fixture with %s: %w", e.method, err)
		}
		if variable, field, ok := strings.Cut(e.capture, "="); ok {
			f[variable] = reply.ProtoReflect().Get(m.desc.Output().Fields().ByName(protoreflect.Name(field))).String()
		}
	}
	return f, nil
}

// all returns the ids in a fixed order.
func (f fixture) all() (ids []string) {
	for _, variable := range slices.Sorted(maps.Keys(f)) {
		ids = append(ids, f[variable])
	}
	return ids
}

// request returns an example with the fixture's ids.
func (f fixture) request(m method, e example) proto.Message {
	text := os.Expand(e.json, func(variable string) string {
		switch variable {
		case "now":
			return fmt.Sprint(time.Now().UnixNano())
		case "span":
			return base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%08x", rand.Uint32()))
		}
		return f[variable]
	})
	request := newMessage(m.input)
	if err := protojson.Unmarshal([]byte(text), request); err != nil {
		panic(fmt.Sprintf("requests.txt, %s: %v", m.name(), err))
	}
	return request
}

func newMessage(d protoreflect.MessageDescriptor) proto.Message {
	kind, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	if err != nil {
		panic(err) // the descriptors come from the same registry
	}
	return kind.New().Interface()
}
