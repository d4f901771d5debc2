package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// damage kills nodes and corrupts one file of each. A node must detect that, and either repair itself or refuse to
// start and name the file; its disk is then wiped. It must never run on corrupt data.
func damage(pattern string, corrupt func(*os.File, int64) error) func(context.Context, *Rig, []*cluster.Node) (effect, error) {
	return func(_ context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
		if err := each(targets, (*cluster.Node).Kill); err != nil {
			return effect{}, err
		}
		return r.damaged(targets), each(targets, func(node *cluster.Node) error {
			return corruptLargest(filepath.Join(node.DataDir(), pattern), corrupt)
		})
	}
}

// damaged returns the effect for stopped nodes with corrupt files.
func (r *Rig) damaged(targets []*cluster.Node) effect {
	return effect{
		holds: func(context.Context) error { return stopped(targets) },
		heal: func(ctx context.Context) error {
			return each(targets, func(node *cluster.Node) error { return r.revive(ctx, node) })
		},
	}
}

// rot corrupts the tables of running nodes, reads them, and kills the nodes. A node whose read fails must first replace
// its store; any other restarts on the corrupt files.
func rot(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	return r.damaged(targets), each(targets, func(node *cluster.Node) error {
		if _, err := r.Cluster.Snapshot(ctx, node); err != nil { // flush first: data in memory cannot be corrupted
			return err
		}
		generation, err := r.onlyGeneration(ctx, node)
		if err != nil {
			return err
		}
		files, err := filepath.Glob(filepath.Join(generation, "*.sst"))
		if err != nil {
			return err
		}
		corrupted := 0
		for _, name := range files {
			switch err := corruptLargest(name, flipBits); {
			case err == nil:
				corrupted++
			case !errors.Is(err, ErrNotInForce): // otherwise the table was compacted away meanwhile
				return err
			}
		}
		if corrupted == 0 {
			return fmt.Errorf("%w: %s has no rows on its disk", ErrNotInForce, node.Name())
		}
		if err := r.readAll(ctx, node); err == nil { // the reads were served from memory
			return node.Kill()
		}
		ctx, cancel := context.WithTimeout(ctx, refillsAfterRot)
		defer cancel()
		err = r.poll(ctx, "the corrupt store is replaced", func(context.Context) (bool, error) { return isRemoved(generation), nil })
		return errors.Join(err, node.Kill())
	})
}

// readAll reads every record of a node.
func (r *Rig) readAll(ctx context.Context, node *cluster.Node) error {
	conn, err := r.Connect(node.Addresses().API)
	if err != nil {
		return err
	}
	stream, err := graphgrpc.NewGraphTransferServiceClient(conn).Export(ctx, &pb.ExportRequest{})
	return receive.Each(stream, err, func(*pb.ExportResponse) {})
}

// corruptLargest corrupts the largest file that matches the pattern.
func corruptLargest(pattern string, corrupt func(*os.File, int64) error) error {
	files, err := filepath.Glob(pattern)
	if err != nil {
		return err
	}
	var largest string
	var size int64
	for _, name := range files {
		info, err := os.Stat(name)
		if err != nil {
			return err
		}
		if info.Size() > size {
			largest, size = name, info.Size()
		}
	}
	if size == 0 {
		return fmt.Errorf("%w: there is no %s", ErrNotInForce, pattern)
	}
	f, err := os.OpenFile(largest, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(corrupt(f, size), f.Close())
}

// flipBits inverts one byte in each page.
func flipBits(f *os.File, size int64) error {
	for at := int64(page / 2); at < size; at += page {
		b := make([]byte, 1)
		if _, err := f.ReadAt(b, at); err != nil {
			return err
		}
		b[0] ^= 0xff
		if _, err := f.WriteAt(b, at); err != nil {
			return err
		}
	}
	return nil
}

// page is the unit in which disks lose data.
const page = 4096

// zeroPages zeroes every second page, and leaves the first intact.
func zeroPages(f *os.File, size int64) error {
	for at := int64(page); at < size; at += 2 * page {
		if _, err := f.WriteAt(make([]byte, min(page, size-at)), at); err != nil {
			return err
		}
	}
	return nil
}

// cutInHalf truncates a file to half its size.
func cutInHalf(f *os.File, size int64) error { return f.Truncate(size / 2) }

// revive starts a node with corrupt files until it stays up. The third attempt uses an empty disk.
func (r *Rig) revive(ctx context.Context, node *cluster.Node) error {
	for life := range 3 {
		if life == 2 {
			if err := node.Wipe(); err != nil {
				return err
			}
		}
		err := node.Start(ctx)
		if err == nil {
			r.logf("%s, damaged, stays in its life %d", node.Name(), life+1)
			return nil
		}
		if !errors.Is(err, cluster.ErrExited) {
			return err
		}
		if !refusesByName(err.Error(), node.DataDir()) {
			return fmt.Errorf("it does not say which of its files is damaged: %w", err)
		}
		if err := node.Kill(); err != nil { // the process has exited; Kill only clears its state
			return err
		}
	}
	return fmt.Errorf("%w: with an empty disk, too", cluster.ErrExited)
}

// refusesByName reports whether a process exited without a panic, and its last line names a file in its data directory.
func refusesByName(output, folder string) bool {
	if strings.Contains(output, "\npanic: ") || strings.Contains(output, "\nfatal error: ") {
		return false
	}
	lines := strings.Split(strings.TrimSpace(output), "\n")
	return strings.Contains(lines[len(lines)-1], folder+string(filepath.Separator))
}
