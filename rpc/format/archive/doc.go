// Package archive implements mg-archive/1, a compressed, encrypted and self-describing format for keeping a byte stream
// in third-party storage.
//
// An archive has two parts. The payload is the stream, compressed with zstd and encrypted with its own data key. The
// manifest is a small JSON object that describes the contents and holds the wrapped data key, so rotating the wrapping
// key rewrites only the manifest. A document combines both parts in one JSON object.
//
// Reading and writing use constant memory. A stream that is read to its end without an error is authentic. A truncated,
// modified, reordered or substituted payload, or a modified manifest, gives an error that identifies the problem.
//
// The package does not interpret the stream, or store or schedule archives. docs/reference/archive-format.md specifies the
// format.
package archive
