package gossip

import (
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// MaxMetadataBytes is the maximum size of a node's encoded metadata.
const MaxMetadataBytes = 512

// Role is a node's intended role in the cluster.
type Role uint8

// The roles. An unknown role from a later release keeps its numeric value when decoded.
const (
	// Voter votes as soon as it has caught up.
	Voter Role = iota + 1
	// Reader is a read replica: it follows and never votes.
	Reader
	// Removed marks a node that an operator removed. It is not readmitted.
	Removed
)

func (r Role) String() string {
	switch r {
	case Voter:
		return "voter"
	case Reader:
		return "reader"
	case Removed:
		return "removed"
	default:
		return fmt.Sprintf("role %d", uint8(r))
	}
}

// Metadata is what a node advertises about itself.
type Metadata struct {
	// ClusterID is empty until the node joins a cluster.
	ClusterID string
	// PeerAddr is the host:port for other nodes, and APIAddr the one for clients. APIAddr may be empty.
	PeerAddr, APIAddr string
	Role              Role
	// Version is the node's release.
	Version string
	// MinFeature and MaxFeature are the range of feature levels that the node supports.
	MinFeature, MaxFeature uint32
	// Expect is the number of nodes required to bootstrap a cluster, or 0 if the node will not bootstrap one.
	Expect int
	// Founded is true if the node has a Raft configuration or data.
	Founded bool
}

// State is a node's liveness, as seen by this node.
type State uint8

// The states.
const (
	// Alive means that the node has responded recently.
	Alive State = iota + 1
	// Left means that the node announced its departure.
	Left
	// Dead means that the node stopped responding.
	Dead
)

func (s State) String() string {
	return [...]string{"unknown", "alive", "left", "dead"}[min(s, Dead)]
}

// Member is a node discovered through gossip.
type Member struct {
	NodeID string
	Metadata
	// GossipAddr is the node's gossip address, as IP:port.
	GossipAddr string
	State      State
	// Since is the local time at which the node entered this state.
	Since time.Time
	// Leaving is true if the node has announced that it is about to leave.
	Leaving bool
}

// Encoded metadata is a version byte followed by fields in the protobuf wire format. Unknown fields are skipped and
// zero values are omitted. Field numbers are never reused.
const (
	metadataVersion = 1

	clusterField  protowire.Number = 1
	peerField     protowire.Number = 2
	apiField      protowire.Number = 3
	roleField     protowire.Number = 4
	versionField  protowire.Number = 5
	minField      protowire.Number = 6
	maxField      protowire.Number = 7
	expectField   protowire.Number = 8
	foundedField  protowire.Number = 9
	leavingField  protowire.Number = 10
	maxExpectBits                  = 16
)

// announcement is metadata as it is sent.
type announcement struct {
	Metadata
	// leaving marks the node's coming departure as deliberate, not a failure.
	leaving bool
}

var errMetadata = errors.New("node metadata")

func (a announcement) encode() ([]byte, error) {
	out := []byte{metadataVersion}
	text := func(n protowire.Number, s string) {
		if s != "" {
			out = protowire.AppendString(protowire.AppendTag(out, n, protowire.BytesType), s)
		}
	}
	number := func(n protowire.Number, v uint64) {
		if v != 0 {
			out = protowire.AppendVarint(protowire.AppendTag(out, n, protowire.VarintType), v)
		}
	}
	if a.Expect < 0 || a.Expect >= 1<<maxExpectBits {
		return nil, fmt.Errorf("%w: it expects %d nodes", errMetadata, a.Expect)
	}
	text(clusterField, a.ClusterID)
	text(peerField, a.PeerAddr)
	text(apiField, a.APIAddr)
	number(roleField, uint64(a.Role))
	text(versionField, a.Version)
	number(minField, uint64(a.MinFeature))
	number(maxField, uint64(a.MaxFeature))
	number(expectField, uint64(a.Expect))
	number(foundedField, protowire.EncodeBool(a.Founded))
	number(leavingField, protowire.EncodeBool(a.leaving))
	if len(out) > MaxMetadataBytes {
		return nil, fmt.Errorf("%w: it has %d bytes, at most %d: give the node shorter addresses", errMetadata, len(out), MaxMetadataBytes)
	}
	return out, nil
}

func decode(data []byte) (announcement, error) {
	var a announcement
	if len(data) == 0 || len(data) > MaxMetadataBytes {
		return a, fmt.Errorf("%w: it has %d bytes, want 1 to %d", errMetadata, len(data), MaxMetadataBytes)
	}
	if data[0] != metadataVersion {
		return a, fmt.Errorf("%w: it has version %d, this node supports %d", errMetadata, data[0], metadataVersion)
	}
	for data = data[1:]; len(data) > 0; {
		field, kind, n := protowire.ConsumeTag(data)
		if n < 0 {
			return a, fmt.Errorf("%w: %w", errMetadata, protowire.ParseError(n))
		}
		data = data[n:]
		n = a.consume(field, kind, data)
		if n < 0 {
			return a, fmt.Errorf("%w: field %d: %w", errMetadata, field, protowire.ParseError(n))
		}
		data = data[n:]
	}
	for _, s := range []string{a.ClusterID, a.PeerAddr, a.APIAddr, a.Version} {
		if !utf8.ValidString(s) {
			return a, fmt.Errorf("%w: %q is not valid text", errMetadata, s)
		}
	}
	return a, nil
}

// consume decodes one field value and returns its length, or a negative number if it is malformed.
func (a *announcement) consume(field protowire.Number, kind protowire.Type, data []byte) int {
	texts := map[protowire.Number]*string{clusterField: &a.ClusterID, peerField: &a.PeerAddr, apiField: &a.APIAddr, versionField: &a.Version}
	if to, ok := texts[field]; ok && kind == protowire.BytesType {
		s, n := protowire.ConsumeString(data)
		*to = s
		return n
	}
	if kind != protowire.VarintType {
		return protowire.ConsumeFieldValue(field, kind, data)
	}
	v, n := protowire.ConsumeVarint(data)
	switch field {
	case roleField:
		a.Role = Role(min(v, 0xff))
	case minField:
		a.MinFeature = uint32(min(v, 0xffffffff))
	case maxField:
		a.MaxFeature = uint32(min(v, 0xffffffff))
	case expectField:
		a.Expect = int(min(v, 1<<maxExpectBits-1))
	case foundedField:
		a.Founded = protowire.DecodeBool(v)
	case leavingField:
		a.leaving = protowire.DecodeBool(v)
	}
	return n
}
