package fsm_test

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// TestReleasedLevelsAreFrozen fails for a command, stored field, enum value or kind of row that no supported level lists.
// A released node would accept such a cluster's level, and then stop or diverge.
func TestReleasedLevelsAreFrozen(t *testing.T) {
	schema := replicatedSchema{}
	schema.addProtos()
	schema.addRowKinds(t)
	listed := replicatedSchema{}
	for level := 1; level <= fsm.FeatureLevel; level++ {
		text, err := os.ReadFile(fmt.Sprintf("testdata/levels/%d.txt", level))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			listed[strings.TrimSpace(line)] = true
		}
	}
	for _, line := range schema.without(listed) {
		t.Errorf("%q is new replicated state and needs an unreleased feature level: see jepsen/e2e/compat/DESIGN.md", line)
	}
	for _, line := range listed.without(schema) {
		t.Errorf("%q is in testdata/levels, but was removed or changed", line)
	}
}

// replicatedSchema is a set of lines, one for each declaration that the log or the store can hold.
type replicatedSchema map[string]bool

func (s replicatedSchema) without(other replicatedSchema) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(line string) bool { return other[line] })
}

// addProtos adds the messages of the log package, the public ones that it holds as bytes, and all that they refer to.
func (s replicatedSchema) addProtos() {
	protoregistry.GlobalFiles.RangeFilesByPackage("llm.memory.graph.log.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Messages().Len() {
			s.addMessage(file.Messages().Get(i))
		}
		return true
	})
	for _, m := range []proto.Message{&pb.Node{}, &pb.Edge{}, &pb.AuditRecord{}} {
		s.addMessage(m.ProtoReflect().Descriptor())
	}
}

func (s replicatedSchema) addMessage(message protoreflect.MessageDescriptor) {
	name, isOurs := strings.CutPrefix(string(message.FullName()), "llm.memory.graph.")
	if !isOurs || s[name] {
		return
	}
	s[name] = true
	for i := range message.Fields().Len() {
		field := message.Fields().Get(i)
		s[fmt.Sprintf("%s.%s = %d", name, field.Name(), field.Number())] = true
		if field.Message() != nil {
			s.addMessage(field.Message())
		}
		if enum := field.Enum(); enum != nil {
			for j := range enum.Values().Len() {
				value := enum.Values().Get(j)
				s[fmt.Sprintf("%s.%s = %d", enum.Name(), value.Name(), value.Number())] = true
			}
		}
	}
}

// rowKindName matches the store's constants for keyspaces, kinds of rows and counters.
var rowKindName = regexp.MustCompile(`^(space|kind|count)[A-Z]`)

func (s replicatedSchema) addRowKinds(t *testing.T) {
	paths, _ := filepath.Glob("store/*.go") // the pattern is valid
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			if group, ok := decl.(*ast.GenDecl); ok && group.Tok == token.CONST {
				s.addConstants(group)
			}
		}
	}
}

// addConstants omits the values, which the store's golden files cover.
func (s replicatedSchema) addConstants(group *ast.GenDecl) {
	for _, spec := range group.Specs {
		for _, name := range spec.(*ast.ValueSpec).Names {
			if rowKindName.MatchString(name.Name) {
				s["store."+name.Name] = true
			}
		}
	}
}
