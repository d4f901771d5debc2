package stored

import (
	"crypto/sha256"
	"encoding/base64"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// MaxMediaBytes bounds a file that spans refer to.
const MaxMediaBytes = 24 << 20

// MediaID returns the id of the file with a SHA-256. Langfuse's SDKs compute the same.
func MediaID(sha256 []byte) string { return base64.URLEncoding.EncodeToString(sha256)[:22] }

// FileID returns the id of the file of a part. data is its content, which an upload does not need.
func FileID(p message.Part, data []byte) string {
	if id := p.UploadID(); id != "" {
		return id
	}
	sum := sha256.Sum256(data)
	return MediaID(sum[:])
}
