package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/cobra"
)

// NamespaceFlag reads elements that are separated by slashes. It is not nil once the flag is given.
type NamespaceFlag struct{ Value *[]string }

func (NamespaceFlag) Type() string   { return "path" }
func (NamespaceFlag) String() string { return "" }

func (f NamespaceFlag) Set(path string) error {
	*f.Value = []string{}
	for e := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == '/' }) {
		decoded, err := url.PathUnescape(e)
		if err != nil || strings.ToValidUTF8(decoded, "") != decoded {
			return fmt.Errorf("want UTF-8 elements separated by /, with %%2F for a slash and %%25 for a percent sign")
		}
		*f.Value = append(*f.Value, decoded)
	}
	return nil
}

// AddNamespaceFlag adds --namespace, whose value is a path of elements.
func AddNamespaceFlag(cmd *cobra.Command, elements *[]string, usage string) {
	cmd.Flags().VarP(NamespaceFlag{elements}, "namespace", "n", usage+", such as users/ada")
}

// A scopeFlag is the namespace of a read for a model.
type scopeFlag struct{ NamespaceFlag }

// Set refuses an empty element, because `users/$UNSET` would select the memories of all users.
func (f scopeFlag) Set(path string) error {
	if strings.HasSuffix(path, "/") || strings.Contains(path, "//") {
		return errors.New("has an empty element, as from an unset variable; name it, or remove the slash")
	}
	return f.NamespaceFlag.Set(path)
}

// AddScopeFlag is AddNamespaceFlag for a command that reads for a model.
func AddScopeFlag(cmd *cobra.Command, elements *[]string, usage string) {
	cmd.Flags().VarP(scopeFlag{NamespaceFlag{elements}}, "namespace", "n", usage+", such as users/ada")
}

// An OptionalText is a flag whose empty value differs from its absence.
type OptionalText struct{ Value **string }

func (o OptionalText) Set(s string) error { *o.Value = &s; return nil }
func (o OptionalText) Type() string       { return "string" }
func (o OptionalText) String() string     { return *cmp.Or(*o.Value, new("")) }
