package s3dir

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
)

// S3 has no request for a bucket's size, so it is summed from a listing. For a large bucket that takes minutes. It then
// continues in the background, and its result is reused for reuseFactor times as long as it took.
const (
	usageWait, usageTimeout = 3 * time.Second, time.Hour
	reuseFactor             = 20
)

// usage is the size of a bucket.
type usage struct {
	mu       sync.Mutex
	bytes    uint64
	err      error
	expires  time.Time
	counting chan struct{} // closed when a count ends; nil if none is running
}

var usages sync.Map // by Store

// Space compares the size of all versions in the whole bucket with the configured quota.
func (d *Dir) Space() (free, total uint64, err error) {
	if total = uint64(d.store.QuotaMiB) << 20; total == 0 {
		return 0, 0, nil
	}
	found, _ := usages.LoadOrStore(d.store, &usage{err: unavailable{errors.New("the bucket's size is still being counted")}})
	u := found.(*usage)
	if done := u.refresh(d.session); done != nil {
		select {
		case <-done:
		case <-d.ctx.Done():
		case <-time.After(usageWait):
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.err != nil {
		return 0, 0, u.err
	}
	return total - min(u.bytes, total), total, nil
}

// refresh starts a count if one is due, and returns u.counting.
func (u *usage) refresh(s *session) <-chan struct{} {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.counting != nil || time.Now().Before(u.expires) {
		return u.counting
	}
	u.counting = make(chan struct{})
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), usageTimeout)
		defer cancel()
		began := time.Now()
		bytes, err := s.count(ctx, true)
		if minio.ToErrorResponse(err).StatusCode == http.StatusNotImplemented { // a server without versioning
			bytes, err = s.count(ctx, false)
		}
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.bytes, u.err = bytes, nil; err != nil {
			u.err = unavailable{err}
		} else if took := time.Since(began); took > usageWait {
			u.expires = time.Now().Add(reuseFactor * took)
		}
		close(u.counting)
		u.counting = nil
	}()
	return u.counting
}

func (s *session) count(ctx context.Context, versions bool) (bytes uint64, err error) {
	for v := range s.client.ListObjectsIter(ctx, s.store.Bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: versions}) {
		if v.Err != nil {
			return 0, v.Err
		}
		bytes += uint64(max(v.Size, 0))
	}
	return bytes, ctx.Err() // the iterator ends silently then
}
