package depot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// Receipts of erasures lie beside the backups: a graph that comes from a backup of before must forget the same again.
const (
	receiptPrefix = "erasure-"
	receiptSuffix = ".json"
)

// maxReceiptBytes bounds what is read of one.
const maxReceiptBytes = 4 << 20

// PutReceipt keeps the receipt of an erasure, for as long as the depot is there.
func (d *Depot) PutReceipt(ctx context.Context, erasure string, text []byte) error {
	if err := d.files.put(ctx, receiptPrefix+erasure+receiptSuffix, bytes.NewReader(text), int64(len(text))); err != nil {
		return fmt.Errorf("store the receipt of erasure %s: %w", erasure, err)
	}
	return nil
}

// Receipts are all that were kept, in the order of their names.
func (d *Depot) Receipts(ctx context.Context) (texts [][]byte, err error) {
	names, err := d.files.list(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the receipts of erasures: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if !strings.HasPrefix(name, receiptPrefix) || !strings.HasSuffix(name, receiptSuffix) {
			continue
		}
		in, err := d.files.open(ctx, name)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", name, err)
		}
		text, err := io.ReadAll(io.LimitReader(in, maxReceiptBytes))
		if err = errors.Join(err, in.Close()); err != nil {
			return nil, fmt.Errorf("read %s: %w", name, err)
		}
		texts = append(texts, text)
	}
	return texts, nil
}
