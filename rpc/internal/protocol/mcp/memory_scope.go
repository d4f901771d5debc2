package mcp

// This file keeps the memory tools within their connection's scope, and within the server's rule for what a model may
// get. The server decides both, because metadata may be masked.

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// The reasons of a [pb.RecallRestriction].
const (
	notFound   = "not_found"
	outOfScope = "out_of_scope"
	withheld   = "withheld"
	superseded = "superseded"
)

// errNotInScope is the same for a node that is missing and for another user's.
var errNotInScope = errors.New("NotFound: nothing in the scope of this connection has this id or key")

// restrictions has the nodes that a model may not get as they are, by id.
type restrictions map[string]*pb.RecallRestriction

// allows reports whether a model may get a node, if need be with a mark or another text.
func (r restrictions) allows(id string) bool {
	reason := r[id].GetReason()
	return reason == "" || reason == superseded
}

// textFor returns the text of a restriction, which may be nil, or else the stored one.
func textFor(r *pb.RecallRestriction, stored string) string {
	if r != nil && r.Text != nil {
		return *r.Text
	}
	return stored
}

// CheckUser refuses metadata with a user that comes from an unset variable.
func (c *Client) CheckUser() error {
	for _, key := range subject.UserKeys() {
		value, has := c.Metadata[key]
		if has && value == "" {
			return fmt.Errorf("the metadata %s is empty; name the user, or leave the entry out", key)
		}
		if subject.IsUnset(value) {
			return fmt.Errorf("the metadata %s is %q, which is the text of an unset variable; name the user", key, value)
		}
	}
	return nil
}

// user returns the user of the connection, or "".
func (c *Client) user() string {
	for _, key := range subject.UserKeys() {
		if user := c.Metadata[key]; user != "" {
			return user
		}
	}
	return ""
}

// userOfSessions returns the user whose sessions an argument may select. A namespace alone has no user's sessions, and
// no argument widens it.
func (c *Client) userOfSessions(argument string) string {
	if len(c.Namespace) > 0 && len(c.Metadata) == 0 {
		return ""
	}
	return argument
}

// restrictions checks up to maxBatch nodes. user is a tool's argument, and may be empty.
func (c *Client) restrictions(ctx context.Context, user string, ids []string) (restrictions, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	reply, err := c.memories().CheckRecall(ctx, &pb.CheckRecallRequest{NodeIds: ids, Namespace: c.Namespace, Metadata: c.Metadata, User: user})
	return reply.GetRestrictions(), err
}

// graphRestrictions is like restrictions for the memories of the knowledge graph. Connections without a namespace have
// one graph, whose parts without a user they share.
func (c *Client) graphRestrictions(ctx context.Context, ids []string) (restrictions, error) {
	restricted, err := c.restrictions(ctx, "", ids)
	if err != nil || len(c.Namespace) > 0 || len(c.Metadata) == 0 {
		return restricted, err
	}
	others := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return restricted[id].GetReason() != outOfScope })
	ofNobody, err := (&Client{Conn: c.Conn}).restrictions(ctx, "", others)
	for _, id := range others {
		restricted[id] = ofNobody[id]
	}
	return restricted, err
}

// checkInScope refuses to act on nodes outside the scope. It skips empty ids. A connection without a scope may act for
// any user.
func (c *Client) checkInScope(ctx context.Context, ids ...string) error {
	if len(c.Namespace)+len(c.Metadata) == 0 {
		return nil
	}
	restricted, err := c.restrictions(ctx, "", slices.DeleteFunc(ids, func(id string) bool { return id == "" }))
	for _, r := range restricted {
		if r.Reason == outOfScope || r.Reason == notFound {
			return errNotInScope
		}
	}
	return err
}

func idsOf[N interface{ GetId() string }](nodes []N) []string {
	return keysOf(nodes, func(n N) string { return n.GetId() })
}
