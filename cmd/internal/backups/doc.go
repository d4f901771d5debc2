// Package backups saves backups of a running cluster to files and directories, and restores data directories from them.
//
// It is a client of BackupService: it takes full backups, follows the log to write incremental ones, and selects the
// files needed to restore to a given time or revision. A file gets its final name only once it is complete and synced.
// Any gap between a full backup and its last increment is reported. A process that is killed at any point resumes where
// it stopped. Package fsm/backup defines the contents of a backup.
package backups
