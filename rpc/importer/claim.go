package importer

// A claim is what a format says about an item.
type claim int

const (
	claimNone claim = iota
	// claimWhole is an item of the format.
	claimWhole
	// claimPart is a standalone message. All those of a file are together one item, read at the end of it.
	claimPart
)

func claimIf(yes bool) claim {
	if yes {
		return claimWhole
	}
	return claimNone
}

// A head is how an item begins.
type head struct {
	// values is the item for unitValue, and for unitFile the first values of the file, at least one and at most headValues.
	values []*item
	// text is the first headBytes of the file, for unitText and unitStream.
	text []byte
}

// first is the value that the file begins with, or the item.
func (h head) first() *item { return h.values[0] }

const (
	headValues = 8
	headBytes  = 4 << 10
)
