package fastpb_test

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/internal/fastpb"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

var seeds = flag.Uint64("seeds", 40, "random messages of each type")

// forAll checks random messages of every type that has a generated encoder.
func forAll(t *testing.T, irregular bool, check func(source, proto.Message) error) {
	types := 0
	for typ := range protoregistry.GlobalTypes.RangeMessages {
		if _, ok := fastpb.AppendCanonical(nil, typ.Zero().Interface()); !ok {
			continue
		}
		types++
		for seed := range *seeds {
			s := source{rand.New(rand.NewPCG(seed, 0)), irregular}
			m := typ.New()
			s.fill(m, 4)
			if err := check(s, m.Interface()); err != nil {
				t.Fatalf("%s, seed %d: %v", typ.Descriptor().FullName(), seed, err)
			}
		}
	}
	if types < 100 {
		t.Errorf("only %d types have a generated encoder", types)
	}
}

// byReflection hides the type of a message from the generated code.
type byReflection struct{ protoreflect.ProtoMessage }

func compareEncoders(m proto.Message) error {
	canonical, _ := fastpb.AppendCanonical([]byte("prefix"), m)
	if want := graph.Append([]byte("prefix"), byReflection{m}); !bytes.Equal(canonical, want) {
		return fmt.Errorf("canonical encoding %x, want %x", canonical, want)
	}
	if got, want := fastpb.Size(m), proto.Size(m); got != want {
		return fmt.Errorf("size %d, want %d", got, want)
	}
	got, err := fastpb.Marshal(m)
	_, wantErr := proto.Marshal(m)
	if fmt.Sprint(err) != fmt.Sprint(wantErr) {
		return fmt.Errorf("error %v, want %v", err, wantErr)
	}
	if wantErr != nil {
		return nil
	}
	decoded := m.ProtoReflect().New().Interface()
	if err := proto.Unmarshal(got, decoded); err != nil || !proto.Equal(decoded, m) {
		return fmt.Errorf("%v came back as %v, %v", m, decoded, err)
	}
	return nil
}

// compareDecoders decodes b into copies of m.
func compareDecoders(b []byte, m proto.Message) error {
	got, want := proto.Clone(m), proto.Clone(m)
	input := bytes.Clone(b)
	err := fastpb.Unmarshal(input, got)
	clear(input) // the result must not share it
	wantErr := proto.Unmarshal(b, want)
	if fmt.Sprint(err) != fmt.Sprint(wantErr) || !proto.Equal(got, want) {
		return fmt.Errorf("%x: got %v, %v; want %v, %v", b, got, err, want, wantErr)
	}
	return nil
}

func TestEncodingMatchesReflection(t *testing.T) {
	forAll(t, true, func(_ source, m proto.Message) error { return compareEncoders(m) })
}

func TestDecodingMatchesTheLibrary(t *testing.T) {
	forAll(t, true, func(s source, m proto.Message) error {
		b := graph.Encode(m)
		for _, input := range [][]byte{b, s.damage(b), s.damage(b), s.damage(s.damage(b))} {
			if err := compareDecoders(input, m); err != nil {
				return err
			}
		}
		return nil
	})
}

func TestRegularMessagesDoNotUseTheLibrary(t *testing.T) {
	for _, m := range []proto.Message{&logpb.Command{}, &pb.Node{}, &pb.Edge{}} {
		if fastpb.UsesLibrary(m) {
			t.Errorf("%T has no generated codec", m)
		}
	}
	forAll(t, false, func(_ source, m proto.Message) error {
		hasCodec := !fastpb.UsesLibrary(m.ProtoReflect().New().Interface())
		if hasCodec && fastpb.UsesLibrary(m) {
			return fmt.Errorf("%v is left to the library", m)
		}
		return nil
	})
}

func TestNilPartsAreEncodedAsByReflection(t *testing.T) {
	for _, m := range []proto.Message{
		&logpb.CreateNodes{Nodes: []*pb.Node{nil}},
		&pb.Node{NodeData: &pb.Node_Prompt{}},
		&pb.Node{NodeData: (*pb.Node_Prompt)(nil)},
		&structpb.Struct{Fields: map[string]*structpb.Value{"k": nil}},
	} {
		if err := compareEncoders(m); err != nil {
			t.Errorf("%T: %v", m, err)
		}
	}
}

// Input could nest such a message beyond the library's depth limit, which the generated decoder does not enforce.
func TestNoDecodedMessageContainsItself(t *testing.T) {
	var visit func(m protoreflect.MessageDescriptor, path []protoreflect.FullName)
	visit = func(m protoreflect.MessageDescriptor, path []protoreflect.FullName) {
		if slices.Contains(path, m.FullName()) {
			t.Fatalf("%s contains itself: %v", m.FullName(), path)
		}
		for i := range m.Fields().Len() {
			if inner := m.Fields().Get(i).Message(); inner != nil {
				visit(inner, append(path, m.FullName()))
			}
		}
	}
	for typ := range protoregistry.GlobalTypes.RangeMessages {
		if !fastpb.UsesLibrary(typ.New().Interface()) {
			visit(typ.Descriptor(), nil)
		}
	}
}
