package s3dir

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// session is the state that a directory shares with everything opened through it. Once a request has failed despite
// retries, all later ones fail too, so nothing is decided on the basis of a missing answer.
type session struct {
	ctx     context.Context // the interfaces of files have none
	failure atomic.Pointer[unavailable]
	client  minio.Core
	store   Store
	watch   *stallWatch

	readahead fsproxy.Readahead

	mu       sync.Mutex
	listings map[string]map[string]object // by prefix and name; the latest, with this session's changes
	drafts   map[string]*draft            // by key
}

// object is a file or a common prefix in a listing.
type object struct {
	key      string
	isDir    bool
	size     int64
	modified time.Time
	etag     string
	version  string   // the oldest one, if exists
	exists   bool     // the key has more than delete markers
	others   []string // the newer versions and all delete markers
}

// nullVersion is that of an object in a bucket without versioning. Some servers list it, but reject it in requests.
const nullVersion = "null"

// Err wraps fsproxy.ErrUnavailable once the session has failed.
func (s *session) Err() error {
	if err := context.Cause(s.ctx); err != nil {
		return unavailable{err}
	}
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// unavailable hides its cause from errors.Is, because an errno of the network says nothing about a file.
type unavailable struct{ cause error }

func (e unavailable) Error() string { return "object storage: " + e.cause.Error() }
func (unavailable) Unwrap() error   { return fsproxy.ErrUnavailable }

// outcome translates the error of a request.
func (s *session) outcome(err error) error {
	switch code := minio.ToErrorResponse(err).Code; {
	case err == nil:
		return nil
	case code == minio.NoSuchKey || code == minio.NoSuchVersion:
		return fs.ErrNotExist
	case code == minio.PreconditionFailed:
		return fs.ErrExist
	case minio.ToErrorResponse(err).StatusCode == http.StatusInsufficientStorage || strings.HasSuffix(code, "QuotaExceeded"):
		return fmt.Errorf("bucket %s at %s: %w (%s)", s.store.Bucket, s.store.Endpoint, syscall.ENOSPC, code) // reading and deleting still work
	}
	s.failure.CompareAndSwap(nil, &unavailable{fmt.Errorf("bucket %s at %s: %w", s.store.Bucket, s.store.Endpoint, err)})
	return s.Err()
}

// list fetches the entries directly below a prefix, which is empty or ends with a slash.
func (s *session) list(prefix string) (map[string]object, error) {
	all, err := s.listPages(prefix, true)
	if minio.ToErrorResponse(err).StatusCode == http.StatusNotImplemented { // a server without versioning
		all, err = s.listPages(prefix, false)
	}
	if err != nil {
		return nil, s.outcome(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listings[prefix] = all
	return maps.Clone(all), nil
}

func (s *session) listPages(prefix string, versions bool) (map[string]object, error) {
	all := map[string]object{}
	for v := range s.client.ListObjectsIter(s.ctx, s.store.Bucket, minio.ListObjectsOptions{Prefix: prefix, WithVersions: versions}) {
		if v.Err != nil {
			return nil, v.Err
		}
		name, isDir := strings.CutSuffix(strings.TrimPrefix(v.Key, prefix), "/")
		if name == "." || !fs.ValidPath(name) || strings.Contains(name, "/") {
			continue
		}
		if isDir {
			all[name+"/"] = object{key: v.Key, isDir: true, exists: true}
			continue
		}
		o := all[name]
		if o.key = v.Key; v.IsDeleteMarker {
			o.others = append(o.others, v.VersionID)
		} else { // versions are listed newest first
			if o.exists {
				o.others = append(o.others, o.version)
			}
			o.exists, o.version, o.size, o.modified, o.etag = true, v.VersionID, v.Size, v.LastModified, v.ETag
		}
		all[name] = o
	}
	return all, s.ctx.Err() // the iterator ends silently then
}

// find looks a key up in the latest listing of its prefix.
func (s *session) find(key string) (object, error) {
	prefix, name := path.Split(key)
	s.mu.Lock()
	_, listed := s.listings[prefix]
	s.mu.Unlock()
	if !listed {
		if _, err := s.list(prefix); err != nil {
			return object{}, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.listings[prefix][name]; o.exists {
		return o, s.Err()
	} else if dir := s.listings[prefix][name+"/"]; dir.exists {
		return dir, s.Err()
	}
	return object{}, cmp.Or(s.Err(), fs.ErrNotExist)
}

// note applies a change of this session to the listings.
func (s *session) note(o object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	prefix, name := path.Split(o.key)
	if listing := s.listings[prefix]; listing != nil {
		listing[name] = o
	}
	for prefix != "" && o.exists {
		dir := object{key: prefix, isDir: true, exists: true}
		if prefix, name = path.Split(strings.TrimSuffix(prefix, "/")); s.listings[prefix] != nil {
			s.listings[prefix][name+"/"] = dir
		}
	}
}

// put creates an object. It fails with fs.ErrExist if the key has another one.
func (s *session) put(key string, content []byte, retainUntil time.Time) error {
	digest, sha, _ := s.digests(bytes.NewReader(content)) // that can't fail
	info, err := exclusively(putOptions(retainUntil), func(options minio.PutObjectOptions) (minio.UploadInfo, error) {
		return s.client.PutObject(s.ctx, s.store.Bucket, key, bytes.NewReader(content), int64(len(content)), digest, sha, options)
	})
	if err = s.outcome(err); errors.Is(err, fs.ErrExist) {
		return s.checkOwn(key, content)
	} else if err != nil {
		return err
	}
	s.note(object{key: key, exists: true, version: info.VersionID, size: int64(len(content)), modified: time.Now(), etag: info.ETag})
	return nil
}

// checkOwn returns fs.ErrExist unless an object has some content. It does if only the response to a put was lost.
func (s *session) checkOwn(key string, content []byte) error {
	prefix, _ := path.Split(key)
	if _, err := s.list(prefix); err != nil {
		return err
	}
	o, err := s.find(key)
	if err != nil || o.size != int64(len(content)) {
		return cmp.Or(s.Err(), fs.ErrExist)
	}
	stored := make([]byte, len(content))
	if err := s.get(o, stored, 0); err != nil || !bytes.Equal(stored, content) {
		return cmp.Or(s.Err(), fs.ErrExist)
	}
	return nil
}

func wholeSecond(t time.Time) time.Time { return t.Truncate(time.Second).Add(time.Second).UTC() }

// get fills p from an object. The client retries requests, but not a response that breaks off.
func (s *session) get(o object, p []byte, off int64) error {
	if err := s.Err(); err != nil {
		return err
	}
	for attempt := 0; len(p) > 0; attempt++ {
		var options minio.GetObjectOptions
		if o.version != nullVersion || len(o.others) > 0 {
			options.VersionID = o.version
		}
		if err := options.SetRange(off, off+int64(len(p))-1); err != nil {
			return err
		}
		body, _, _, err := s.client.GetObject(s.ctx, s.store.Bucket, o.key, options)
		if err != nil {
			return s.outcome(err)
		}
		n, err := io.ReadFull(body, p)
		body.Close()
		if p, off = p[n:], off+int64(n); err != nil && (attempt == attempts || !throttle.Sleep(s.ctx, time.Duration(attempt)*100*time.Millisecond)) {
			return s.outcome(err)
		}
	}
	return nil
}

// remove deletes all versions of an object. The oldest is last, so that no other takes its place.
func (s *session) remove(o object) error {
	key := o.key
	for _, version := range append(slices.Clone(o.others), o.version) {
		err := s.client.RemoveObject(s.ctx, s.store.Bucket, key, minio.RemoveObjectOptions{VersionID: version})
		if version == nullVersion && minio.ToErrorResponse(err).Code == minio.InvalidArgument {
			err = s.client.RemoveObject(s.ctx, s.store.Bucket, key, minio.RemoveObjectOptions{})
		}
		// Servers use different codes for a lock, and some the same as for a missing permission.
		if status := minio.ToErrorResponse(err).StatusCode; status == http.StatusForbidden || status == http.StatusBadRequest {
			if _, until := s.retention(key, version); until.After(time.Now().Add(-clockSkew)) {
				return fsproxy.ErrRetained
			}
			return fmt.Errorf("%w: %v", fs.ErrPermission, err.Error())
		}
		if err = s.outcome(err); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	s.note(object{key: key})
	return nil
}

// clockSkew is how far a server's clock may be off before it rejects all requests.
const clockSkew = 15 * time.Minute

// retention returns the lock of a version, or zero values if that is unknown. It reads the object's headers, because the
// client can't parse every server's response to GetObjectRetention.
func (s *session) retention(key, version string) (minio.RetentionMode, time.Time) {
	info, _ := s.client.StatObject(s.ctx, s.store.Bucket, key, minio.StatObjectOptions{VersionID: version})
	until, _ := time.Parse(time.RFC3339, info.Metadata.Get("X-Amz-Object-Lock-Retain-Until-Date"))
	return minio.RetentionMode(info.Metadata.Get("X-Amz-Object-Lock-Mode")), until
}

// retain locks an object in compliance mode, which no account can lift or shorten.
func (s *session) retain(o object, until time.Time) error {
	options := minio.PutObjectRetentionOptions{Mode: new(minio.Compliance), RetainUntilDate: new(wholeSecond(until)), VersionID: o.version}
	err := s.client.PutObjectRetention(s.ctx, s.store.Bucket, o.key, options)
	if status := minio.ToErrorResponse(err).StatusCode; status == http.StatusForbidden || status == http.StatusBadRequest {
		switch mode, end := s.retention(o.key, o.version); {
		case mode == minio.Compliance && !end.Before(until):
			return nil
		case mode == minio.Governance:
			err = fmt.Errorf("%w: the object is locked in governance mode; remove the bucket's default retention", err)
		}
	}
	return s.outcome(err)
}
