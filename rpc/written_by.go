package rpc

import (
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/auth"
)

// credentialID returns the id of the caller's credential as it is stored.
func credentialID(c *call) string { return limitText(c.identity.CredentialID) }

// limitText cuts a text to what a stored name may hold.
func limitText(s string) string { return strings.ToValidUTF8(s[:min(len(s), graph.MaxNameBytes)], "") }

// isAnonymous reports whether a caller was let in without a credential, because the server has none.
func isAnonymous(c *call) bool { return c.identity.CredentialID == "" && c.identity.Role != auth.None }

// dropForgedWriters removes written_by from the records of an import unless the caller is an operator. Apply gives a
// record without one the caller's credential, and overwrites the field in every other command.
func dropForgedWriters(c *call, req *pb.ImportRequest) {
	if c.identity.Role == auth.Operator {
		return
	}
	for _, n := range req.Nodes {
		n.WrittenBy = ""
		if s := n.GetSession(); s != nil {
			s.WrittenBy = ""
		}
	}
	for _, e := range req.Edges {
		e.WrittenBy = ""
	}
}

// writtenByBytes is what written_by adds to each record in the reply to a command.
func writtenByBytes(c *logpb.Command) int {
	const tagAndLength = 4
	if c.CredentialId == "" {
		return 0
	}
	return tagAndLength + len(c.CredentialId)
}
