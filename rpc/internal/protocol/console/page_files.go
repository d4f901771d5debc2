package console

// This file serves uploads and downloads, which the code of the commands reads and writes.

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
)

const (
	// maxTransfers bounds the uploads and downloads of a node. Each also holds a rendering slot.
	maxTransfers    = 4
	transferTimeout = 10 * time.Minute
	// maxDownloadBytes bounds a download after compression, which is how it is held in memory.
	maxDownloadBytes = 64 << 20
)

func (c Commands) hasFiles() bool { return c.ImportItems != nil && c.ExportList != nil }

// transfer gives a page that reads or writes a file more time than others have.
func (c *console) transfer(page func(*visit) error) func(*visit) error {
	return func(v *visit) error {
		if !v.OffersFiles {
			return &pageError{http.StatusNotFound, "This server offers no uploads or downloads."}
		}
		select {
		case c.transfers <- struct{}{}:
			defer func() { <-c.transfers }()
		default:
			return &pageError{http.StatusServiceUnavailable, "This node is busy with other uploads and downloads."}
		}
		control := http.NewResponseController(v.w)
		_ = control.SetReadDeadline(time.Time{})                                    // it fails only on a closed connection
		_ = control.SetWriteDeadline(time.Now().Add(transferTimeout + pageTimeout)) // likewise
		ctx, cancel := context.WithTimeout(v.r.Context(), transferTimeout)
		defer cancel()
		identity, _ := metadata.FromOutgoingContext(v.ctx)
		v.ctx = metadata.NewOutgoingContext(ctx, identity)
		return page(v)
	}
}

func (c *console) uploadPage(v *visit) error {
	v.Section = "datasets"
	if err := v.needsRole("writer"); err != nil {
		return err
	}
	return v.show("upload", "Upload test cases", v.Data)
}

// uploadItems leaves the reader's notes in visit.Data, also if it fails.
func (c *console) uploadItems(v *visit) (string, error) {
	if err := v.needsRole("writer"); err != nil {
		return "", err
	}
	name := v.field("dataset")
	if name != v.Param("dataset") {
		name = strings.TrimSpace(name)
	}
	if name == "" || v.r.MultipartForm == nil || len(v.r.MultipartForm.File["file"]) != 1 {
		return "", badRequest("Name a dataset, and choose one file.")
	}
	file := v.r.MultipartForm.File["file"][0]
	if file.Size > maxUploadBytes {
		return "", errFormTooLarge
	}
	var columns []string
	for _, meaning := range []string{"input", "expected_output"} {
		if column := v.trimmed(meaning); column != "" {
			columns = append(columns, column+"="+meaning)
		}
	}
	store := c.cfg.Commands.ImportItems
	if v.Submitted("replace") {
		store = c.cfg.Commands.ReplaceItems
	}
	if store == nil {
		return "", badRequest("This server cannot replace items.")
	}
	rows, notes, err := store(v.ctx, c.cfg.Conn, name, file, v.trimmed("encoding"), columns)
	v.Data = notes
	if err != nil {
		return "", err
	}
	d, err := c.datasets().GetDataset(v.ctx, &pb.DatasetRequest{Dataset: name})
	if err != nil {
		return "", err
	}
	text := fmt.Sprintf("Read %s. The dataset now has %s.", plural(rows, "row"), plural(d.ItemCount, "item"))
	v.Notice = &reference{link("datasets", d.Id), "Open " + d.Name, text}
	return "", nil
}

// downloadedList returns the name of the file and the request for the list that the address selects.
func (c *console) downloadedList(v *visit) (string, proto.Message, error) {
	name := v.r.PathValue("list")
	switch name {
	case "items":
		d, err := c.datasets().GetDataset(v.ctx, &pb.DatasetRequest{Dataset: v.Param("dataset")})
		return d.GetName(), &pb.ListDatasetItemsRequest{Dataset: d.GetId()}, err
	case "traces":
		req, err := c.traceFilter(v)
		return name, req, err
	case "calls":
		filters, err := c.callFilter(v)
		return name, selection.Copy(&pb.ListCallsRequest{Kind: v.Param("kind")}, filters), err
	case "scores":
		filters, err := c.selection(v)
		return name, selection.Copy(&pb.ListScoresRequest{Name: v.Param("name"), Source: v.Param("source")}, filters), err
	}
	return "", nil, &pageError{http.StatusNotFound, "There is no such download."}
}

// download writes the whole file before it sends any of it. A failure is then an error page, and a browser detects a
// broken connection by the length. Warnings, which a file has no place for, are shown first.
func (c *console) download(v *visit) error {
	name, list, err := c.downloadedList(v)
	if err != nil {
		return err
	}
	file := newSpool(maxDownloadBytes)
	warnings, err := c.cfg.Commands.ExportList(v.ctx, c.cfg.Conn, list, v.Param("format"), file)
	if err != nil {
		return err
	}
	if len(warnings) > 0 && v.Param("anyway") == "" {
		return v.show("download", "Before you download", warnings)
	}
	content, err := file.open()
	if err != nil {
		return err
	}
	return v.sendFile(name+"."+v.Param("format"), file.size, content)
}

func (v *visit) sendFile(name string, size int, content io.Reader) error {
	h := v.w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	h.Set("Content-Length", strconv.Itoa(size))
	_, _ = io.Copy(v.w, content) // it fails only if the client is gone
	return nil
}

// A spool holds a file in memory, compressed. A temporary file would escape encryption and erasure.
type spool struct {
	compressed  bytes.Buffer
	compressor  *gzip.Writer
	size, limit int
}

func newSpool(limit int) *spool {
	s := &spool{limit: limit}
	s.compressor, _ = gzip.NewWriterLevel(&s.compressed, gzip.BestSpeed) // the level is valid
	return s
}

func (s *spool) Write(p []byte) (int, error) {
	if s.compressed.Len() > s.limit {
		return 0, badRequest("The file has more than %d MiB even when compressed. Select less, or run "+
			"memory-graph export --table or memory-graph dataset export.", s.limit>>20)
	}
	s.size += len(p)
	return s.compressor.Write(p)
}

// open ends the writing.
func (s *spool) open() (io.Reader, error) {
	if err := s.compressor.Close(); err != nil {
		return nil, err
	}
	return gzip.NewReader(&s.compressed)
}
