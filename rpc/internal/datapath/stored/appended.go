package stored

// IsAppendedBlock reports whether the role and the name of a recorded message mark a block of recalled text, which the model
// saw at the end of the user message before it.
func IsAppendedBlock(role, name string) bool {
	return role == "system" && name == "recalled-context"
}
