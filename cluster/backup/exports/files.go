package exports

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

const (
	// OpenCall has a host begin a FileRequest, and ReadCall fetches the next Chunk of the response.
	OpenCall, ReadCall = "files-open", "files-read"
	// MaxPath limits a path in a restore point, in bytes.
	MaxPath = 4096

	// pollTimeout is how long a ReadCall waits for data.
	pollTimeout = 10 * time.Second
	callTimeout = pollTimeout + 30*time.Second
)

// Format selects what a FileRequest returns.
type Format string

// The values of Format.
const (
	List Format = "list" // a hostinfo.FileListing as JSON
	Raw  Format = "raw"
	Tar  Format = "tar"
	Zip  Format = "zip"
)

// FileRequest asks for a file or folder of a restore point.
type FileRequest struct {
	Guest    string `json:"guest"`
	Point    string `json:"point"`
	Path     string `json:"path"`
	Format   Format `json:"format"`
	After    string `json:"after,omitempty"`
	Operator string `json:"operator,omitempty"`
}

// Check validates the form of the request.
func (q FileRequest) Check() error {
	switch {
	case len(q.Path) > MaxPath || len(q.After) > MaxPath:
		return fmt.Errorf("a path may have at most %d bytes", MaxPath)
	case !strings.HasPrefix(q.Path, "/") || q.Format != List && strings.Trim(q.Path, "/") == "":
		return errors.New("a path begins with a file system, like /disk0p2/Users: list / to see them")
	case !slices.Contains([]Format{List, Raw, Tar, Zip}, q.Format):
		return errors.New("the format must be raw, tar or zip")
	}
	return nil
}

func (q FileRequest) audit() (operation string, detail map[string]any) {
	if operation = "read-files"; q.Format == List {
		operation = "list-files"
	}
	return operation, map[string]any{"point": q.Point, "guest_path": q.Path}
}

var openCall = operations.Call[FileRequest]{Name: OpenCall, Roles: func(FileRequest) []auth.Role { return []auth.Role{auth.Administrator} }}

type readRequest struct {
	Stream string `json:"stream"`
	Cancel bool   `json:"cancel,omitempty"`
}

// AnswerOpen answers OpenCall with the ID of a stream.
func (p *Points) AnswerOpen(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	q, giver, err := openCall.Receive(p.Signatures, from, body)
	if err = cmp.Or(err, q.Check()); err != nil {
		return nil, err
	}
	operation, detail := q.audit()
	if err := p.Log.RecordFor(ctx, giver, q.Guest, operation, detail, true); err != nil {
		return nil, err
	}
	return p.begin(q, from.Name)
}

// AnswerRead answers ReadCall.
func (p *Points) AnswerRead(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	var q readRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, errdefs.Errorf("invalid request: %w", err)
	}
	return p.next(ctx, q, from.Name)
}

// OpenFiles logs a request, runs it on a host that has the point, and waits for the beginning of the response.
func (p *Points) OpenFiles(ctx context.Context, point restorepoint.Point, q FileRequest) (io.ReadCloser, error) {
	operation, detail := q.audit()
	if err := p.Log.Record(ctx, q.Operator, q.Guest, operation, detail); err != nil {
		return nil, err
	}
	hosts := slices.Clone(point.Hosts)
	if i := slices.Index(hosts, p.Config.Name); i > 0 {
		hosts[0], hosts[i] = hosts[i], hosts[0]
	}
	var failures []error
	for _, host := range hosts {
		r := &response{p: p, ctx: ctx, request: q, host: host}
		if err := r.open(); err != nil {
			failures = append(failures, err)
			continue
		}
		if err := r.fill(); err != nil && err != io.EOF {
			r.Close()
			return nil, err
		}
		return r, nil
	}
	return nil, cmp.Or(errors.Join(failures...), errdefs.Errorf("no host has the restore point"))
}

// response reads a stream of this host or of another one.
type response struct {
	p            *Points
	ctx          context.Context
	request      FileRequest
	host, stream string
	chunk        Chunk
}

func (r *response) open() (err error) {
	if r.host == r.p.Config.Name {
		r.stream, err = r.p.begin(r.request, r.host)
		return err
	}
	ctx, cancel := context.WithTimeout(r.ctx, callTimeout)
	defer cancel()
	return openCall.Send(ctx, r.p.Signatures, r.p.Peers.Command, r.host, r.request, &r.stream)
}

func (r *response) ask(ctx context.Context, q readRequest) (c Chunk, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if r.host == r.p.Config.Name {
		return r.p.next(ctx, q, r.host)
	}
	err = r.p.Peers.Command(ctx, r.host, ReadCall, q, &c) // a repeated call would skip a chunk
	return c, err
}

func (r *response) fill() (err error) {
	for len(r.chunk.Data) == 0 && err == nil {
		switch {
		case r.chunk.Error != "":
			return errdefs.Errorf("%s", r.chunk.Error)
		case r.chunk.End:
			return io.EOF
		}
		r.chunk, err = r.ask(r.ctx, readRequest{Stream: r.stream})
	}
	return err
}

func (r *response) Read(b []byte) (int, error) {
	err := r.fill()
	if err != nil && err != io.EOF && r.ctx.Err() == nil { // HTTP can't carry the reason any more
		r.p.Records.Note(audit.Fault, r.request.Guest, 0, map[string]any{"what": "a copy from restore point " + r.request.Point + " is incomplete", "reason": err.Error()})
	}
	n := copy(b, r.chunk.Data)
	r.chunk.Data = r.chunk.Data[n:]
	return n, err
}

func (r *response) Close() (err error) {
	if !r.chunk.End {
		_, err = r.ask(r.p.Tasks.Context(), readRequest{Stream: r.stream, Cancel: true})
	}
	return err
}
