package vault

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault/internal/shelf"
)

// A Policy says how long archives are kept.
type Policy struct {
	PolicyID      string `json:"policy_id"`
	RetentionDays int    `json:"retention_days"`
	// AutoDelete lets the vault delete expired archives.
	AutoDelete bool `json:"auto_delete"`
	// ComplianceLevel is standard, hipaa, gdpr or pci.
	ComplianceLevel string `json:"compliance_level"`
	// LegalHold blocks every deletion of the policy's archives. Only this project's vaults support it.
	LegalHold bool `json:"legal_hold,omitempty"`
}

// MaxRetentionDays is a hundred years.
const MaxRetentionDays = 36525

// Check reports the first invalid field.
func (p *Policy) Check() error {
	switch {
	case p.PolicyID == "" || len(p.PolicyID) > 128:
		return errors.New("policy_id must be 1 to 128 bytes")
	case p.RetentionDays < 0 || p.RetentionDays > MaxRetentionDays:
		return fmt.Errorf("retention_days is %d, use 0 to %d", p.RetentionDays, MaxRetentionDays)
	}
	switch p.ComplianceLevel {
	case "standard", "hipaa", "gdpr", "pci":
		return nil
	}
	return fmt.Errorf("compliance_level is %.40q, use standard, hipaa, gdpr or pci", p.ComplianceLevel)
}

// Due reports whether an archive under the policy may be deleted now. The retention period starts at archival. If the
// policy has no period, the archive's own applies; with neither, the archive is kept.
func (p *Policy) Due(archivedAt time.Time, ownDays int, now time.Time) bool {
	days := cmp.Or(p.RetentionDays, ownDays)
	expires := p.AutoDelete && !p.LegalHold && days > 0
	return expires && now.After(archivedAt.AddDate(0, 0, days))
}

// Policies stores the policies of one of this project's vaults in a directory.
type Policies struct{ shelf *shelf.Shelf }

// OpenPolicies opens or creates the directory.
func OpenPolicies(root string, now time.Time) (*Policies, error) {
	s, err := shelf.Open(root, now)
	return &Policies{s}, err
}

// Set creates or updates a policy.
func (all *Policies) Set(p Policy) error {
	if err := p.Check(); err != nil {
		return err
	}
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return all.shelf.SetOrPut(p.PolicyID, text)
}

// Get looks a policy up; fs.ErrNotExist when there is none.
func (all *Policies) Get(id string) (p Policy, err error) {
	text, err := all.shelf.Record(id)
	if err == nil {
		err = json.Unmarshal(text, &p)
	}
	return p, err
}

// Held returns an ErrHeld if an archive's policy ("" for none) forbids its deletion.
func (all *Policies) Held(id string) error {
	if id == "" {
		return nil
	}
	p, err := all.Get(id)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("policy %s is missing and may be a legal hold: create it again", id) // not to be taken for an archive that is gone
	}
	if err != nil {
		return fmt.Errorf("check whether policy %s is a legal hold: %w", id, err)
	}
	if p.LegalHold {
		return ErrHeld
	}
	return nil
}
