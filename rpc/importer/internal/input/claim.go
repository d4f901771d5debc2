package input

// A Claim is what a format says about an item.
type Claim int

// The claims. ClaimNone means that the item is not of the format.
const (
	ClaimNone Claim = iota
	// ClaimWhole is an item of the format.
	ClaimWhole
	// ClaimPart is a standalone message. All those of a file are together one item, read at the end of it.
	ClaimPart
)

// ClaimIf returns ClaimWhole if yes is true, else ClaimNone.
func ClaimIf(yes bool) Claim {
	if yes {
		return ClaimWhole
	}
	return ClaimNone
}

// A Head is how an item begins.
type Head struct {
	// Values is the item or, for a format of whole files, the first values: at least one and at most HeadValues.
	Values []*Item
	// Text is the first HeadBytes of the file, for a format that reads text.
	Text []byte
	// Columns are those of the file, beside Text.
	Columns *Columns
}

// First is the value that the file begins with, or the item.
func (h Head) First() *Item { return h.Values[0] }

// The most values and bytes in a Head.
const (
	HeadValues = 8
	HeadBytes  = 4 << 10
)
