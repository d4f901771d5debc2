package jobfailure

import (
	"errors"
	"maps"
	"sync"
	"time"
)

// A Failure describes the consecutive failed attempts of a job.
type Failure struct {
	// Code and Tenant are those of the last attempt. Tenant is the first one that it failed for, or empty.
	Code, Tenant string
	// TenantCodes has the code of each tenant that the last attempt failed for. It is not changed later.
	TenantCodes map[string]string
	Tries       uint32
	Since       time.Time
}

// String returns the cause, for operators.
func (f Failure) String() string {
	text := f.Code
	if f.Code == codeUnknown {
		text = "see the node's log"
	}
	if f.Tenant != "" {
		text = "tenant " + f.Tenant + ": " + text
	}
	return text
}

// A Tracker holds the failures of one node. The zero value is ready for concurrent use.
type Tracker struct {
	mu      sync.Mutex
	failing map[string]Failure
}

// Report records the result of an attempt. A nil error clears the job's failure.
func (t *Tracker) Report(job string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		delete(t.failing, job)
		return
	}
	f, again := t.failing[job]
	if !again {
		f.Since = time.Now()
	}
	f.TenantCodes = tenantCodes(err)
	tenant, ok := errors.AsType[tenantError](err)
	if ok {
		err = tenant // of joined errors, take the code of the tenant that is named
	}
	f.Code = Code(err)
	f.Tenant = tenant.name
	f.Tries++
	if t.failing == nil {
		t.failing = map[string]Failure{}
	}
	t.failing[job] = f
}

// tenantCodes returns the codes of the joined results of [OfTenant], by name.
func tenantCodes(err error) map[string]string {
	codes := map[string]string{}
	if joined, isJoined := err.(interface{ Unwrap() []error }); isJoined {
		for _, part := range joined.Unwrap() {
			maps.Copy(codes, tenantCodes(part))
		}
	} else if tenant, ok := errors.AsType[tenantError](err); ok {
		codes[tenant.name] = Code(tenant)
	}
	return codes
}

// Failing returns the failures by job.
func (t *Tracker) Failing() map[string]Failure {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.failing)
}
