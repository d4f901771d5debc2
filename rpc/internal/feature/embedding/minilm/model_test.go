package minilm

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

// modelVariable names a directory for the model's files. `make test-model` sets it.
const modelVariable = "MEMORY_GRAPH_MODEL_DIR"

var loadOnce = sync.OnceValues(func() (*Model, error) {
	d := &Download{Dir: os.Getenv(modelVariable), Hub: os.Getenv("HF_ENDPOINT")}
	err := d.Run(context.Background())
	if err != nil {
		err = d.Run(context.Background()) // the network may fail without anything being wrong here
	}
	if err != nil {
		return nil, err
	}
	return Load(d.Dir)
})

func realModel(t testing.TB) *Model {
	t.Helper()
	if os.Getenv(modelVariable) == "" {
		t.Skip("needs the model: run make test-model")
	}
	m, err := loadOnce()
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestModelAgreesWithOnnxruntime(t *testing.T) {
	m := realModel(t)
	lines, err := os.ReadFile("testdata/reference.jsonl")
	if err != nil || len(lines) == 0 {
		t.Fatalf("no references: %v", err)
	}
	for line := range strings.Lines(string(lines)) {
		var want struct {
			Text   string
			Tokens []int
			Vector []byte
		}
		if err := json.Unmarshal([]byte(line), &want); err != nil {
			t.Fatal(err)
		}
		if got := m.vocabulary.tokens(want.Text); !slices.Equal(got, want.Tokens) {
			t.Errorf("%.40q: tokens %v, want %v", want.Text, got, want.Tokens)
		}
		vector, err := m.Embed(t.Context(), want.Text)
		if err != nil {
			t.Fatal(err)
		}
		var ab, aa, bb float64
		for i, a := range vector {
			b := float64(math.Float32frombits(binary.LittleEndian.Uint32(want.Vector[4*i:])))
			ab += a * b
			aa += a * a
			bb += b * b
		}
		cosine := ab / math.Sqrt(aa*bb)
		t.Logf("%.9f %.40q", cosine, want.Text)
		if !(cosine >= 0.9999) {
			t.Errorf("%.40q: cosine %v, want at least 0.9999", want.Text, cosine)
		}
	}
}

func TestModelRecognizesEnglish(t *testing.T) {
	m := realModel(t)
	for want, texts := range map[bool][]string{
		true: {
			"Any tips against insomnia?", "Suggest a smoothie", "Do we use pnpm or npm?", "Write a Dockerfile", "tea", "I'll take one",
			"Which café should I try in São Paulo?", "Recommend some houseplants",
		},
		false: {
			"", "?!", "42", "🐈", "Wie wird das Wetter morgen?", "Was ist die Hauptstadt von Australien?", "Cual es la capital de Peru?",
			"Quelle est la capitale de la France ?", "Wat is de hoofdstad van Nederland?", "东京的天气怎么样", "Как дела?",
		},
	} {
		for _, text := range texts {
			if got := m.IsEnglish(text); got != want {
				t.Errorf("IsEnglish(%q) = %v, want %v", text, got, want)
			}
		}
	}
}

func TestTheVectorKernelEqualsThePlainOne(t *testing.T) {
	if !hasVectorKernel {
		t.Skip("this processor has no vector kernel")
	}
	random := rand.New(rand.NewPCG(1, 2))
	// Sums of small integers are exact, so fusing a multiplication with an addition changes nothing.
	values := func(count int) []float32 {
		v := make([]float32, count)
		for i := range v {
			v[i] = float32(random.IntN(101) - 50)
		}
		return v
	}
	for _, depth := range []int{1, 2, 7, headWidth, width, innerWidth} {
		stride := depth + random.IntN(9)
		outStride := tileColumns + random.IntN(9)
		in := values(tileRows * stride)
		panel := values(depth * tileColumns)
		bias := values(tileColumns)
		want := values((tileRows + 1) * outStride) // what lies outside the tile must stay
		got := slices.Clone(want)
		plainKernel(in, stride, panel, bias, want, outStride)
		vectorKernel(&in[0], stride, &panel[0], depth, &bias[0], &got[0], outStride)
		if !slices.Equal(got, want) {
			t.Errorf("depth %d: got %v, want %v", depth, got, want)
		}
	}
}

func TestModelStopsWhenItsContextIsDone(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if vector, err := realModel(t).Embed(ctx, "hello"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %d dimensions and the error %v", len(vector), err)
	}
}

func BenchmarkEmbed(b *testing.B) {
	m := realModel(b)
	for _, c := range []struct{ name, text string }{
		{"short", "Can you suggest a snack for the train tomorrow?"},
		{"longest", strings.Repeat("word ", 400)},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				if _, err := m.Embed(b.Context(), c.text); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
