package rpc

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// A token is opaque to callers. It is the base64url encoding of: version (u8), lineage (u32), tenant (u32), a hash of
// the request (16 bytes), the cursor (16 bytes) and a MAC (16 bytes). The MAC prevents forged cursors.
const (
	tokenVersion  = 1
	tokenPartSize = 16
	selectionAt   = 1 + 4 + 4
	tokenSize     = selectionAt + 3*tokenPartSize
	tokenField    = "page_token"
)

// A tokenCodec signs and verifies the tokens of one request of one tenant.
type tokenCodec struct {
	system    store.System
	tenant    graph.Tenant
	selection [tokenPartSize]byte
	field     string
}

// pageTokens returns the codec for a request. selection is the request without the fields that may differ between
// pages.
func (st *readState) pageTokens(ctx context.Context, selection proto.Message) tokenCodec {
	t := tokenCodec{system: st.System(), tenant: tenantOf(ctx), field: tokenField}
	h := sha256.New()
	h.Write([]byte(selection.ProtoReflect().Descriptor().FullName() + "\x00"))
	h.Write(graph.Encode(selection))
	copy(t.selection[:], h.Sum(nil))
	return t
}

// token returns the token for a cursor, "" for nil.
func (t tokenCodec) token(p *graph.Place) string {
	if p == nil {
		return ""
	}
	return t.sign(uint64(p.Time), uint64(p.Position))
}

// cursor returns the cursor in a token, nil for "".
func (t tokenCodec) cursor(token string) (*graph.Place, error) {
	if token == "" {
		return nil, nil
	}
	time, position, err := t.verify(token)
	if err != nil {
		return nil, err
	}
	return &graph.Place{Time: int64(time), Position: graph.Position(position)}, nil
}

// sign returns a token that holds two numbers.
func (t tokenCodec) sign(a, b uint64) string {
	raw := make([]byte, 0, tokenSize)
	raw = append(raw, tokenVersion)
	raw = binary.BigEndian.AppendUint32(raw, t.system.Lineage)
	raw = binary.BigEndian.AppendUint32(raw, uint32(t.tenant))
	raw = append(raw, t.selection[:]...)
	raw = binary.BigEndian.AppendUint64(raw, a)
	raw = binary.BigEndian.AppendUint64(raw, b)
	return base64.RawURLEncoding.EncodeToString(append(raw, t.mac(raw)...))
}

// mac covers the whole token, including the lineage, because a restored graph has the same key.
func (t tokenCodec) mac(raw []byte) []byte {
	h := hmac.New(sha256.New, t.system.Key[:])
	h.Write([]byte("token"))
	h.Write(raw)
	return h.Sum(nil)[:tokenPartSize]
}

// decode checks the encoding, the size and the version of a token, but not its MAC.
func (t tokenCodec) decode(token string) ([]byte, error) {
	raw, err := base64.RawURLEncoding.Strict().DecodeString(token)
	if err != nil || len(raw) != tokenSize || raw[0] != tokenVersion {
		return nil, graph.Invalidf(t.field, "is not a token that this server issued")
	}
	return raw, nil
}

// peek returns the request hash in a token, unverified.
func (t tokenCodec) peek(token string) (selection [tokenPartSize]byte, err error) {
	raw, err := t.decode(token)
	if err == nil {
		selection = [tokenPartSize]byte(raw[selectionAt:])
	}
	return selection, err
}

// verify checks a token and returns its two numbers.
func (t tokenCodec) verify(token string) (a, b uint64, err error) {
	raw, err := t.decode(token)
	if err != nil {
		return 0, 0, err
	}
	if lineage := binary.BigEndian.Uint32(raw[1:]); lineage != t.system.Lineage {
		return 0, 0, lineageChanged(t.field, lineage, t.system.Lineage)
	}
	signed := raw[:tokenSize-tokenPartSize]
	if !hmac.Equal(t.mac(signed), raw[len(signed):]) {
		return 0, 0, graph.Invalidf(t.field, "is not a token that this server issued")
	}
	if graph.Tenant(binary.BigEndian.Uint32(raw[5:])) != t.tenant || [tokenPartSize]byte(raw[selectionAt:]) != t.selection {
		return 0, 0, graph.Invalidf(t.field, "belongs to another request")
	}
	cursor := signed[len(signed)-tokenPartSize:]
	return binary.BigEndian.Uint64(cursor), binary.BigEndian.Uint64(cursor[8:]), nil
}

// lineageChanged refuses a token or event id from before a restore or recovery (docs/DECISIONS.md, D5).
func lineageChanged(field string, given, current uint32) error {
	return &metadataError{
		err: &graph.Error{Kind: graph.Precondition, Field: field, Reason: graph.ReasonLineage, Message: field + ": belongs to lineage " +
			formatLineage(given) + ", but the graph has since been restored or recovered and has lineage " + formatLineage(current)},
		metadata: map[string]string{"lineage": formatLineage(current)},
	}
}
