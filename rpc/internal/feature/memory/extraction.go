package memory

import (
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// OwnText returns a prompt without the texts that its call recalled, which an application may have pasted in its own format.
func OwnText(st *txn.Snapshot, prompt *pb.Node) (string, error) {
	copies := recorded.NewCopies(st.Graph, st.Digester())
	text := ownText(copies, prompt)
	return text, copies.Err
}

// ownText is OwnText with a cache. A resent copy has no call, so those of its originals count.
func ownText(copies *recorded.Copies, prompt *pb.Node) string {
	const minPastedBytes = 12 // a shorter text may be there by chance
	text := textOf(prompt)
	for _, sent := range append([]*pb.Node{prompt}, copies.Originals(prompt)...) {
		for _, id := range stored.Call(copies.FirstAnswer(sent)).GetMemoryIds() { // later answers saw the same text
			if pasted := textOf(copies.Node(id)); len(pasted) >= minPastedBytes && id != prompt.Id {
				text = strings.ReplaceAll(text, pasted, "")
			}
		}
	}
	return strings.TrimSpace(text)
}

// isTurn reports whether a prompt or a response is part of a conversation. The output of extraction is not, because it
// includes the facts that were rejected.
func isTurn(n *pb.Node) bool { return !stored.IsAside(stored.Call(n)) }
