package minilm

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
)

// Load reads the model from a directory. Its errors are those of [Check].
func Load(dir string) (*Model, error) {
	words, err := vocabularyFile.open(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = words.Close() }() // it was only read
	weights, err := weightsFile.open(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = weights.Close() }() // likewise
	text, err := io.ReadAll(words)
	t := readTensors(weights)
	m := &Model{
		vocabulary: newVocabulary(string(text)),
		words:      t.floats("embeddings.word_embeddings.weight"),
		positions:  t.floats("embeddings.position_embeddings.weight"),
		segments:   t.floats("embeddings.token_type_embeddings.weight"),
		first:      t.layerNorm("embeddings"),
	}
	for i := range m.layers {
		name := fmt.Sprintf("encoder.layer.%d.", i)
		m.layers[i] = layer{
			query:          t.linear(name+"attention.self.query", width, width),
			key:            t.linear(name+"attention.self.key", width, width),
			value:          t.linear(name+"attention.self.value", width, width),
			attended:       t.linear(name+"attention.output.dense", width, width),
			up:             t.linear(name+"intermediate.dense", width, innerWidth),
			down:           t.linear(name+"output.dense", innerWidth, width),
			afterAttention: t.layerNorm(name + "attention.output"),
			afterOutput:    t.layerNorm(name + "output"),
		}
	}
	if err := errors.Join(err, t.err); err != nil {
		return nil, &Error{Summary: "its files cannot be read", Cause: err}
	}
	return m, nil
}

// tensors reads float32 tensors from a safetensors file whose checksum was verified. It keeps its first error.
type tensors struct {
	file io.ReaderAt
	// start is the offset of the data, to which the header's offsets are relative.
	start  int64
	header map[string]struct {
		Offsets [2]int64 `json:"data_offsets"`
	}
	buffer [1 << 16]byte
	err    error
}

// readTensors reads the header, which is JSON after its length in 8 bytes.
func readTensors(file io.ReaderAt) *tensors {
	t := &tensors{file: file}
	header := io.NewSectionReader(file, 0, weightsFile.size)
	var length int64
	t.err = binary.Read(header, binary.LittleEndian, &length)
	if t.err == nil {
		t.start = 8 + length
		t.err = json.NewDecoder(header).Decode(&t.header)
	}
	return t
}

// read fills values from a tensor, beginning at an index.
func (t *tensors) read(values []float32, name string, index int) {
	offset := t.start + t.header[name].Offsets[0] + 4*int64(index)
	for len(values) > 0 && t.err == nil {
		count := min(len(values), len(t.buffer)/4)
		_, t.err = t.file.ReadAt(t.buffer[:4*count], offset)
		for i := range count {
			values[i] = math.Float32frombits(binary.LittleEndian.Uint32(t.buffer[4*i:]))
		}
		values = values[count:]
		offset += 4 * int64(count)
	}
}

func (t *tensors) floats(name string) []float32 {
	offsets := t.header[name].Offsets
	values := make([]float32, (offsets[1]-offsets[0])/4)
	t.read(values, name, 0)
	return values
}

// linear reads a dense layer, whose weights are stored by output.
func (t *tensors) linear(name string, inputs, outputs int) matrix {
	m := newMatrix(inputs, outputs)
	column := make([]float32, inputs)
	for j := range outputs {
		t.read(column, name+".weight", j*inputs)
		m.setColumn(j, column, 1)
	}
	t.read(m.bias, name+".bias", 0)
	return m
}

func (t *tensors) layerNorm(name string) layerNorm {
	return layerNorm{scale: t.floats(name + ".LayerNorm.weight"), shift: t.floats(name + ".LayerNorm.bias")}
}
