package extract

// This file gives imported memories the namespaces in which extraction will look for them.

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// A Template is a namespace whose elements may be placeholders, such as {user_id}.
type Template []string

// HasPlaceholder reports whether the namespace depends on metadata.
func (t Template) HasPlaceholder() bool {
	return slices.ContainsFunc(t, func(element string) bool {
		_, ok := placeholder(element)
		return ok
	})
}

var braced = regexp.MustCompile(`\{([^{}]+)\}`)

// checkLiteral refuses an element such as u-{user_id}, which would put all users into one namespace. Braces that name
// no entry of the record are ordinary text.
func checkLiteral(element string, metadata map[string]string) error {
	for _, match := range braced.FindAllStringSubmatch(element, -1) {
		if key := match[1]; metadata[key] != "" || metadata[otherUserKey(key)] != "" {
			return fmt.Errorf("the namespace has %q, which is not a whole placeholder such as {%s}", element, key)
		}
	}
	return nil
}

// Fill replaces the placeholders with the metadata of a record. It refuses a masked value, which several users may share.
func (t Template) Fill(metadata map[string]string) ([]string, error) {
	namespace := slices.Clone(t)
	for i, element := range t {
		key, ok := placeholder(element)
		switch value := metadata[key]; {
		case !ok:
			if err := checkLiteral(element, metadata); err != nil {
				return nil, err
			}
		case value == "" && metadata[otherUserKey(key)] != "":
			return nil, fmt.Errorf("the namespace names %q, which the record lacks: write {%s}", key, otherUserKey(key))
		case value == "":
			return nil, fmt.Errorf("the namespace names %q, which the record lacks", key)
		case mask.In(value):
			return nil, fmt.Errorf("the namespace names %q, which is masked in the record", key)
		default:
			namespace[i] = value
		}
	}
	return namespace, nil
}
