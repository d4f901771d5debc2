// Package savedfile saves recorded photos, documents and audio in a directory that only their owner can read.
//
// It never replaces a file, and writes nothing outside that directory. It knows nothing of the forms in which a file
// was sent: the server reads those.
package savedfile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// Name returns the name under which a file is saved. It has the start of the file's id, because two files may have one name.
func Name(m *pb.Media) string {
	extension := path.Ext(m.Filename)
	return fmt.Sprintf("%s-%.8s%s", strings.TrimSuffix(m.Filename, extension), m.MediaId, extension)
}

// Save downloads a file that ListMedia returned into dir, which it creates if necessary. An equal file may be there already.
func Save(ctx context.Context, traces graphgrpc.TraceServiceClient, dir string, m *pb.Media) error {
	req := &pb.GetMediaRequest{MediaId: m.MediaId, NodeId: m.NodeId}
	file, err := traces.GetMedia(ctx, req, grpc.MaxCallRecvMsgSize(graph.MaxContextBytes))
	if err == nil {
		err = create(dir, Name(m), file.Data)
	}
	if err != nil {
		return fmt.Errorf("save %s in %s: %w", Name(m), dir, err)
	}
	return nil
}

func create(dir, name string, data []byte) (err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		if old, readErr := root.ReadFile(name); readErr == nil && bytes.Equal(old, data) {
			return nil
		}
		return errors.New("another file has that name")
	}
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err := errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, root.Remove(name))
	}
	return nil
}
