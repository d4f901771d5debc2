package minilm

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
)

// modelVariables name a directory for each model's files. `make test-model` and `make test-multilingual` set them.
var modelVariables = map[*Spec]string{English: "MEMORY_GRAPH_MODEL_DIR", Multilingual: "MEMORY_GRAPH_MULTILINGUAL_DIR"}

func realModel(t testing.TB, spec *Spec) *Model {
	t.Helper()
	d := &Download{Model: spec, Dir: os.Getenv(modelVariables[spec]), Hub: os.Getenv("HF_ENDPOINT")}
	if d.Dir == "" {
		t.Skip("needs the model: run make test-model or make test-multilingual")
	}
	err := d.Run(t.Context())
	if err != nil {
		err = d.Run(t.Context()) // the network may fail without anything being wrong here
	}
	if err != nil {
		t.Fatal(err)
	}
	m, err := spec.Load(d.Dir)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestModelAgreesWithOnnxruntime(t *testing.T) { wantReference(t, realModel(t, English)) }

func TestMultilingualAgreesWithOnnxruntime(t *testing.T) {
	wantReference(t, realModel(t, Multilingual))
}

func wantReference(t *testing.T, m *Model) {
	lines, err := os.ReadFile("testdata/" + m.spec.Choice + ".jsonl")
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
		if got := m.tokenizer.tokens(want.Text, m.spec.maxTokens); !slices.Equal(got, want.Tokens) {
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
	m := realModel(t, English)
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
			if got := m.ReadsLanguage(text); got != want {
				t.Errorf("ReadsLanguage(%q) = %v, want %v", text, got, want)
			}
		}
	}
}

func TestModelRecognizesForeignTexts(t *testing.T) {
	m := realModel(t, English)
	for want, texts := range map[bool][]string{
		true: {"Trinkt morgens gerne grünen Tee", "Es alérgica a los cacahuetes", "Живёт в Киеве", `{"note":"猫を飼っています"}`},
		false: {
			"", "42", "Has a cat", "Uses pnpm", "Lives in São Paulo", "Zoë Müller is her manager",
			`{"id":"3f2a-9c1b-ef77","db":"pg","tz":"utc"}`,
		},
	} {
		for _, text := range texts {
			if got := m.IsForeign(text); got != want {
				t.Errorf("IsForeign(%q) = %v, want %v", text, got, want)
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
	if vector, err := realModel(t, English).Embed(ctx, "hello"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %d dimensions and the error %v", len(vector), err)
	}
}

// BenchmarkEmbed has the inputs of `reference.py time`.
func BenchmarkEmbed(b *testing.B) {
	for _, spec := range Specs() {
		b.Run(spec.Choice, func(b *testing.B) {
			m := realModel(b, spec)
			for _, count := range []int{10, 50, 250} {
				b.Run(fmt.Sprintf("%d tokens", count), func(b *testing.B) { benchmarkTokens(b, m, count) })
			}
		})
	}
}

func benchmarkTokens(b *testing.B, m *Model, count int) {
	tokens := make([]int, count)
	for i := range tokens {
		tokens[i] = 1000 + i
	}
	for b.Loop() {
		if _, err := m.embedTokens(b.Context(), tokens, func() {}); err != nil {
			b.Fatal(err)
		}
	}
}
