package collector

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/metrics/timeseries"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/durable"
)

const (
	// saveInterval bounds the data that a crash loses.
	saveInterval = 10 * time.Minute
	// finalSaveTimeout is how long a closing daemon waits for its disk.
	finalSaveTimeout = 3 * time.Second
	// spareBytes is the free space left to Raft's log and the guests, which need it more.
	spareBytes = 2 * hostinfo.CriticalFreeBytes
)

// Persist loads the saved store, and saves changes periodically and when ctx ends. Nothing else waits for the disk.
func (r *Recorder) Persist(ctx context.Context) {
	restored, err := taskgroup.UnlessHung(ctx, func() (*timeseries.Store, error) { return r.restore(), nil })
	if err != nil {
		return // the readings since startup must not overwrite the files
	}
	r.mu.Lock()
	r.store = restored
	r.mu.Unlock()

	saveCtx, cancelSave := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelSave()
	context.AfterFunc(ctx, func() { time.AfterFunc(finalSaveTimeout, cancelSave) })
	unsaved, failed := map[string][]byte{}, false
	for running := true; running && saveCtx.Err() == nil; {
		running = throttle.Sleep(ctx, saveInterval)
		r.mu.Lock()
		maps.Copy(unsaved, r.store.Changed())
		r.mu.Unlock()
		_, err := taskgroup.UnlessHung(saveCtx, func() (any, error) { return nil, r.save(unsaved) })
		if err != nil && !failed {
			r.p.Log.Warn("the load history can't be saved; it is kept in memory meanwhile", zap.Error(err))
		}
		failed = err != nil
	}
}

// restore reads the files. An unusable one leaves a gap.
func (r *Recorder) restore() *timeseries.Store {
	store := timeseries.NewStore()
	for _, name := range store.Files() {
		path := filepath.Join(r.p.Dir, name)
		file, err := os.ReadFile(path)
		if err == nil {
			err = store.Restore(name, file)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			r.p.Log.Warn("part of the load history is lost", zap.String("file", path), zap.Error(err))
		}
	}
	entries, _ := os.ReadDir(r.p.Dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") { // a temporary file left by a crash
			_ = os.Remove(filepath.Join(r.p.Dir, e.Name()))
		}
	}
	return store
}

// save writes files, and removes those that it has written from the map.
func (r *Recorder) save(files map[string][]byte) error {
	for name, file := range files {
		if err := durable.MkdirAll(r.p.Dir, 0o700); err != nil {
			return err
		}
		if free, err := sensors.FreeBytes(r.p.Dir); err == nil && free < spareBytes {
			return fmt.Errorf("only %d MiB are left in %s", free>>20, r.p.Dir)
		}
		if err := durable.WriteFile(filepath.Join(r.p.Dir, name), file, 0o600); err != nil {
			return err
		}
		delete(files, name)
	}
	return nil
}
