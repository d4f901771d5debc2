package txntest

import (
	"fmt"
	"regexp"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

var generatedID = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}`)

// Writes returns the writes of all commands as text, for comparing two graphs. Generated ids are numbered as they first
// appear. edit may change each node.
func (g *Graph) Writes(edit func(*pb.Node)) (writes []string) {
	numbers := map[string]int{}
	for _, encoded := range g.Commands {
		command := &logpb.Command{}
		if err := proto.Unmarshal(encoded, command); err != nil {
			g.t.Fatal(err)
		}
		for _, w := range command.GetWriteRecords().GetWrites() {
			for _, n := range []*pb.Node{w.GetCreate(), w.GetReplace()} {
				if n != nil {
					edit(n)
				}
			}
			writes = append(writes, generatedID.ReplaceAllStringFunc(prototext.MarshalOptions{}.Format(w), func(id string) string {
				if numbers[id] == 0 {
					numbers[id] = len(numbers) + 1
				}
				return fmt.Sprint("#", numbers[id])
			}))
		}
	}
	return writes
}
