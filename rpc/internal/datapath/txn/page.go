package txn

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"strings"

	"google.golang.org/protobuf/proto"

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

// PageTokens returns the codec for a request. selection is the request without the fields that may differ between
// pages.
func (st *Snapshot) PageTokens(selection proto.Message) Tokens {
	t := Tokens{System: st.System(), Tenant: st.Tenant, Field: tokenField}
	h := sha256.New()
	h.Write([]byte(selection.ProtoReflect().Descriptor().FullName() + "\x00"))
	h.Write(graph.Encode(selection))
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

// LineageChanged refuses a token or event id from before a restore or recovery (docs/DECISIONS.md, D5).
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
	if err == nil && n > uint64(most) {
		err = graph.Invalidf(t.Field, "belongs to another request")
	}
	return int(n), err
}

// PageSize checks a page_size; 0 is no paging.
func PageSize(n int32, most int) (int, error) {
	if n < 0 || int(n) > most {
		return 0, graph.Invalidf("page_size", "must be 0 to %d, got %d", most, n)
	}
	return int(n), nil
}

// A PageBudget keeps a reply below graph.MaxReplyBytes, and charges it to the memory budget of its call.
type PageBudget struct {
	call  *Call
	paged bool
	used  int
}

// NewPageBudget returns the budget of a call's reply. paged is false if the caller cannot ask for a next page.
func NewPageBudget(ctx context.Context, paged bool) *PageBudget {
	return &PageBudget{call: CallOf(ctx), paged: paged}
}

// EntryOverhead is the tag and the length of a list entry, in bytes.
const EntryOverhead = 8

// Add counts an entry. full means that the entry belongs on the next page. Without paging that is an error, because a
// reply is never truncated silently.
func (b *PageBudget) Add(m proto.Message) (full bool, err error) {
	size := proto.Size(m) + EntryOverhead
	if b.used+size <= MaxPageBytes || b.used == 0 {
		b.used += size
		return false, b.call.ReserveReply(b.used)
	}
	if b.paged {
		return true, nil
	}
	return false, &graph.Error{Kind: graph.Exhausted, Field: "page_size", Reason: graph.ReasonReplyTooLarge,
		Message: "the reply would exceed 4 MiB: set page_size and follow next_page_token"}
}

// MaxPageBytes leaves space in a reply for the count and the token.
const MaxPageBytes = graph.MaxReplyBytes - 4<<10

func FormatLineage(l uint32) string { return hex.EncodeToString(binary.BigEndian.AppendUint32(nil, l)) }

// A MetadataError adds entries to the ErrorInfo metadata of an error.
type MetadataError struct {
	Err      error
	Metadata map[string]string
}

func (e *MetadataError) Error() string { return e.Err.Error() }

func (e *MetadataError) Unwrap() error { return e.Err }
