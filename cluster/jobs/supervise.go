package jobs

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Supervise calls run, and again with a backoff after each panic, until it returns or ctx is done. onResult, which may
// be nil, receives each panic, and nil once run has then lasted for a minute.
func Supervise(ctx context.Context, logger hclog.Logger, onResult func(error), run func(context.Context)) {
	supervising, finish := context.WithCancel(ctx)
	defer finish()
	loop := Loop{
		Backoff: firstPause, MaxBackoff: lastPause,
		OnResult: onResult, Logger: logger, Level: hclog.Error, Message: "job failed; restarting",
	}
	isRestart := false
	loop.Step = func(context.Context) (more bool, err error) {
		if isRestart {
			defer time.AfterFunc(lastPause, func() { loop.report(nil) }).Stop()
		}
		isRestart = true
		run(ctx)
		finish()
		return false, nil
	}
	loop.Run(supervising)
}
