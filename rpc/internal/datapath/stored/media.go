package stored

import "encoding/base64"

// MaxMediaBytes bounds a file that spans refer to.
const MaxMediaBytes = 24 << 20

// MediaID returns the id of the file with a SHA-256. Langfuse's SDKs compute the same.
func MediaID(sha256 []byte) string { return base64.URLEncoding.EncodeToString(sha256)[:22] }
