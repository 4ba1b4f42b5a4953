// Package library is the cluster's image library: it takes uploads, and copies images to the hosts that need them.
//
// The document store has a document for each image, with its checksum and the hosts that hold a copy. Each host fetches
// and deletes its own files to match the document store (sync.go), so nothing depends on the member that took a
// request.
package library

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/images/imagestore"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	postTimeout = 30 * time.Second
	// undecidedTimeout is how long an uploaded file is kept while it is unknown whether Raft has committed its entry.
	undecidedTimeout = 10 * time.Minute
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config *config.Config
	Role   pki.Role
	Log    *zap.Logger
	Node   *consensus.Node
	Gossip *gossip.List
	Peers  *peers.Client
	// Changed is called when a guest's image has arrived on this host, or failed to. It must not block.
	Changed func(guest string)
}

// Library is one member's part of the library.
type Library struct {
	deps  Deps
	store *imagestore.Store

	cleaned  atomic.Bool // removeAbandoned has ended
	scanning sync.Mutex  // keeps an older scan from overwriting a newer one

	mu sync.Mutex
	// The keys of these are checksums.
	present map[string]int64 // sizes of this host's files
	fetches map[string]*fetch
	suspect map[string]bool // files to verify
}

// New returns a Library. On a host, Run must be called.
func New(p Deps) *Library {
	l := &Library{deps: p, fetches: map[string]*fetch{}, suspect: map[string]bool{}}
	l.store = imagestore.New(p.Config.LibraryDir(), uint64(p.Config.Files.ImageReserveMiB)<<20)
	return l
}

func decode(d docstore.Document) (images.Image, bool) {
	i, err := docstore.Read[images.Image](d)
	return i, err == nil && i.Name == d.Name && images.IsChecksum(i.SHA256)
}

func (l *Library) all() (all []images.Image) {
	for _, d := range l.deps.Node.Documents(images.DocumentKind) {
		if i, ok := decode(d); ok {
			all = append(all, i)
		}
	}
	return all
}

// Find returns an image by its name.
func (l *Library) Find(name string) (images.Image, error) {
	i, ok := decode(l.deps.Node.Document(images.DocumentKind, name))
	if !ok {
		return i, fmt.Errorf("the library has no image %q; `pollux image list` shows its images", textfmt.Short(name, 128))
	}
	return i, nil
}

func (l *Library) hosts() (all []string) {
	for _, m := range l.deps.Node.Members() {
		if m.Role == pki.RoleHost {
			all = append(all, m.Name)
		}
	}
	return all
}

func (l *Library) alive(host string) bool {
	return host == l.deps.Config.Name || l.deps.Gossip.State(host) == gossip.Alive
}

// CheckUpload returns an error if this member would refuse an upload.
func (l *Library) CheckUpload(ctx context.Context, i images.Image) error {
	if l.deps.Role != pki.RoleHost {
		return errdefs.Errorf("%s is a witness and stores no images: upload to a host (%s)", l.deps.Config.Name, textfmt.Some(l.hosts(), 4))
	}
	ctx, cancel := context.WithTimeout(ctx, l.deps.Config.Timeouts.Propose.D())
	defer cancel()
	for l.deps.Node.Status().Leader == "" || !l.deps.Node.Current() { // an election may be in progress
		if !throttle.Sleep(ctx, 100*time.Millisecond) {
			return fmt.Errorf("%w: no leader is known", consensus.ErrNoQuorum)
		}
	}
	if err := l.checkName(i.Name); err != nil {
		return err
	}
	return l.store.Fits(i.SizeBytes)
}

func (l *Library) checkName(name string) error {
	if l.deps.Node.Document(images.DocumentKind, name).Version != 0 {
		return errdefs.Errorf("the library already has an image %s: choose another name, or delete it first", name)
	}
	if len(l.deps.Node.Documents(images.DocumentKind)) >= images.MaxImages {
		return errdefs.Errorf("the library is limited to %d images: delete one first", images.MaxImages)
	}
	return nil
}

// Upload stores an image on this host and adds it to the library. record is called in between, and an error of it ends
// the upload.
func (l *Library) Upload(ctx context.Context, i images.Image, head []byte, rest io.Reader, record func(images.Image) error) (images.Image, error) {
	sum, unpin, err := l.store.Write(ctx, io.MultiReader(bytes.NewReader(head), rest), i.SizeBytes, i.SHA256)
	if errors.Is(err, imagestore.ErrChecksum) {
		err = errdefs.Errorf("%w. Download the file again, or check the checksum", err)
	}
	if err != nil {
		return i, err
	}
	_, _ = l.scan() // so that a guest can use it at once; sync reports errors
	i.SHA256, i.Uploaded, i.Hosts = sum, time.Now().UTC().Truncate(time.Second), []string{l.deps.Config.Name}
	if err = l.checkName(i.Name); err == nil {
		err = record(i)
	}
	if err == nil {
		err = l.change(context.WithoutCancel(ctx), i.Name, func(docstore.Document) (any, error) { return i, l.checkName(i.Name) })
	}
	if errors.Is(err, consensus.ErrUnknown) {
		time.AfterFunc(undecidedTimeout, unpin)
	} else {
		unpin()
	}
	return i, err
}

// change posts what edit makes of an image's document; nil removes it. It tries again when the document store has
// changed meanwhile.
func (l *Library) change(ctx context.Context, name string, edit func(docstore.Document) (any, error)) error {
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	for {
		d := l.deps.Node.Document(images.DocumentKind, name)
		body, err := edit(d)
		if err != nil {
			return err
		}
		err = l.deps.Node.Post(ctx, d, body, "")
		if !errors.Is(err, errdefs.ErrRefused) || !throttle.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

// CheckDelete returns an image, or an error if it can't be deleted.
func (l *Library) CheckDelete(name string) (images.Image, error) {
	i, err := l.Find(name)
	if err != nil {
		return i, errdefs.Errorf("%w", err)
	}
	if guests := l.usage()[name].guests; len(guests) > 0 {
		return i, errdefs.Errorf("%s is in the CD-ROM drive of %s: eject it first, with `pollux guest cdrom %s --eject`", name, textfmt.Some(guests, 8), textfmt.Shell(guests[0]))
	}
	return i, nil
}

// Delete removes an image from the library. Each host then deletes its copy.
func (l *Library) Delete(ctx context.Context, name string) error {
	return l.change(ctx, name, func(docstore.Document) (any, error) {
		_, err := l.CheckDelete(name)
		return nil, err
	})
}

// use lists the guests with an image in a drive, and their hosts.
type use struct{ guests, hosts []string }

func (l *Library) usage() map[string]use {
	all := map[string]use{}
	for a := range l.deps.Node.EachGuest() {
		for _, name := range images.InDrives(a.Spec.CDROM) {
			all[name] = use{append(all[name].guests, a.Guest), append(all[name].hosts, a.Spec.Hosts...)}
		}
	}
	return all
}

// List returns all images by name. It asks only the hosts that lack one.
func (l *Library) List(ctx context.Context) []images.Status {
	hosts, usage := l.hosts(), l.usage()
	all, reports := []images.Status{}, map[string]func() (progress, error){}
	for _, i := range l.all() {
		i.Hosts = slices.DeleteFunc(i.Hosts, func(h string) bool { return !slices.Contains(hosts, h) })
		s := images.Status{Image: i, Guests: append([]string{}, usage[i.Name].guests...)}
		wanted := append(i.Spares(hosts, l.alive), usage[i.Name].hosts...)
		for _, h := range hosts {
			if slices.Contains(wanted, h) && !slices.Contains(i.Hosts, h) {
				if s.Pending = append(s.Pending, images.Copy{Host: h}); reports[h] == nil {
					reports[h] = sync.OnceValues(func() (progress, error) { return l.askProgress(ctx, h) })
					go reports[h]() //nolint:errcheck // all hosts are asked at once, and the results are read below
				}
			}
		}
		all = append(all, s)
	}
	for _, s := range all {
		for n := range s.Pending {
			c := &s.Pending[n]
			report, err := reports[c.Host]()
			if err != nil {
				c.Error = "the host is not responding"
			}
			c.DoneBytes, c.Error = report[s.SHA256].DoneBytes, cmp.Or(c.Error, report[s.SHA256].Error)
		}
	}
	return all
}
