package library

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/images/imagestore"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// ReadCall asks a host for a part of an image.
	ReadCall = "image-read"
	// ProgressCall asks a host about the images that it fetches.
	ProgressCall = "image-progress"

	// chunkBytes is all that a copy has in flight, so that it can't fill the queues of the link that Raft uses.
	chunkBytes      = 512 << 10
	chunkTimeout    = 20 * time.Second
	chunkRetries    = 3
	progressTimeout = time.Second
)

type readRequest struct {
	SHA256 string `json:"sha256"`
	Offset int64  `json:"offset"`
	// Suspect asks for no data, but reports that the copy did not match the checksum.
	Suspect bool `json:"suspect,omitempty"`
}

// AnswerRead answers ReadCall.
func (l *Library) AnswerRead(_ context.Context, _ pki.Peer, body []byte) (any, error) {
	var q readRequest
	if err := json.Unmarshal(body, &q); err != nil || !images.IsChecksum(q.SHA256) {
		return nil, errdefs.Errorf("invalid request for an image")
	}
	f, err := os.Open(l.store.Path(q.SHA256))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	chunk, n := make([]byte, chunkBytes), 0
	if !q.Suspect {
		n, err = f.ReadAt(chunk, q.Offset)
	}
	if err == io.EOF {
		err = nil
	}
	if q.Suspect || err != nil {
		l.mu.Lock()
		l.suspect[q.SHA256] = true
		l.mu.Unlock()
	}
	return chunk[:n], err
}

// sources returns the other hosts from which an image can be fetched now.
func (l *Library) sources(i images.Image) ([]string, error) {
	hosts := l.hosts()
	holders := slices.DeleteFunc(slices.Clone(i.Hosts), func(h string) bool { return h == l.deps.Config.Name || !slices.Contains(hosts, h) })
	if len(holders) == 0 {
		return nil, errors.New("no host has a copy any more; delete the image and upload it again")
	}
	if alive := slices.DeleteFunc(slices.Clone(holders), func(h string) bool { return !l.alive(h) }); len(alive) > 0 {
		return alive, nil
	}
	return nil, fmt.Errorf("no host with a copy is responding (%s)", textfmt.Some(holders, 4))
}

// download fetches an image from one host. Each attempt takes the next one.
func (l *Library) download(ctx context.Context, i images.Image, f *fetch) error {
	sources, err := l.sources(i)
	if err != nil {
		return err
	}
	r := &remoteFile{l: l, ctx: ctx, host: sources[f.attempts%len(sources)], sum: i.SHA256, fetch: f, pace: throttle.Pacer(ctx, 1)}
	_, unpin, err := l.store.Write(ctx, r, i.SizeBytes, i.SHA256)
	if errors.Is(err, imagestore.ErrChecksum) {
		_, _ = r.ask(readRequest{SHA256: i.SHA256, Suspect: true}) // the next attempt reports it again
		return fmt.Errorf("the copy from %s does not match the checksum", r.host)
	}
	if err == nil {
		unpin()
	}
	return err
}

// remoteFile reads an image from another host.
type remoteFile struct {
	l         *Library
	ctx       context.Context
	host, sum string
	fetch     *fetch
	pace      func()
	offset    int64
	buffered  []byte
}

func (r *remoteFile) ask(q readRequest) (chunk []byte, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, chunkTimeout)
	defer cancel()
	err = r.l.deps.Peers.Ask(ctx, r.host, ReadCall, q, &chunk)
	return chunk, err
}

func (r *remoteFile) Read(p []byte) (int, error) {
	for retries := 0; len(r.buffered) == 0; retries++ {
		r.pace()
		chunk, err := r.ask(readRequest{SHA256: r.sum, Offset: r.offset})
		switch {
		case err == nil && len(chunk) == 0:
			return 0, io.EOF
		case err == nil:
			r.buffered, r.offset = chunk, r.offset+int64(len(chunk))
			r.l.mu.Lock()
			r.fetch.done, r.fetch.failure = r.offset, ""
			r.l.mu.Unlock()
		case retries == chunkRetries || !r.l.alive(r.host) || !throttle.Sleep(r.ctx, syncInterval):
			return 0, fmt.Errorf("read from %s: %w", r.host, err)
		}
	}
	n := copy(p, r.buffered)
	r.buffered = r.buffered[n:]
	return n, nil
}

// progress has a host's copies by checksum.
type progress map[string]images.Copy

// AnswerProgress answers ProgressCall.
func (l *Library) AnswerProgress(context.Context, pki.Peer, []byte) (any, error) {
	return l.localProgress(), nil
}

func (l *Library) localProgress() progress {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := progress{}
	for sum, size := range l.present { // until the document store lists them
		all[sum] = images.Copy{DoneBytes: size}
	}
	for sum, f := range l.fetches {
		all[sum] = images.Copy{DoneBytes: f.done, Error: f.failure}
	}
	return all
}

func (l *Library) askProgress(ctx context.Context, host string) (all progress, err error) {
	if host == l.deps.Config.Name {
		return l.localProgress(), nil
	}
	if !l.alive(host) {
		return nil, errors.New("it is down")
	}
	ctx, cancel := context.WithTimeout(ctx, progressTimeout)
	defer cancel()
	err = l.deps.Peers.Ask(ctx, host, ProgressCall, nil, &all)
	return all, err
}
