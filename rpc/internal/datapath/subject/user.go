package subject

// User stands in a filter for all the metadata keys that name a user. No string of the API equals it.
const User = separator + "user"

// UserKeys returns the metadata keys that name the user of a session or a memory.
func UserKeys() []string { return []string{"user_id", "user"} }

// Keys returns the metadata keys that the key of a filter stands for. A record matches if any of them has the value.
func Keys(key string) []string {
	if key == User {
		return UserKeys()
	}
	return []string{key}
}
