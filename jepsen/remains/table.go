package remains

import (
	"bytes"
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The store prepends its own header to the tables that Pebble writes.
const (
	tableSuffix = ".sst"
	headerMagic = "MGSTORE\x00"
	headerBytes = 32
)

// rows visits every key and value of a table. Its blocks are compressed, so a search of the raw bytes can miss a text.
func rows(content []byte, visit func([]byte)) (err error) {
	if bytes.HasPrefix(content, []byte(headerMagic)) {
		content = content[min(headerBytes, len(content)):]
	}
	file, err := inMemory(content)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return errors.Join(err, file.Close())
	}
	var options pebble.Options
	options.EnsureDefaults()
	reader, err := sstable.NewReader(context.Background(), readable, options.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, readable.Close())
	}
	defer func() { err = errors.Join(err, reader.Close()) }()
	// The store keeps all values in its tables. This panics if it ever keeps some elsewhere.
	all, err := reader.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, all.Close()) }()
	for row := all.First(); row != nil; row = all.Next() {
		value, _, err := row.Value(nil)
		if err != nil {
			return err
		}
		visit(row.K.UserKey)
		visit(value)
	}
	return all.Error()
}

func inMemory(content []byte) (vfs.File, error) {
	const name = "table"
	disk := vfs.NewMem()
	file, err := disk.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	if _, err := file.Write(content); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	if err := file.Close(); err != nil {
		return nil, err
	}
	return disk.Open(name)
}
