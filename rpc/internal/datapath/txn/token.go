package txn

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// A token is opaque to callers. It is the base64url encoding of: version (u8), lineage (u32), tenant (u32), a hash of
// the request (16 bytes), the cursor (16 bytes) and a MAC (16 bytes). The MAC prevents forged cursors.
const (
	tokenVersion  = 1
	TokenPartSize = 16
	selectionAt   = 1 + 4 + 4
	tokenSize     = selectionAt + 3*TokenPartSize
	tokenField    = "page_token"
)

// A Tokens signs and verifies the tokens of one request of one tenant.
type Tokens struct {
	System store.System
	Tenant graph.Tenant
	// Selection is the hash of the request, and Field the name of the token in it.
	Selection [TokenPartSize]byte
	Field     string
}

// unboundFields may differ between the pages of a list. The times are among them because a client that counts back from
// now, as in "7d", sends other ones with each page.
var unboundFields = []protoreflect.Name{
	"limit", "page_size", "page_token", "after", "before", "active_after", "active_before", "arrived_after", "arrived_before",
}

// PageTokens returns the codec for a request. Its tokens are valid for every request that differs only in unboundFields,
// or in those that the caller adds.
func (st *Snapshot) PageTokens(req proto.Message, alsoUnbound ...protoreflect.Name) Tokens {
	bound := req.ProtoReflect().New()
	for field, value := range req.ProtoReflect().Range {
		if !slices.Contains(unboundFields, field.Name()) && !slices.Contains(alsoUnbound, field.Name()) {
			bound.Set(field, value)
		}
	}
	t := Tokens{System: st.System(), Tenant: st.Tenant, Field: tokenField}
	h := sha256.New()
	h.Write([]byte(bound.Descriptor().FullName() + "\x00"))
	h.Write(graph.Encode(bound.Interface()))
	copy(t.Selection[:], h.Sum(nil))
	return t
}

// Token returns the token for a cursor, "" for nil.
func (t Tokens) Token(p *graph.Place) string {
	if p == nil {
		return ""
	}
	return t.Sign(uint64(p.Time), uint64(p.Position))
}

// Cursor returns the cursor in a token, nil for "".
func (t Tokens) Cursor(token string) (*graph.Place, error) {
	if token == "" {
		return nil, nil
	}
	time, position, err := t.Verify(token)
	if err != nil {
		return nil, err
	}
	return &graph.Place{Time: int64(time), Position: graph.Position(position)}, nil
}

// Sign returns a token that holds two numbers.
func (t Tokens) Sign(a, b uint64) string {
	raw := make([]byte, 0, tokenSize)
	raw = append(raw, tokenVersion)
	raw = binary.BigEndian.AppendUint32(raw, t.System.Lineage)
	raw = binary.BigEndian.AppendUint32(raw, uint32(t.Tenant))
	raw = append(raw, t.Selection[:]...)
	raw = binary.BigEndian.AppendUint64(raw, a)
	raw = binary.BigEndian.AppendUint64(raw, b)
	return base64.RawURLEncoding.EncodeToString(append(raw, t.mac(raw)...))
}

// SignBytes returns a token for a cursor of any length. The token reveals the cursor.
func (t Tokens) SignBytes(cursor []byte) string {
	return t.Sign(digestOf(cursor)) + "." + base64.RawURLEncoding.EncodeToString(cursor)
}

// VerifyBytes checks a token of SignBytes and returns its cursor.
func (t Tokens) VerifyBytes(token string) ([]byte, error) {
	signed, encoded, _ := strings.Cut(token, ".")
	a, b, err := t.Verify(signed)
	if err != nil {
		return nil, err
	}
	cursor, err := base64.RawURLEncoding.DecodeString(encoded)
	if wantA, wantB := digestOf(cursor); err != nil || a != wantA || b != wantB {
		return nil, graph.Invalidf(t.Field, "is not a token that this server issued")
	}
	return cursor, nil
}

func digestOf(cursor []byte) (a, b uint64) {
	sum := sha256.Sum256(cursor)
	return binary.BigEndian.Uint64(sum[:]), binary.BigEndian.Uint64(sum[8:])
}

// mac covers the whole token, including the lineage, because a restored graph has the same key.
func (t Tokens) mac(raw []byte) []byte {
	h := hmac.New(sha256.New, t.System.Key[:])
	h.Write([]byte("token"))
	h.Write(raw)
	return h.Sum(nil)[:TokenPartSize]
}

// decode checks the encoding, the size and the version of a token, but not its MAC.
func (t Tokens) decode(token string) ([]byte, error) {
	raw, err := base64.RawURLEncoding.Strict().DecodeString(token)
	if err != nil || len(raw) != tokenSize || raw[0] != tokenVersion {
		return nil, graph.Invalidf(t.Field, "is not a token that this server issued")
	}
	return raw, nil
}

// Peek returns the request hash in a token, unverified.
func (t Tokens) Peek(token string) (selection [TokenPartSize]byte, err error) {
	raw, err := t.decode(token)
	if err == nil {
		selection = [TokenPartSize]byte(raw[selectionAt:])
	}
	return selection, err
}

// Verify checks a token and returns its two numbers.
func (t Tokens) Verify(token string) (a, b uint64, err error) {
	raw, err := t.decode(token)
	if err != nil {
		return 0, 0, err
	}
	if lineage := binary.BigEndian.Uint32(raw[1:]); lineage != t.System.Lineage {
		return 0, 0, LineageChanged(t.Field, lineage, t.System.Lineage)
	}
	signed := raw[:tokenSize-TokenPartSize]
	if !hmac.Equal(t.mac(signed), raw[len(signed):]) {
		return 0, 0, graph.Invalidf(t.Field, "is not a token that this server issued")
	}
	if graph.Tenant(binary.BigEndian.Uint32(raw[5:])) != t.Tenant || [TokenPartSize]byte(raw[selectionAt:]) != t.Selection {
		return 0, 0, graph.Invalidf(t.Field, "belongs to another request")
	}
	cursor := signed[len(signed)-TokenPartSize:]
	return binary.BigEndian.Uint64(cursor), binary.BigEndian.Uint64(cursor[8:]), nil
}

// LineageChanged refuses a token or event id from before a restore or recovery (docs/internals/decisions.md, D5).
func LineageChanged(field string, given, current uint32) error {
	return &MetadataError{
		Err: &graph.Error{Kind: graph.Precondition, Field: field, Reason: graph.ReasonLineage, Message: field + ": belongs to lineage " +
			FormatLineage(given) + ", but the graph has since been restored or recovered and has lineage " + FormatLineage(current)},
		Metadata: map[string]string{"lineage": FormatLineage(current)},
	}
}

// Index returns the number of ids that the previous pages covered.
func (t Tokens) Index(token string, most int) (int, error) {
	if token == "" {
		return 0, nil
	}
	n, _, err := t.Verify(token)
	if err != nil || n <= uint64(most) {
		return int(n), err
	}
	return int(n), graph.Invalidf(t.Field, "belongs to another request")
}

func FormatLineage(l uint32) string { return hex.EncodeToString(binary.BigEndian.AppendUint32(nil, l)) }

// A MetadataError adds entries to the ErrorInfo metadata of an error.
type MetadataError struct {
	Err      error
	Metadata map[string]string
}

func (e *MetadataError) Error() string { return e.Err.Error() }

func (e *MetadataError) Unwrap() error { return e.Err }
