//go:build !wasip1

package store

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Losses describes what a salvage could not copy.
type Losses struct {
	// Records lists the affected sessions, and the lost records outside sessions.
	Records []Loss `json:"records"`
	// Warnings name the settings and safeguards that may be lost. If there is one, no job should delete data.
	Warnings []string `json:"warnings"`
	// Events counts the events that were trimmed from the feed, because they are unreadable or precede one that is.
	Events uint64 `json:"trimmed_events"`
	// Incomplete is true if anything is lost besides events, indexes and derived rows.
	Incomplete bool `json:"incomplete"`
	// AuditBroken is true if rows of the audit log may be lost.
	AuditBroken bool `json:"-"`
	// NodeIDs holds the ids of each tenant's lost nodes, as far as they are known.
	NodeIDs map[graph.Tenant]map[string]bool `json:"-"`
}

// Loss is a session or another record that a salvage could not copy whole.
type Loss struct {
	Tenant string `json:"tenant"`
	// Type is the node type in lower case, such as session or memory. ID is empty if it is lost too.
	Type string `json:"type"`
	ID   string `json:"id"`
	// State is lost, partial, or held: the salvage placed a legal hold on the session, because it may have had one.
	State string `json:"state"`
}

// Warn adds a warning, unless it is there already.
func (l *Losses) Warn(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if !slices.Contains(l.Warnings, text) {
		l.Warnings = append(l.Warnings, text)
	}
}

func (g *graphCopy) report(t pb.NodeType, id, state string) {
	name := strings.ToLower(strings.TrimPrefix(t.String(), "NODE_TYPE_"))
	g.losses.Records = append(g.losses.Records, Loss{Tenant: g.name, Type: name, ID: id, State: state})
}

// lostMembers reports whether a session may have lost nodes or edges: its old counters are lost or differ from the new.
func (g *graphCopy) lostMembers(at graph.Position) (bool, error) {
	if !g.mayHaveLost(kindNode) && !g.mayHaveLost(kindEdge) {
		return false, nil
	}
	key := touchingKey(g.tenant, at)
	oldEdges, oldErr := g.old.counter(key)
	newEdges, newErr := g.tx().counter(key)
	counterLost := oldEdges == 0 && g.gaps.mayHold(key)
	if err := errors.Join(oldErr, newErr); err != nil {
		return false, err
	}
	oldNodes, oldErr := g.old.CountNodes(at, 0)
	newNodes, newErr := g.tx().Unhidden().CountNodes(at, 0)
	return counterLost || oldEdges != newEdges || oldNodes != newNodes, errors.Join(oldErr, newErr)
}

// lostNode is what the indexes still have of a lost node.
type lostNode struct {
	id        string
	typ       pb.NodeType
	inSession bool
}

// reportLostNodes names the lost sessions and the lost nodes outside sessions.
func (g *graphCopy) reportLostNodes() error {
	if !g.mayHaveLost(kindNode) {
		return nil
	}
	lost, err := g.lostNodes()
	if err != nil {
		return err
	}
	ids := map[string]bool{}
	g.losses.NodeIDs[g.tenant] = ids
	for _, at := range slices.Sorted(maps.Keys(lost)) {
		n := lost[at]
		ids[n.id] = n.id != ""
		if g.creations[n.id] != nil {
			continue
		}
		if isSession(n.typ) || !n.inSession {
			g.report(n.typ, n.id, "lost")
		}
		if n.typ == pb.NodeType_NODE_TYPE_FORGOTTEN || n.typ == pb.NodeType_NODE_TYPE_QUARANTINE {
			g.losses.Warn("tenant %s lost tombstones of memories or source quarantines: what they blocked may return", g.name)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(g.creations)) {
		g.report(pb.NodeType_NODE_TYPE_SESSION, id, "lost")
	}
	if g.mayHaveLost(kindTime) {
		g.losses.Warn("tenant %s may have lost records that cannot be named, including holds, tombstones and quarantines", g.name)
	}
	return nil
}

// lostNodes finds the entries of the old indexes that lead to no node.
func (g *graphCopy) lostNodes() (map[graph.Position]lostNode, error) {
	lost := map[graph.Position]lostNode{}
	for _, kind := range []byte{kindTime, kindSession} {
		err := g.each(tenantKey(g.tenant, kind, 0), func(key, _ []byte) error {
			entry := key[len(key)-1-placeBytes:]
			at := parsePlace(entry[1:]).Position
			missing, err := g.isLost(at)
			if missing {
				lost[at] = lostNode{typ: pb.NodeType(entry[0]), inSession: kind == kindSession}
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return lost, g.each(tenantKey(g.tenant, kindNodeID, 0), func(key, value []byte) error {
		position, err := decodeNumber(value)
		if err != nil {
			return err
		}
		at := graph.Position(position)
		missing, err := g.isLost(at)
		if missing {
			n := lost[at]
			n.id = parseID(key[tenantPrefixBytes:])
			lost[at] = n
		}
		return err
	})
}

func (g *graphCopy) isLost(at graph.Position) (bool, error) {
	if !g.gaps.mayHold(positionKey(g.tenant, kindNode, at)) {
		return false, nil
	}
	ok, err := g.has(at)
	return !ok, err
}

// parseID reverses appendID.
func parseID(b []byte) string {
	if b[0] == idUUID {
		return unpackUUID(b[1:])
	}
	return string(bytes.ReplaceAll(b[1:len(b)-2], []byte{0x00, 0xff}, []byte{0x00}))
}
