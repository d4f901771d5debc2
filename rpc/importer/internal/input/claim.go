package input

// A Claim is a format's answer to whether it can read an item.
type Claim int

// The claims. ClaimNone means that the item is not of the format.
const (
	ClaimNone Claim = iota
	// ClaimWhole is an item of the format.
	ClaimWhole
	// ClaimPart is a standalone message. All such parts of a file form one item, which is read at the end of the file.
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
	// Columns are the file's columns. They are set together with Text.
	Columns *Columns
}

// First is the value that the file begins with, or the item.
func (h Head) First() *Item { return h.Values[0] }

// The most values and bytes in a Head.
const (
	HeadValues = 8
	HeadBytes  = 4 << 10
)
