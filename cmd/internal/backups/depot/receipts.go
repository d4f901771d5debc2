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

// Erasure receipts are stored next to the backups, because a graph restored from an older backup must repeat the
// erasures.
const (
	receiptPrefix = "erasure-"
	receiptSuffix = ".json"
)

// maxReceiptBytes limits how much of a receipt is read.
const maxReceiptBytes = 4 << 20

// PutReceipt stores the receipt of an erasure permanently.
func (d *Depot) PutReceipt(ctx context.Context, erasure string, text []byte) error {
	if err := d.files.put(ctx, receiptPrefix+erasure+receiptSuffix, bytes.NewReader(text), int64(len(text))); err != nil {
		return fmt.Errorf("store the receipt of erasure %s: %w", erasure, err)
	}
	return nil
}

// Receipts returns all stored receipts, ordered by name.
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
