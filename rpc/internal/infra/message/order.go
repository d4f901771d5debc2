package message

import (
	"encoding/binary"
	"encoding/json"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// An Order restores the order in which the members of sorted JSON were sent. It has no text, so it also fits that JSON
// after masking. It is stored: for each object with several members, depth first, one uvarint that is orderUnknown,
// orderSorted, or the number of members followed by their sorted positions. A lone number stands for all objects.
type Order []byte

const (
	orderUnknown = 0
	orderSorted  = 1
	// maxOrderBytes bounds an Order, which takes about one byte a member. maxOrderDepth bounds the nesting that it covers.
	maxOrderBytes = 32 << 10
	maxOrderDepth = 32
	// maxSearchedValues bounds a text in which objects are looked for.
	maxSearchedValues = 200_000
)

// OrderOf returns the order of the objects within decoded tools or parameters, or nil if it is unknown. It finds them by
// their content in the JSON texts that they were decoded from.
func OrderOf(value any, texts ...string) Order {
	f := orderFinder{texts: texts}
	f.add(value, 0)
	switch {
	case len(f.order) == 0 || len(f.order) > maxOrderBytes || slices.Max(f.order) == orderUnknown:
		return nil
	case slices.Max(f.order) > orderSorted:
		return f.order
	}
	if sorted := []byte(JSONText([]any{value})); slices.Equal(Order(nil).Apply(sorted), sorted) { // the list compacts raw JSON
		return Order{orderUnknown}
	}
	return Order{orderSorted}
}

type orderFinder struct {
	texts []string
	// sent has the objects of the texts by their hash. It is built on first use.
	sent  map[uint64]json.RawMessage
	seed  maphash.Seed
	order Order
}

func (f *orderFinder) add(v any, depth int) {
	if depth > maxOrderDepth || len(f.order) > maxOrderBytes {
		return
	}
	if _, isDecoded := v.(map[string]any); isDecoded && depth > 0 {
		v = f.asSent(v)
	}
	if o, ok := asObject(v); ok {
		names := o.names()
		raw, _ := v.(json.RawMessage)
		f.addObject(names, raw)
		for _, name := range names {
			f.add(o[name], depth+1)
		}
	}
	list, _ := asList(v)
	for _, element := range list {
		f.add(element, depth+1)
	}
}

func (f *orderFinder) addObject(sorted []string, raw json.RawMessage) {
	var positions []int
	for name := range rawjson.Members(raw) {
		at, _ := slices.BinarySearch(sorted, name)
		positions = append(positions, at)
	}
	switch {
	case len(sorted) < 2:
	case len(positions) != len(sorted):
		f.order = append(f.order, orderUnknown)
	case slices.IsSorted(positions):
		f.order = append(f.order, orderSorted)
	default:
		for _, n := range slices.Insert(positions, 0, len(sorted)) {
			f.order = binary.AppendUvarint(f.order, uint64(n)) // #nosec G115 -- an index
		}
	}
}

// asSent returns the text of a decoded object, or else the object.
func (f *orderFinder) asSent(v any) any {
	if f.sent == nil {
		f.sent = map[uint64]json.RawMessage{}
		f.seed = maphash.MakeSeed()
		for _, text := range f.texts {
			f.hash(text, -1)
		}
	}
	if len(f.sent) == 0 {
		return v
	}
	if raw := f.sent[f.hash(v, 1)]; raw != nil {
		return raw
	}
	return v
}

// hash returns a hash that does not depend on the order of members, and adds undecoded objects to f.sent. It skips the
// messages of a request, and numbers, which decoders change or quote.
func (f *orderFinder) hash(v any, depth int) (sum uint64) {
	if depth > 2*maxOrderDepth {
		return 0
	}
	if text, ok := v.(string); ok && strings.Trim(text, "-0123456789") != "" {
		text = strings.TrimSpace(text)
		isJSON := strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[")
		if _, values := rawjson.Shape(text); isJSON && values <= maxSearchedValues {
			f.hash(json.RawMessage(text), depth+1)
		}
		return maphash.String(f.seed, text)
	}
	list, _ := asList(v)
	for _, element := range list {
		sum = maphash.Comparable(f.seed, [2]uint64{sum, f.hash(element, depth+1)})
	}
	o, isObject := asObject(v)
	for name, member := range o {
		if depth > 0 || !slices.Contains(listMembers, name) {
			sum += maphash.Comparable(f.seed, [2]uint64{maphash.String(f.seed, name), f.hash(member, depth+1)})
		}
	}
	if raw, ok := v.(json.RawMessage); ok && isObject && f.sent[sum] == nil {
		f.sent[sum] = raw
	}
	return sum
}

// IsDefault reports whether the order has the same effect as none.
func (o Order) IsDefault() bool { return len(o) == 0 || len(o) == 1 && o[0] == orderUnknown }

// IsSorted reports whether all objects were sent in sorted order, although a list "required" suggests another.
func (o Order) IsSorted() bool { return len(o) == 1 && o[0] == orderSorted }

// Apply reorders valid JSON whose members are sorted. Where the order is unknown, the properties of a schema follow its
// list "required", which generators write in the order of declaration.
func (o Order) Apply(sorted []byte) []byte {
	if o.IsSorted() {
		return sorted
	}
	return (&orderReader{rest: o}).apply(sorted, nil, 0)
}

type orderReader struct{ rest Order }

func (r *orderReader) apply(raw, required []byte, depth int) []byte {
	if depth > maxOrderDepth {
		return raw
	}
	if elements, ok := rawjson.SplitArray(raw); ok {
		for i := range elements {
			elements[i] = r.apply(elements[i], nil, depth+1)
		}
		return rawjson.JoinArray(elements)
	}
	var members []rawjson.Member
	for name, value := range rawjson.Members(raw) {
		members = append(members, rawjson.Member{Name: name, Key: rawjson.TextJSON(name), Value: value})
	}
	if members == nil {
		return raw
	}
	ranks := r.ranks(members, required)
	inner := map[string][]byte{"properties": rawjson.Find(members, "required").Value}
	for i, m := range members {
		members[i].Value = r.apply(m.Value, inner[m.Name], depth+1)
	}
	slices.SortStableFunc(members, func(a, b rawjson.Member) int { return ranks[a.Name] - ranks[b.Name] })
	return rawjson.JoinObject(members)
}

// ranks reads the order of one object. Ranks are negative, so that a member without one comes last.
func (r *orderReader) ranks(members []rawjson.Member, required []byte) map[string]int {
	if len(members) < 2 {
		return nil
	}
	var names []string
	switch count := r.next(); count {
	case orderSorted:
	case uint64(len(members)):
		for range count {
			names = append(names, members[r.next()%count].Name)
		}
	default: // a plugin changed the structure
		r.rest = nil
		fallthrough
	case orderUnknown:
		names = slices.Collect(rawjson.Strings(required))
	}
	ranks := map[string]int{}
	for i, name := range names {
		ranks[name] = i - len(names)
	}
	return ranks
}

func (r *orderReader) next() uint64 {
	n, size := binary.Uvarint(r.rest)
	r.rest = r.rest[max(size, 0):]
	return n
}
