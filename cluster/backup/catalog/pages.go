package catalog

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// A guest's points are stored in replicated documents named GUEST/N, as compressed JSON. A point stays in its page, so a
// change rewrites few pages and needs no transaction across them.
const (
	documentKind = "restore-points"
	pagePoints   = 100
	// pageBytes fits a document after base64 encoding.
	pageBytes = docstore.MaxBodyBytes*3/4 - 64
	// catalogBytes leaves half of the document store to other documents.
	catalogBytes = 8 << 20
	catalogPages = 4096 // the document store's limit for a kind
	// updateAttempts limits the retries after a concurrent change.
	updateAttempts = 10
)

// ErrFull means that no more points can be listed.
var ErrFull = errors.New("the list of restore points is full, so new ones can only be restored with --from: keep fewer backups")

// The options are constant, so neither constructor fails.
var (
	encoder, _ = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<17))
	decoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(4<<20))
)

type pageBody struct {
	Points []byte `json:"points"`
}

type page struct {
	docstore.Document
	points  []restorepoint.Point // shared, read-only
	faulty  bool                 // a point is damaged, missing or unreadable
	backups uint32               // checksum of the IDs of its points other than snapshots
}

func encodePage(points []restorepoint.Point) (pageBody, error) {
	b, err := json.Marshal(points)
	return pageBody{encoder.EncodeAll(b, nil)}, err
}

// decodePage treats an unreadable page as empty. Scans restore its points.
func decodePage(d docstore.Document) (p page) {
	body, err := docstore.Read[pageBody](d)
	if err != nil {
		return page{}
	}
	if b, err := decoder.DecodeAll(body.Points, nil); err != nil || json.Unmarshal(b, &p.points) != nil {
		return page{}
	}
	for _, point := range p.points {
		if p.faulty = p.faulty || !point.Intact() || point.Unreadable != ""; point.Name == "" {
			p.backups ^= crc32.ChecksumIEEE([]byte(point.ID))
		}
	}
	return p
}

// pages returns all pages by the name under which they are stored. The result is shared and read-only.
func (c *Catalog) pages() map[string][]page {
	stored, _ := c.load()
	return stored
}

// listed is pages, grouped by GuestOf.
func (c *Catalog) listed() map[string][]page {
	_, listed := c.load()
	return listed
}

func (c *Catalog) load() (stored, listed map[string][]page) {
	c.mu.Lock()
	defer c.mu.Unlock()
	applied := c.deps.Node.Applied()
	documents := c.deps.Node.Documents(documentKind)
	byGuest, cache := map[string][]page{}, make(map[string]page, len(documents))
	for _, d := range documents {
		p := c.cache[d.Name]
		if p.Version != d.Version {
			p = decodePage(d)
		}
		p.Document = d
		guest, _, _ := strings.Cut(d.Name, "/")
		cache[d.Name], byGuest[guest] = p, append(byGuest[guest], p)
	}
	listed = c.attribute(byGuest)
	maps.DeleteFunc(c.backups, func(guest string, _ ownBackups) bool { return listed[guest] == nil })
	c.cache, c.byGuest, c.applied = cache, listed, applied
	return byGuest, listed
}

// cachedPages is a cheaper listed, which may lack another host's change while that is being applied.
func (c *Catalog) cachedPages() map[string][]page {
	c.mu.Lock()
	byGuest, applied := c.byGuest, c.applied
	c.mu.Unlock()
	if applied != c.deps.Node.Applied() {
		return c.listed()
	}
	return byGuest
}

func samePages(a, b []page) bool {
	return slices.EqualFunc(a, b, func(a, b page) bool { return a.Version == b.Version })
}

// pointsOf returns each point once: two hosts may have added it to different pages.
func pointsOf(pages []page) (points []restorepoint.Point) {
	seen := map[string]bool{}
	for _, page := range pages {
		for _, p := range page.points {
			if !seen[p.ID] {
				seen[p.ID], points = true, append(points, p)
			}
		}
	}
	return points
}

// Update changes a guest's points. change is called again if another host changes them meanwhile.
func (c *Catalog) Update(ctx context.Context, guest string, change func([]restorepoint.Point) []restorepoint.Point) (err error) {
	return retryConflicts(ctx, func() error {
		old := c.pages()[guest]
		points := change(pointsOf(old))
		if err := c.stamp(ctx, old, points); err != nil {
			return err
		}
		return c.store(ctx, guest, old, points)
	})
}

func retryConflicts(ctx context.Context, try func() error) (err error) {
	for attempt := range updateAttempts {
		if err = try(); !errors.Is(err, errdefs.ErrRefused) || !throttle.Sleep(ctx, rand.N(time.Duration(attempt+1)*40*time.Millisecond)) {
			break
		}
	}
	return err
}

// store writes the pages that differ from old.
func (c *Catalog) store(ctx context.Context, guest string, old []page, points []restorepoint.Point) error {
	if !samePages(old, c.pages()[guest]) {
		return fmt.Errorf("%w: the restore points of %s were changed concurrently", errdefs.ErrRefused, guest)
	}
	contents, unplaced := distribute(old, points)
	for i := 0; i < len(old) || len(unplaced) > 0; i++ {
		var target page
		var err error
		if i < len(old) {
			target, unplaced = old[i], append(contents[i], unplaced...)
		} else if target.Document, err = c.newDocument(guest); err != nil {
			return err
		}
		n, err := c.storePage(ctx, target, unplaced[:min(len(unplaced), pagePoints)])
		if err != nil {
			return err
		}
		unplaced = unplaced[n:]
	}
	return nil
}

// distribute assigns points to the pages that they are in already.
func distribute(old []page, points []restorepoint.Point) (contents [][]restorepoint.Point, unplaced []restorepoint.Point) {
	home := map[string]int{}
	for i, page := range slices.Backward(old) {
		for _, p := range page.points {
			home[p.ID] = i
		}
	}
	contents = make([][]restorepoint.Point, len(old))
	for _, p := range points {
		p.Status = ""
		if i, has := home[p.ID]; has {
			contents[i] = append(contents[i], p)
		} else {
			unplaced = append(unplaced, p)
		}
	}
	return contents, unplaced
}

// storePage stores as many of the points as fit, and returns their number.
func (c *Catalog) storePage(ctx context.Context, old page, points []restorepoint.Point) (int, error) {
	if len(points) == 0 {
		return 0, c.deps.Node.Post(ctx, old.Document, nil, "")
	}
	body, err := encodePage(points)
	if err != nil {
		return 0, err
	}
	if len(body.Points) > pageBytes && len(points) > 1 {
		return c.storePage(ctx, old, points[:len(points)-1])
	}
	if was, err := docstore.Read[pageBody](old.Document); err == nil && bytes.Equal(was.Points, body.Points) {
		return len(points), nil
	}
	return len(points), c.deps.Node.Post(ctx, old.Document, body, "")
}

func (c *Catalog) newDocument(guest string) (docstore.Document, error) {
	size, all := 0, c.deps.Node.Documents(documentKind)
	for _, d := range all {
		size += len(d.Body)
	}
	if size >= catalogBytes || len(all) >= catalogPages {
		return docstore.Document{}, ErrFull
	}
	for n := 0; ; n++ {
		if d := c.deps.Node.Document(documentKind, fmt.Sprintf("%s/%d", guest, n)); d.Version == 0 {
			return d, nil
		}
	}
}
