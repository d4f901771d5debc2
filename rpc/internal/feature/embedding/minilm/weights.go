package minilm

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
)

// Load reads the model from a directory. Its errors are those of [Spec.Check]. The file of the weights stays open until the
// model is garbage collected.
func (s *Spec) Load(dir string) (*Model, error) {
	dir = s.locate(dir)
	vocabulary, err := s.vocabulary.open(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = vocabulary.Close() }() // it was only read
	weights, err := s.weights.open(dir)
	if err != nil {
		return nil, err
	}
	tokenizer, tokenizerErr := s.readTokenizer(vocabulary)
	t := readTensors(weights, s.weights.size)
	m := &Model{
		spec:      s,
		tokenizer: tokenizer,
		words:     wordTable{file: weights, fileSize: s.weights.size, start: t.offsetOf("embeddings.word_embeddings.weight")},
		positions: t.floats("embeddings.position_embeddings.weight"),
		segments:  t.floats("embeddings.token_type_embeddings.weight"),
		first:     t.layerNorm("embeddings"),
		layers:    make([]layer, s.layers),
	}
	for i := range m.layers {
		name := fmt.Sprintf("encoder.layer.%d.", i)
		m.layers[i] = layer{
			query:          t.dense(name+"attention.self.query", width, width),
			key:            t.dense(name+"attention.self.key", width, width),
			value:          t.dense(name+"attention.self.value", width, width),
			attended:       t.dense(name+"attention.output.dense", width, width),
			up:             t.dense(name+"intermediate.dense", width, innerWidth),
			down:           t.dense(name+"output.dense", innerWidth, width),
			afterAttention: t.layerNorm(name + "attention.output"),
			afterOutput:    t.layerNorm(name + "output"),
		}
	}
	if err := errors.Join(tokenizerErr, t.err); err != nil {
		_ = weights.Close() // it was only read
		return nil, &Error{Summary: "its files cannot be read", Cause: err}
	}
	return m, nil
}

// A wordTable has a row of embeddings for each token. It is most of a model, so it stays in the file.
type wordTable struct {
	file *os.File
	// fileSize is the size that was verified, and start the offset of the first row.
	fileSize, start int64
}

var errReplaced = errors.New("the local model's file was overwritten while in use: restart the node")

// read copies the embedding of each token into the next of rows.
func (w wordTable) read(rows []float32, tokens []int) error {
	var row [4 * width]byte
	for i, token := range tokens {
		if _, err := w.file.ReadAt(row[:], w.start+int64(token*len(row))); err != nil {
			return errors.Join(w.checkSize(), fmt.Errorf("reading the local model: %w", err))
		}
		decodeFloats(rows[i*width:][:width], row[:])
	}
	return w.checkSize()
}

// checkSize notices that another model was copied over this one, whose vectors would be wrong from then on.
func (w wordTable) checkSize() error {
	info, err := w.file.Stat()
	if err == nil && info.Size() != w.fileSize {
		return errReplaced
	}
	return err
}

func decodeFloats(values []float32, data []byte) {
	for i := range values {
		values[i] = math.Float32frombits(binary.LittleEndian.Uint32(data[4*i:]))
	}
}

// tensors reads float32 tensors from a safetensors file whose checksum was verified. It keeps its first error.
type tensors struct {
	file io.ReaderAt
	// start is the offset of the data, to which the header's offsets are relative.
	start  int64
	header map[string]struct {
		Offsets [2]int64 `json:"data_offsets"`
	}
	// buffer and weights are reused between tensors.
	buffer  [1 << 16]byte
	weights [width * innerWidth]float32
	err     error
}

// readTensors reads the header, which is JSON after its length in 8 bytes.
func readTensors(file io.ReaderAt, size int64) *tensors {
	t := &tensors{file: file}
	header := io.NewSectionReader(file, 0, size)
	var length int64
	t.err = binary.Read(header, binary.LittleEndian, &length)
	if t.err == nil {
		t.start = 8 + length
		t.err = json.NewDecoder(header).Decode(&t.header)
	}
	return t
}

// offsetOf returns where a tensor begins in the file.
func (t *tensors) offsetOf(name string) int64 { return t.start + t.header[name].Offsets[0] }

// read fills values from a tensor.
func (t *tensors) read(values []float32, name string) {
	offset := t.offsetOf(name)
	for len(values) > 0 && t.err == nil {
		count := min(len(values), len(t.buffer)/4)
		_, t.err = t.file.ReadAt(t.buffer[:4*count], offset)
		decodeFloats(values[:count], t.buffer[:])
		values = values[count:]
		offset += 4 * int64(count)
	}
}

func (t *tensors) floats(name string) []float32 {
	offsets := t.header[name].Offsets
	values := make([]float32, (offsets[1]-offsets[0])/4)
	t.read(values, name)
	return values
}

func (t *tensors) dense(name string, inputs, outputs int) dense {
	weights := t.weights[:inputs*outputs]
	bias := make([]float32, outputs)
	t.read(weights, name+".weight")
	t.read(bias, name+".bias")
	return newDense(weights, bias)
}

func (t *tensors) layerNorm(name string) layerNorm {
	return layerNorm{scale: t.floats(name + ".LayerNorm.weight"), shift: t.floats(name + ".LayerNorm.bias")}
}
