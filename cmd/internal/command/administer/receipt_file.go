package administer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// checkReceiptFile refuses a --receipt that cannot be written, before anything is erased. An empty path is no receipt.
func checkReceiptFile(path string, wait bool) error {
	if path == "" {
		return nil
	}
	if !wait {
		return cli.Usagef("--receipt requires --wait; without it, get the receipt later with `%s`", showReceiptCommand("ERASURE"))
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = errors.Join(file.Close(), os.Remove(path))
	} else if info, statErr := os.Stat(path); statErr == nil && !info.IsDir() {
		err = nil
	} else if statErr == nil {
		err = fmt.Errorf("%s is a directory", path)
	}
	if err != nil {
		return cli.Usagef("--receipt: %v; nothing was erased", err)
	}
	return nil
}

// writeReceipt saves the receipt of a finished erasure. A restore needs every receipt, so a file that is already there
// is kept under a numbered name.
func writeReceipt(c *cli.Call, path string, e *pb.Erasure) error {
	if path == "" {
		return nil
	}
	err := keepPrevious(c, path)
	if err == nil {
		err = os.WriteFile(path, append(e.GetReceipt(), '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write the receipt: %w; get it with `%s`", err, showReceiptCommand(e.GetErasureId()))
	}
	return nil
}

// warnUnsavedReceipt says how to get a receipt that the command stopped waiting for. An empty path is no receipt.
func warnUnsavedReceipt(c *cli.Call, path, id string) {
	if path == "" {
		return
	}
	fmt.Fprintf(c.Stderr, "warning: the receipt was not saved; when the erasure is complete, get it with `%s`\n", showReceiptCommand(id))
}

// keepPrevious renames a regular file that is not empty, from NAME.json to the first free NAME.N.json.
func keepPrevious(c *cli.Call, path string) error {
	if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return nil
	}
	extension := filepath.Ext(path)
	for n := 1; ; n++ {
		kept := fmt.Sprintf("%s.%d%s", strings.TrimSuffix(path, extension), n, extension)
		if _, err := os.Lstat(kept); err == nil {
			continue
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := os.Rename(path, kept); err != nil {
			return err
		}
		fmt.Fprintln(c.Stderr, render.Sanitize("the previous "+path+" is now "+kept))
		return nil
	}
}

func showReceiptCommand(id string) string {
	return "memory-graph erase show " + id + " --receipt > FILE"
}
