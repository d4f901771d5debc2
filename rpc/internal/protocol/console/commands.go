package console

import (
	"context"
	"io"
	"mime/multipart"
	"regexp"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// Commands is the code of the command line that reads and writes files for pages. It lives in the layer above, so
// the program passes it in. A page does not offer what needs a nil function.
type Commands struct {
	// ImportItems adds the rows of a file to a dataset, as `dataset import` does. columns has entries NAME=MEANING.
	ImportItems func(
		ctx context.Context, conn grpc.ClientConnInterface, dataset string, file *multipart.FileHeader, encoding string, columns []string,
	) (rows int, notes []string, err error)
	// ReplaceItems is ImportItems with --replace. Its notes have the counts.
	ReplaceItems func(
		ctx context.Context, conn grpc.ClientConnInterface, dataset string, file *multipart.FileHeader, encoding string, columns []string,
	) (rows int, notes []string, err error)
	// ExportList writes all pages of a list of traces, calls, scores or dataset items, in the format of a file name's ending.
	ExportList func(ctx context.Context, conn grpc.ClientConnInterface, list proto.Message, ending string, w io.Writer) (warnings []string, err error)
}

var plainShellWord = regexp.MustCompile(`^[\w./:-]+$`)

// Command returns a shell command to copy, for the server and the tenant of this page.
func (v *visit) Command(words ...string) string {
	words = append(words, "--address", v.origin)
	if v.Base != Path {
		words = append(words, "--tenant", v.Who.GetTenant())
	}
	command := []string{"memory-graph"}
	for _, word := range words {
		if !plainShellWord.MatchString(word) {
			word = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
		command = append(command, word)
	}
	return strings.Join(command, " ")
}
