package server

// This file lets the console read and write files with the code of the commands.

import (
	"context"
	"errors"
	"io"
	"mime/multipart"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/improve"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/investigate"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

const (
	// The limits of an upload's rows, which are all in memory before the first is stored.
	maxUploadRows     = 100_000
	maxUploadRowBytes = 64 << 20
	maxFileNotes      = 20
)

func consoleCommands() rpc.Commands {
	return rpc.Commands{ImportItems: itemUpload{}.store, ReplaceItems: itemUpload{replace: true}.store, ExportList: exportList}
}

// fileNotes collects the first lines that a command prints to standard error.
type fileNotes []string

func (n *fileNotes) Write(line []byte) (int, error) {
	switch {
	case len(*n) < maxFileNotes:
		*n = append(*n, strings.TrimSpace(string(line)))
	case len(*n) == maxFileNotes:
		*n = append(*n, "Further warnings are not shown.")
	}
	return len(line), nil
}

type itemUpload struct{ replace bool }

func (u itemUpload) store(
	ctx context.Context, conn grpc.ClientConnInterface, dataset string, upload *multipart.FileHeader, encoding string, columns []string,
) (int, []string, error) {
	file := improve.ItemFile{
		Source:   importer.Source{Name: upload.Filename, Open: func() (io.ReadCloser, error) { return upload.Open() }},
		Options:  importer.RowOptions{Encoding: encoding, Meanings: columns},
		MaxBytes: maxUploadRowBytes,
		MaxRows:  maxUploadRows,
		Replace:  u.replace,
	}
	var notes fileNotes
	rows, err := improve.ImportItems(ctx, cli.InProcess(conn, io.Discard, &notes), dataset, file)
	return rows, notes, usageAsStatus(err)
}

func exportList(ctx context.Context, conn grpc.ClientConnInterface, list proto.Message, ending string, w io.Writer) (_ []string, err error) {
	var notes fileNotes
	c := cli.InProcess(conn, w, &notes)
	items, isDataset := list.(*pb.ListDatasetItemsRequest)
	switch {
	case !isDataset:
		err = investigate.ExportList(ctx, c, list, ending)
	case ending == "jsonl":
		err = improve.ExportItems(ctx, c, items, "items")
	case ending == "chat.jsonl":
		err = improve.ExportItems(ctx, c, items, "chat")
	case ending == "xlsx":
		err = improve.ExportItems(ctx, c, items, "xlsx")
	default:
		err = cli.Usagef("format %.40q: want xlsx, jsonl or chat.jsonl", ending)
	}
	return notes, usageAsStatus(err)
}

// usageAsStatus makes a command's usage error a refusal of the request.
func usageAsStatus(err error) error {
	if errors.As(err, new(cli.UsageError)) {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	return err
}
