//go:build !unix

package process

// RestrictUmask does nothing on this system: files inherit the permissions of their directory.
func RestrictUmask() {}
