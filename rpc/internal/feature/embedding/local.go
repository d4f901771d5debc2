package embedding

// This file embeds texts in this process, if no endpoint is configured.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/embedding/minilm"
)

const (
	// localModelPrefix and a model's name identify it in stored vectors.
	localModelPrefix = "builtin/"
	// maxLocalPasses bounds the texts that are embedded at once. Each needs up to 5 MB.
	maxLocalPasses = 8
	// The pause after a failure to get the model doubles from minLoadBackoff to maxLoadBackoff. After a download that
	// wasted more than costlyBytes, it doubles up to maxCostlyBackoff.
	minLoadBackoff   = time.Second
	maxLoadBackoff   = time.Minute
	maxCostlyBackoff = time.Hour
	costlyBytes      = 10 << 20
	megabyte         = 1_000_000
)

// An encoder is a [minilm.Model].
type encoder interface {
	ReadsScript(text string) bool
	ReadsLanguage(text string) bool
	CountTokens(text string) int
	Embed(ctx context.Context, text string) ([]float64, error)
	EmbedFirst(ctx context.Context, text string, tokens int, pause func()) ([]float64, error)
}

// A localModel is a model in this process, once its files are there.
type localModel struct {
	download minilm.Download
	// passes is a semaphore for the texts that are being embedded.
	passes  chan struct{}
	queries queryQueue
	// checked is closed after the first look at the directory, and loaded once other goroutines may read model.
	checked, loaded chan struct{}
	model           encoder
	// failure is that of the last attempt to get the model.
	failure     atomic.Pointer[minilm.Error]
	downloading atomic.Bool
}

func newLocalModel(c Config) *localModel {
	passes := min(runtime.GOMAXPROCS(0), maxLocalPasses)
	return &localModel{
		download: minilm.Download{Model: c.LocalSpec(), Dir: c.LocalDir, Hub: c.LocalHub},
		passes:   make(chan struct{}, passes),
		queries:  queryQueue{maxTokens: passes * queuedTokensPerPass},
		checked:  make(chan struct{}),
		loaded:   make(chan struct{}),
	}
}

// LoadLocalModel loads the local model, and downloads the files that are missing. It retries until it succeeds or ctx is
// done. Every node calls it once.
func (j *Job) LoadLocalModel(ctx context.Context) {
	l := j.Client.local
	err := j.tryLoad(ctx, j.Client.loadLocal)
	close(l.checked)
	announce := sync.OnceFunc(func() {
		_, total := l.download.Progress()
		j.Logger.Info("downloading the local embedding model; recall ranks by words meanwhile",
			"model", l.download.Model.Repository(), "megabytes", total/megabyte, "dir", l.download.Dir)
	})
	for backoff := minLoadBackoff; ; backoff *= 2 {
		if errors.Is(err, fs.ErrNotExist) {
			announce()
			err = j.tryLoad(ctx, j.Client.downloadAndLoad)
		}
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return
		}
		l.reportFailure(err, j.Logger)
		backoff = min(backoff, l.maxBackoff())
		select {
		case <-time.After(backoff):
		case <-ctx.Done():
			return
		}
		err = j.tryLoad(ctx, j.Client.loadLocal)
	}
	j.Logger.Info("loaded the local embedding model", "dir", l.download.Dir)
}

// tryLoad returns the error of load, also if that panics.
func (j *Job) tryLoad(ctx context.Context, load func(context.Context) error) error {
	err := panics.Catch(func() error { return load(ctx) })
	if errors.Is(err, panics.ErrPanic) {
		panics.Log(j.Logger, err)
		j.Client.local.downloading.Store(false)
		return &minilm.Error{Summary: "an internal error occurred", Cause: err}
	}
	return err
}

// loadLocal also calibrates the model. A query would abandon that work when its caller leaves.
func (c *Client) loadLocal(ctx context.Context) error {
	model, err := c.LocalSpec().Load(c.LocalDir)
	if err != nil {
		return err
	}
	c.local.model = model
	if c.CalibrateRecall {
		if _, err := c.calibrate(ctx, minilm.Dimensions); err != nil {
			return err // ctx is done
		}
	}
	close(c.local.loaded)
	return nil
}

func (c *Client) downloadAndLoad(ctx context.Context) error {
	l := c.local
	l.downloading.Store(true)
	err := l.download.Run(ctx)
	l.downloading.Store(false)
	if err != nil {
		return err
	}
	return c.loadLocal(ctx)
}

// reportFailure logs a failure unless it repeats the last one.
func (l *localModel) reportFailure(err error, logger hclog.Logger) {
	failure, _ := errors.AsType[*minilm.Error](err) // any other error is that of a cancelled context
	if last := l.failure.Swap(failure); last == nil || last.Summary != failure.Summary {
		logger.Warn("the local embedding model is unavailable; retrying, and recall ranks by words meanwhile", "error", err)
	}
}

func (l *localModel) maxBackoff() time.Duration {
	if received, _ := l.download.Progress(); received > costlyBytes {
		return maxCostlyBackoff
	}
	return maxLoadBackoff
}

// current returns the model, or nil if this node lacks it. Just after a start, it waits for files that are there.
func (l *localModel) current(ctx context.Context) encoder {
	select {
	case <-l.checked:
	case <-ctx.Done():
	}
	select {
	case <-l.loaded:
		return l.model
	default:
		return nil
	}
}

// LocalProblem returns why the local model is not loaded, or "". It names no path or address.
func (c *Client) LocalProblem(ctx context.Context) string {
	l := c.local
	if l.current(ctx) != nil {
		return ""
	}
	reason := "it is being loaded"
	received, total := l.download.Progress()
	failure := l.failure.Load()
	isDownloading := l.downloading.Load() && (failure == nil || received >= megabyte)
	if isDownloading {
		reason = fmt.Sprintf("it is being downloaded (%d of %d MB)", received/megabyte, total/megabyte)
	} else if failure != nil {
		reason = failure.Summary
	}
	return "this node lacks the local embedding model, so Recall finds a memory only by its words: " + reason
}

// understands reports whether the model is loaded, and can embed a query.
func (l *localModel) understands(ctx context.Context, query string) bool {
	model := l.current(ctx)
	return model != nil && model.ReadsLanguage(query)
}

// embed needs a loaded model. The vector of a text in a script that it does not know is nil.
func (l *localModel) embed(ctx context.Context, texts []string) ([][]byte, error) {
	vectors := make([][]byte, len(texts))
	for i, text := range texts {
		if !l.model.ReadsScript(text) {
			continue
		}
		vector, err := l.runPass(ctx, text)
		if err != nil {
			return nil, err
		}
		vectors[i] = quantize(vector)
	}
	return vectors, nil
}

// runPass waits for a free pass, and embeds a text.
func (l *localModel) runPass(ctx context.Context, text string) ([]float64, error) {
	select {
	case l.passes <- struct{}{}:
		defer func() { <-l.passes }()
	case <-ctx.Done():
	}
	if err := ctx.Err(); err != nil { // select picks at random if both cases are ready
		return nil, err
	}
	return l.model.Embed(ctx, text)
}

// await reports whether the model was loaded before ctx was done.
func (l *localModel) await(ctx context.Context) bool {
	select {
	case <-l.loaded:
		return true
	case <-ctx.Done():
		return false
	}
}

// CheckLocalFiles verifies the files of the local model. Its error wraps [fs.ErrNotExist] if one is missing.
func (c Config) CheckLocalFiles() error { return c.LocalSpec().Check(c.LocalDir) }

// LocalSpec describes the local model that c selects. It is nil if there is no such model.
func (c Config) LocalSpec() *minilm.Spec {
	for _, spec := range minilm.Specs() {
		if spec.Choice == cmp.Or(c.LocalModel, minilm.English.Choice) {
			return spec
		}
	}
	return nil
}
