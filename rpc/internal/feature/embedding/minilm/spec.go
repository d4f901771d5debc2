package minilm

import (
	"io"
	"os"
	"path/filepath"
)

// MaxTokens is the most tokens that any model reads. It bounds the cost of a pass.
const MaxTokens = 256

// A Spec describes a model. It is immutable.
type Spec struct {
	// Choice selects the model in the settings.
	Choice string
	// Name is the model's name among those of sentence-transformers at Hugging Face.
	Name string
	// Floor is the lowest calibrated similarity at which two texts count as related.
	Floor float64
	// commit keeps a change of the repository's main branch from breaking the download.
	commit              string
	vocabulary, weights file
	layers              int
	// maxTokens is the length at which sentence-transformers cuts a text for this model.
	maxTokens int
	// tableBytes is about the heap of the tokenizer and the positions.
	tableBytes    int64
	readTokenizer func(io.Reader) (tokenizer, error)
}

// A tokenizer also knows the languages of its model.
type tokenizer interface {
	// tokens returns at most limit ids, including those that mark the start and the end.
	tokens(text string, limit int) []int
	readsScript(text string) bool
	readsLanguage(text string) bool
	isForeign(text string) bool
}

// English is the default model.
var English = &Spec{
	Choice:        "english",
	Name:          "all-MiniLM-L6-v2",
	Floor:         0.27,
	commit:        "1110a243fdf4706b3f48f1d95db1a4f5529b4d41",
	vocabulary:    file{"vocab.txt", 231_508, "07eced375cec144d27c900241f3e339478dec958f92fddbc551f295c992038a3"},
	weights:       file{"model.safetensors", 90_868_376, "53aa51172d142c89d9012cce15ae4d6cc0ca6895895114379cacb4fab128d9db"},
	layers:        6,
	maxTokens:     MaxTokens,
	tableBytes:    3 << 20,
	readTokenizer: readWordPiece,
}

// Multilingual was trained on 50 languages. At the floor of English, it returns unrelated texts twice as often.
var Multilingual = &Spec{
	Choice:        "multilingual",
	Name:          "paraphrase-multilingual-MiniLM-L12-v2",
	Floor:         0.36,
	commit:        "e8f8c211226b894fcb81acc59f3b34ba3efd5f42",
	vocabulary:    file{"tokenizer.json", 9_081_518, "2c3387be76557bd40970cec13153b3bbf80407865484b209e655e5e4729076b8"},
	weights:       file{"model.safetensors", 470_641_600, "eaa086f0ffee582aeb45b36e34cdd1fe2d6de2bef61f8a559a1bbc9bd955917b"},
	layers:        12,
	maxTokens:     128,
	tableBytes:    9 << 20,
	readTokenizer: readUnigram,
}

// Specs returns every model.
func Specs() []*Spec { return []*Spec{English, Multilingual} }

// Repository returns the model's full name at Hugging Face.
func (s *Spec) Repository() string { return "sentence-transformers/" + s.Name }

// HeapBytes returns about what the loaded model keeps in the heap.
func (s *Spec) HeapBytes() int64 {
	const layerWeights = 4*width*width + 2*width*innerWidth
	return s.tableBytes + int64(s.layers)*layerWeights*weightBytes()
}

func (s *Spec) files() []file { return []file{s.vocabulary, s.weights} }

// locate returns where the model's files belong. The weights of all models have the same file name, so a model that finds
// another one in dir uses a subdirectory.
func (s *Spec) locate(dir string) string {
	own := filepath.Join(dir, s.Name)
	if exists(filepath.Join(own, s.weights.name)) {
		return own
	}
	for _, other := range Specs() {
		info, err := os.Stat(filepath.Join(dir, other.weights.name))
		if other != s && err == nil && info.Size() == other.weights.size {
			return own
		}
	}
	return dir
}
