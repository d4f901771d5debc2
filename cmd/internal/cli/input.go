package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
)

// MaxInputBytes bounds what is read from a file or standard input. It exceeds the size limit of a request.
const MaxInputBytes = 8 << 20

// StandardInput is the file name, and the text, that stands for standard input.
const StandardInput = "-"

// ReadInput reads a file, or standard input.
func (p *Program) ReadInput(name string) ([]byte, error) { return p.ReadAtMost(name, MaxInputBytes) }

// ReadAtMost reads a file or standard input, and fails if it has more bytes than most.
func (p *Program) ReadAtMost(name string, most int) (raw []byte, err error) {
	in := p.Stdin
	if name != StandardInput {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, f.Close()) }()
		in = f
	}
	raw, err = io.ReadAll(io.LimitReader(in, int64(most)+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if len(raw) > most {
		return nil, fmt.Errorf("read %s: more than %d bytes", name, most)
	}
	return raw, nil
}

// ReadText is ReadInput for text, which it converts to UTF-8 without a byte order mark.
func (p *Program) ReadText(name string) ([]byte, error) { return p.ReadTextAtMost(name, MaxInputBytes) }

// ReadTextAtMost is ReadText with another limit.
func (p *Program) ReadTextAtMost(name string, most int) ([]byte, error) {
	raw, err := p.ReadAtMost(name, most)
	if err != nil {
		return nil, err
	}
	if name == StandardInput {
		name = "standard input"
	}
	text, err := textfile.Decode(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	number := 0
	for line := range bytes.Lines(text) {
		number++
		if !utf8.Valid(line) {
			return nil, fmt.Errorf("%s: line %d: is not valid UTF-8: save it as UTF-8", name, number)
		}
	}
	return text, nil
}

// TextOrInput is the value of a text flag; "-" reads it from standard input.
func (p *Program) TextOrInput(value string) (string, error) {
	if value == StandardInput {
		raw, err := p.ReadInput(StandardInput)
		if err != nil {
			return "", err
		}
		text, err := io.ReadAll(textfile.NewReader(bytes.NewReader(raw), nil)) // unlike a file of settings, it may have NUL
		if err != nil || !utf8.Valid(text) {
			return "", Usagef("standard input: is not valid UTF-8: save it as UTF-8")
		}
		return string(text), nil
	}
	if !utf8.ValidString(value) {
		return "", Usagef("the text is not valid UTF-8")
	}
	return value, nil
}

// ReadMessages reads one JSON object, or an array of them, as messages of the API. list reports whether it was an
// array.
func ReadMessages[M proto.Message](p *Program, file string, fresh func() M) (messages []M, list bool, err error) {
	raw, err := p.ReadText(file)
	if err != nil {
		return nil, false, err
	}
	raw = bytes.TrimSpace(raw)
	parts := []json.RawMessage{raw}
	list = bytes.HasPrefix(raw, []byte("["))
	if list {
		if err := json.Unmarshal(raw, &parts); err != nil {
			return nil, true, Usagef("%s: %w", file, err)
		}
	}
	for i, part := range parts {
		m := fresh()
		if err := protojson.Unmarshal(part, m); err != nil {
			if list {
				return nil, true, Usagef("%s: element %d: %w", file, i+1, err)
			}
			return nil, false, Usagef("%s: %w", file, err)
		}
		messages = append(messages, m)
	}
	return messages, list, nil
}

// ReadOne is ReadMessages for exactly one message.
func ReadOne[M proto.Message](p *Program, file string, fresh func() M) (M, error) {
	messages, _, err := ReadMessages(p, file, fresh)
	if err == nil && len(messages) != 1 {
		err = Usagef("%s: want one JSON object, got %d", file, len(messages))
	}
	if err != nil {
		var none M
		return none, err
	}
	return messages[0], nil
}

// AddFileFlag adds --file.
func AddFileFlag(cmd *cobra.Command, file *string, what string) {
	cmd.Flags().StringVarP(file, "file", "f", StandardInput, "JSON file with "+what+"; - is standard input")
	_ = cmd.MarkFlagFilename("file")
}

// Require marks flags as required.
func Require(cmd *cobra.Command, names ...string) {
	for _, n := range names {
		if err := cmd.MarkFlagRequired(n); err != nil {
			panic(fmt.Sprintf("%s: %v", cmd.Use, err))
		}
	}
}
