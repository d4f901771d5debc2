//go:build !unix

package program

// restrictFiles does nothing here: folders inherit who may read them.
func restrictFiles() {}
