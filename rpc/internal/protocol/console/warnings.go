package console

// This file collects the warnings of the API's replies, which the layout prints above every page.

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"
)

const maxPageWarnings = 50

// A warningList has each warning of a page once. The parts of a page may load concurrently.
type warningList struct {
	mu    sync.Mutex
	texts []string
}

func (l *warningList) add(texts ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, text := range nonEmpty(texts) {
		if len(l.texts) >= maxPageWarnings && !slices.Contains(l.texts, text) {
			text = "Further warnings are not shown."
		}
		if !slices.Contains(l.texts, text) {
			l.texts = append(l.texts, text)
		}
	}
}

// Warnings returns those of the page's replies, and the page's own.
func (v *visit) Warnings() []string {
	v.warnings.mu.Lock()
	defer v.warnings.mu.Unlock()
	return slices.Clone(v.warnings.texts)
}

// warningsKey is the context key of the list that gets the warnings of a call.
type warningsKey struct{}

// quietCtx is for a call whose warnings are not about the page, or which the page prints in a place of their own.
func (v *visit) quietCtx() context.Context { return context.WithValue(v.ctx, warningsKey{}, nil) }

// A collectingConn adds the warnings of each reply to the list of the call's context, if it has one.
type collectingConn struct{ grpc.ClientConnInterface }

func (c collectingConn) Invoke(ctx context.Context, method string, req, reply any, options ...grpc.CallOption) error {
	err := c.ClientConnInterface.Invoke(ctx, method, req, reply, options...)
	list, isCollected := ctx.Value(warningsKey{}).(*warningList)
	if warned, ok := reply.(interface{ GetWarnings() []string }); ok && isCollected {
		list.add(warned.GetWarnings()...)
	}
	return err
}
