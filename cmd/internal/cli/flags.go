package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// pathArguments matches the usage line of a command whose arguments are paths.
var pathArguments = regexp.MustCompile(`\b(PATH|FILE|DIR|PROJECT)\b`)

// NormalizeInput makes cmd and its subcommands accept the same spellings everywhere: days and weeks in durations, and ~
// in paths. A flag is a path if it is marked with MarkFlagFilename or MarkFlagDirname. Values from the environment and
// the configuration file are set through the flags, so they are converted too.
func (p *Program) NormalizeInput(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		_, file := f.Annotations[cobra.BashCompFilenameExt]
		_, dir := f.Annotations[cobra.BashCompSubdirsInDir]
		switch {
		case f.Name == "receipts": // also takes the URL of a repository
			convertFlag(f, p.ExpandPath)
		case file || dir:
			convertFlag(f, p.ExpandLocalPath)
		case f.Name == "backup-to" || strings.HasSuffix(f.Name, "vault-url"):
			convertFlag(f, p.expandFileURL)
		case f.Value.Type() == "duration":
			convertFlag(f, func(s string) (string, error) {
				d, err := client.ParseDuration(s)
				return d.String(), err
			})
		case strings.Contains(f.Name, "days"):
			convertFlag(f, func(s string) (string, error) { return strings.TrimSuffix(s, "d"), nil })
		case f.Name == "user":
			convertFlag(f, func(user string) (string, error) {
				if f.Changed && f.Value.String() != user { // else an erasure would skip all users but the last
					return "", errors.New("a command takes one user")
				}
				return checkName("user", user)
			})
		case f.Name == "session":
			convertFlag(f, func(id string) (string, error) { return checkName("id", id) })
		}
	})
	if run := cmd.RunE; run != nil && pathArguments.MatchString(cmd.Use) {
		expand := p.ExpandLocalPath
		if strings.Contains(cmd.Use, "URL") {
			expand = p.ExpandPath
		}
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			paths, err := convertAll(args, expand)
			if err != nil {
				return err
			}
			return run(cmd, paths)
		}
	}
	for _, sub := range cmd.Commands() {
		p.NormalizeInput(sub)
	}
}

// checkName refuses a name that cannot be sent, and an empty one: an unset shell variable must not turn a filter off.
func checkName(what, name string) (string, error) {
	if name == "" {
		return "", fmt.Errorf("the %s is empty", what)
	}
	if !utf8.ValidString(name) {
		return "", fmt.Errorf("the %s is not valid UTF-8", what)
	}
	return name, nil
}

// A converter rewrites a value before its flag parses it. Converting a result again must not change it.
type converter func(string) (string, error)

func convertFlag(f *pflag.Flag, convert converter) {
	// pflag omits a zero default from the help by the concrete type of the value, which the wrapper hides.
	switch f.DefValue {
	case "0s":
		f.DefValue = "0"
	case "[]":
		f.DefValue = ""
	}
	value := convertedValue{f.Value, convert}
	if list, ok := f.Value.(pflag.SliceValue); ok {
		f.Value = convertedList{value, list}
		return
	}
	f.Value = value
}

type convertedValue struct {
	pflag.Value
	convert converter
}

func (v convertedValue) Set(s string) error {
	s, err := v.convert(s)
	if err != nil {
		return err
	}
	return v.Value.Set(s)
}

type convertedList struct {
	convertedValue
	pflag.SliceValue
}

// Set lets the flag split s at commas, and then converts each element.
func (v convertedList) Set(s string) error {
	if s == "" { // the flag would split it into no elements
		if _, err := v.convert(s); err != nil {
			return err
		}
	}
	if err := v.Value.Set(s); err != nil {
		return err
	}
	return v.Replace(v.GetSlice())
}

func (v convertedList) Replace(values []string) error {
	values, err := convertAll(values, v.convert)
	if err != nil {
		return err
	}
	return v.SliceValue.Replace(values)
}

func convertAll(values []string, convert converter) (converted []string, err error) {
	converted = make([]string, len(values))
	for i, s := range values {
		if converted[i], err = convert(s); err != nil {
			return nil, err
		}
	}
	return converted, nil
}
