package extract

// This file gives imported memories the namespaces in which extraction will look for them.

import (
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// A Template is a namespace whose elements may be placeholders, such as {user_id}.
type Template []string

// Check refuses a partial placeholder and an invalid element.
func (t Template) Check() error { return checkNamespace(t) }

// HasPlaceholder reports whether the namespace depends on metadata.
func (t Template) HasPlaceholder() bool {
	return slices.ContainsFunc(t, func(element string) bool {
		_, ok := placeholder(element)
		return ok
	})
}

// Fill replaces the placeholders with the metadata of a record. It refuses a masked value, which several users may share.
func (t Template) Fill(metadata map[string]string) ([]string, error) {
	namespace := slices.Clone(t)
	for i, element := range t {
		key, ok := placeholder(element)
		switch value := metadata[key]; {
		case !ok:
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
