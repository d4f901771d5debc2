package config

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
)

// maxConfigBytes bounds the size of the configuration file.
const maxConfigBytes = 1 << 20

// An entry is one key of the configuration file.
type entry struct {
	key string
	// values holds the scalar, or the items of the list.
	values []string
	// position is FILE:LINE.
	position string
}

// readConfigFile returns the entries of a file in order. With an error it still returns those that it could parse.
func readConfigFile(path string) ([]entry, error) {
	text, err := setting.ReadText(path, maxConfigBytes)
	if err != nil {
		return nil, fmt.Errorf("configuration file: %w", err)
	}
	var document yaml.Node
	in := yaml.NewDecoder(strings.NewReader(text))
	if err := in.Decode(&document); errors.Is(err, io.EOF) {
		return nil, nil // empty, or only comments
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if err := in.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s: more than one document", path)
	}
	return configEntries(path, document.Content[0])
}

func configEntries(path string, settings *yaml.Node) (entries []entry, err error) {
	if settings.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("%s:%d: want lines of the form `key: value`", path, settings.Line)
	}
	var problems []error
	seen := map[string]int{}
	for i := 0; i < len(settings.Content); i += 2 {
		key, value := settings.Content[i], settings.Content[i+1]
		e := entry{key: key.Value, position: fmt.Sprintf("%s:%d", path, key.Line)}
		if line, twice := seen[e.key]; twice {
			problems = append(problems,
				fmt.Errorf("%s: %s: duplicate key, first set on line %d", e.position, e.key, line))
			continue
		}
		seen[e.key] = key.Line
		if e.values, err = configValues(value); err != nil {
			problems = append(problems, fmt.Errorf("%s: %s: %w", e.position, e.key, err))
			continue
		}
		entries = append(entries, e)
	}
	return entries, errors.Join(problems...)
}

// configValues returns a scalar, or the items of a list of scalars.
func configValues(n *yaml.Node) ([]string, error) {
	switch {
	case n.Kind == yaml.ScalarNode && n.Tag == "!!null":
		return nil, errors.New("has no value")
	case n.Kind == yaml.ScalarNode:
		return []string{n.Value}, nil
	case n.Kind == yaml.SequenceNode:
		var all []string
		for _, item := range n.Content {
			if item.Kind != yaml.ScalarNode || item.Tag == "!!null" {
				return nil, errors.New("want a list of plain values")
			}
			all = append(all, item.Value)
		}
		return all, nil
	}
	return nil, errors.New("want a value or a list of values")
}
