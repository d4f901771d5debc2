package usage

import (
	"context"
	"errors"
	"strings"
	"testing"
)

func TestATimedOutScanForATextNamesAPeriodAndSearch(t *testing.T) {
	for contains, wantsSearch := range map[string]bool{"rm -rf": true, "": false} {
		err := (&listing{contains: contains}).explainTimeout(context.DeadlineExceeded)
		namesPeriod := strings.Contains(err.Error(), "shorter period")
		if !errors.Is(err, context.DeadlineExceeded) || !namesPeriod || strings.Contains(err.Error(), "search") != wantsSearch {
			t.Errorf("with the text %q the error is: %v", contains, err)
		}
	}
}
