//go:build !unix

package ledger

// locked calls do. Without flock, only one command at a time may use a ledger.
func locked(_ string, do func() error) error { return do() }
