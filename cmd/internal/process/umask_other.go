//go:build !unix

package process

// RestrictUmask does nothing here: folders inherit who may read them.
func RestrictUmask() {}
