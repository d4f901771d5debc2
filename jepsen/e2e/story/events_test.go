package story

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"
)

// event changes the server, and makes the same change to the model.
type event struct {
	Event
	apply func(*world)
	// transparent is set if a sender cannot notice the event, so that it may fall between the parts of a conversation.
	transparent bool
}

// A story with this event starts on a cluster. The events that move the data to a single node come after it.
const newLeader = "new-leader"

var events = []event{
	{Event{Name: newLeader}, replaceLeader, true},
	{Event{Name: "restart"}, restart, true},
	{Event{Name: "backup-restore", After: newLeader}, restoreBackup, true},
	{Event{Name: "index-rebuild", After: "backup-restore"}, rebuildIndexes, true},
	{Event{Name: "export-import", After: newLeader}, exportAndImport, false},
	{Event{Name: "retention", After: newLeader}, expire, false},
	{Event{Name: "archival"}, archive, true},
	{Event{Name: "archive-restore", After: "archival"}, restoreArchives, true},
	{Event{Name: "masking"}, mask, false},
	{Event{Name: "quarantine"}, quarantine, false},
	{Event{Name: "erasure", Erases: true}, erase, false},
}

// Ages in days. Each is at least a day away from the age of any conversation, so the time of day does not matter.
const (
	archiveAge   = 32
	retentionAge = 67
)

func replaceLeader(w *world) {
	leader := must(w.cluster.AwaitLeader(w.ctx))
	check(leader.Kill())
	must(w.cluster.AwaitLeader(w.ctx, w.cluster.Others(leader)...))
	check(w.cluster.Start(w.ctx))
	check(w.cluster.AwaitWhole(w.ctx))
}

func restart(w *world) {
	w.kill()
	if w.cluster == nil {
		check(w.nodes[0].Start(w.ctx))
		return
	}
	check(w.cluster.Start(w.ctx))
	check(w.cluster.AwaitWhole(w.ctx))
}

// rebuildIndexes starts the node once with settings that discard the search index and the usage index.
func rebuildIndexes(w *world) {
	if w.cluster != nil { // only in a shrunk story
		restoreBackup(w)
	}
	dataDir := w.nodes[0].DataDir()
	w.startNode(dataDir, "--search", "off", "--usage-metadata", "team")
	w.get("/v1/usage")
	check(w.nodes[0].Stop(w.ctx))
	w.startNode(dataDir)
}

func restoreBackup(w *world) {
	file := filepath.Join(w.tempDir(), "story.mgb")
	dataDir := w.tempDir()
	w.command("backup", "create", "-o", file)
	w.run("backup", "restore", file, "--data-dir", dataDir, "--allow-missing-receipts") // no one was erased since
	w.startNode(dataDir)
	w.command("cluster", "jobs", "resume", "archive-deletion")
}

func exportAndImport(w *world) {
	restoreArchives(w)
	w.importIntoNewNode(w.command("export"))
}

func (w *world) importIntoNewNode(export string) {
	for _, s := range w.in(Expired) {
		s.orphaned = true
	}
	w.vault = w.tempDir()
	w.judged = 0 // an export has one tenant, and no rule
	w.extracted = 0
	w.alertID = ""
	w.twin = chain{}
	w.hasPhotos = false
	w.startNode(w.tempDir())
	w.command("import", "--strict", "--without-plugins", w.tempFile("export.jsonl", export))
	w.setPrices()
	if w.masking {
		mask(w)
	}
}

// expire applies a retention policy. A period starts by the server's clock, so the sessions are first given their age
// in the story, by importing an export with earlier creation times.
func expire(w *world) {
	restoreArchives(w)
	w.importSurvey()
	var export strings.Builder
	for line := range strings.Lines(w.command("export")) {
		record := decode(line)
		if strings.Contains(record.text("node.session.metadata.conversation_id")+record.text("node.session.metadata.session_key"), "survey") {
			record["node"].(map[string]any)["created_at"] = w.epoch.Add(time.Hour)
			line = encode(record) + "\n"
		}
		if s := w.owners[record.text("node.id")]; s != nil && record.at("node.session") != nil {
			record["node"].(map[string]any)["created_at"] = s.Traces[0].Start
			line = encode(record) + "\n"
		}
		export.WriteString(line)
	}
	w.importIntoNewNode(export.String())
	w.startSurvey()
	compareWithPreview := w.previewRetention()
	const policy = "/v1/retention/policies/story"
	w.call("PUT", policy, encode(object{"days": retentionAge, "level": "gdpr", "auto_delete": true, "is_default": true}))
	for _, s := range w.sessions {
		if s.Gone() || Days-s.Day < retentionAge {
			continue
		}
		s.State = Expired
		s.folded = true
		for _, id := range s.ids {
			w.await(func() error {
				if status, _ := w.request("GET", "/v1/sessions/"+id, ""); status != http.StatusNotFound {
					return fmt.Errorf("session %s has not expired", s.Key)
				}
				return nil
			})
		}
	}
	w.awaitSurveyExpiry()
	compareWithPreview()
	w.call("DELETE", policy, "")
}

func archive(w *world) {
	w.postToReturners("archive")
	for _, s := range w.in(Live) {
		if Days-s.Day > archiveAge {
			s.State = Archived
			w.postToSessions(s, "archive")
		}
	}
}

func restoreArchives(w *world) {
	w.restoreChatFiles()
	w.postToReturners("restore")
	for _, s := range w.sessions {
		if s.State == Archived {
			s.State = Live
			w.postToSessions(s, "restore")
		}
	}
}

func (w *world) postToSessions(s *session, action string) {
	for _, id := range append([]string{s.ids[0]}, s.experimentSessions...) {
		w.post("/v1/sessions/"+id+"/"+action, object{})
	}
}

func mask(w *world) {
	w.post("/v1/plugins/pii_redactor/enable", object{})
	w.masking = true
}

func quarantine(w *world) {
	w.post("/v1/quarantines", object{"source": BadSource, "reason": "Not our policy"})
	w.quarantining = true
	for _, s := range w.in(Live, Archived) {
		s.quarantined = true
	}
}

func erase(w *world) {
	w.eraseDuringOutage()
	// --deleted also covers what derives from sessions that have expired.
	args := []string{"erase", "--user", w.story.Subject}
	for _, s := range w.sessions {
		if s.User != w.story.Subject {
			continue
		}
		if s.State == Expired {
			args = append(args, "--deleted")
		}
		s.State = Erased
	}
	w.checkDryRun(args)
	w.eraseBesideSystemPrompts(args)
	w.subjectErased = true
	w.sendOldSheets()
}
