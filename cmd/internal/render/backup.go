package render

// BackupFile describes one backup file, as `backup list -o json` prints it.
type BackupFile struct {
	File string `json:"file"`
	Kind string `json:"kind"`
	// After is the revision after which an increment begins. Revision is the file's last revision, and Instant its
	// commit timestamp.
	After     uint64 `json:"after,omitempty"`
	Revision  uint64 `json:"revision"`
	Instant   string `json:"instant,omitempty"`
	ClusterID string `json:"cluster_id,omitempty"`
	Lineage   string `json:"lineage,omitempty"`
	Nodes     uint64 `json:"nodes,omitempty"`
	Edges     uint64 `json:"edges,omitempty"`
	Commands  uint64 `json:"commands,omitempty"`
	Created   string `json:"created,omitempty"`
	// Key is the id of the encryption key, or empty for a file in plaintext.
	Key string `json:"encryption_key,omitempty"`
	// Bytes and State are set for scheduled backups. State is "verified", "not verified" or "not good".
	Bytes int64  `json:"bytes,omitempty"`
	State string `json:"state,omitempty"`
	// Damage describes the corruption that left the other fields unknown.
	Damage string `json:"damage,omitempty"`
}
