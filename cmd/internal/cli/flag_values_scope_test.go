package cli

import (
	"testing"

	"github.com/spf13/cobra"
)

func TestTheNamespaceOfAModelsReadHasNoEmptyElement(t *testing.T) {
	for path, isValid := range map[string]bool{"users": true, "users/ada": true, "/users/ada": true, "users/": false, "users//notes": false} {
		cmd := &cobra.Command{}
		AddScopeFlag(cmd, new([]string), "")
		if err := cmd.Flags().Set("namespace", path); (err == nil) != isValid {
			t.Errorf("%q: %v", path, err)
		}
	}
}
