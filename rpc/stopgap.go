package rpc

// Delete this file: move the wiring of both workers from cmd/internal/server to this package, as for RunAlerts,
// and the receipt's format to rpc/format.

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

type ArchivalArchiver = archival.Archiver
type ArchivalConfig = archival.Config
type ArchivalRetention = archival.Retention
type ArchivalSessions = archival.Sessions

var ArchivalNew = archival.New

type ErasureBackup = erasure.Backup
type ErasureListener = erasure.Listener
type ErasureMember = erasure.Member
type ErasureReceipt = erasure.Receipt
type ErasureSigned = erasure.Signed
type ErasureWorker = erasure.Worker

var ErasureNewUnmatched = erasure.NewUnmatched
var ErasureOpen = erasure.Open
var ErasurePublicKey = erasure.PublicKey
var ErasureSubject = erasure.Subject
