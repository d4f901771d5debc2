package cli

import "strings"

// ParseFilters reads key=value, and key>value or key<value for the keys with that suffix.
func ParseFilters(filters []string) (map[string]string, error) {
	m := make(map[string]string, len(filters))
	for _, f := range filters {
		i := strings.IndexAny(f, "=<>")
		if i <= 0 {
			return nil, Usagef("--filter %q: want key=value, key>value or key<value", f)
		}
		key, value := f[:i], f[i+1:]
		if f[i] != '=' {
			key = f[:i+1]
			if strings.HasPrefix(value, "=") {
				return nil, Usagef("--filter %q: %c= is not supported, only %c", f, f[i], f[i])
			}
		}
		if earlier, ok := m[key]; ok && earlier != value {
			return nil, Usagef("--filter %s is given twice, with %q and %q: a query takes one value for each key", key, earlier, value)
		}
		m[key] = value
	}
	return m, nil
}
