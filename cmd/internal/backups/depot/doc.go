// Package depot is the backup repository: it takes full backups on a schedule and stores them in a directory or an S3
// bucket.
//
// A backup gets its final name only once it is complete. Each one is read back and verified, and a marker next to it
// records the result. Older backups are deleted only after the newest one passes verification, never after a failure.
// The scheduler ([Keeper]) derives its state from the repository, so a new leader resumes where the previous one
// stopped. The caller supplies the functions that write and verify a backup.
package depot
