// Package archival moves sessions from the graph to a vault and restores them.
//
// A session is evicted from the graph only after its archive has been read back from the vault in a separate request,
// decrypted and found equal to the export, and only if the session has not been written to since. Every step is
// replicated state, so after a crash at any point the next attempt finishes the work. If a session is deleted during
// its upload, its archival state is kept for a minute, so that an archive that still arrives is deleted too. The
// package knows neither how the graph is stored nor who calls it.
package archival
