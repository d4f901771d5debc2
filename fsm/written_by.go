package fsm

import (
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// auditLevel is the feature level that introduced written_by and the audit log.
const auditLevel = 2

// credentialOf returns the credential id that a command's records get as written_by. Below auditLevel it returns none
// and removes the field from imported records, because replicas of the previous release drop it as unknown.
func (a *applier) credentialOf(c *logpb.Command) string {
	if a.batch.System().FeatureLevel >= auditLevel {
		return c.CredentialId
	}
	for _, n := range c.GetImport().GetNodes() {
		n.WrittenBy = ""
		if s := n.GetSession(); s != nil {
			s.WrittenBy = ""
		}
	}
	for _, e := range c.GetImport().GetEdges() {
		e.WrittenBy = ""
	}
	return ""
}
