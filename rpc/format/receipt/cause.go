package receipt

import "strings"

// A Cause is the machine-readable reason why a record is listed. Most records have none, because an erasure finds them
// again by their links.
type Cause string

const (
	// Quote is a record that only the search for quotes finds.
	Quote Cause = "quote"
	// Unread is a session whose archive an erasure waits for. It is not counted, and no final receipt has it.
	Unread Cause = "unread"
)

// An entry that is stored below feature level 9 has no cause, and its reason stands for it. These words must not change.
const (
	// QuoteReason begins the reason of each [Quote].
	QuoteReason = "quotes the subject"
	// UnreadReason is the reason of each [Unread].
	UnreadReason = "the erasure waits for its archive"
)

// IsQuote reports whether only the search for quotes finds the record.
func (r ListedRecord) IsQuote() bool { return r.cause() == Quote }

// IsUnread reports whether the record is a session whose archive an erasure waits for.
func (r ListedRecord) IsUnread() bool { return r.cause() == Unread }

func (r ListedRecord) cause() Cause {
	switch {
	case r.Cause != "":
		return r.Cause
	case strings.HasPrefix(r.Reason, QuoteReason):
		return Quote
	case r.Reason == UnreadReason:
		return Unread
	default:
		return ""
	}
}

// JoinReasons returns the reasons of two entries about one record. Either may be empty, or be joined already.
func JoinReasons(first, second string) string {
	switch {
	case strings.Contains(first, second):
		return first
	case strings.Contains(second, first):
		return second
	}
	return first + "; also " + second
}
