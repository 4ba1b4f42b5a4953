package cosign

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/space"
)

const (
	headFile = "head"
	// indexStride is the number of records between two index positions, at which reading can start.
	indexStride = 256
	// spaceCheckBytes is the number of bytes written between checks of the free space.
	spaceCheckBytes = 8 << 20
)

// errDamaged means that the files of a copy differ from what was written.
var errDamaged = errors.New("the copy is not what was signed")

// sealedLog is this member's copy of one sealed log, which may be its own: a directory with the records, the newest
// head, and earlier heads.
//
// Records are durable before the head that covers them, and the head before it is published. Records beyond the head
// are ignored.
type sealedLog struct {
	name seal.Name
	key  seal.Key
	dir  string

	appendLock chan struct{} // semaphore of size 1, held while appending
	discarded  bool          // another sealedLog has its directory now; guarded by appendLock

	// Size and time of the last permanently kept head. They belong to the cosigner's main goroutine.
	keptSize int64
	keptAt   time.Time

	mu      sync.Mutex // never held while waiting for a disk
	current *state     // nil until it has a head
}

// state is an immutable snapshot of a sealedLog.
type state struct {
	head seal.Head
	// cosignedHead is the newest head with a cosignature. It equals head, unless the log is this member's own and has
	// just grown.
	cosignedHead seal.Head
	end          position
	index        []position // position of every indexStride-th record
	last         []byte     // the last record
}

// position is a record's offset in the file, with the Merkle tree of the records before it.
type position struct {
	tree   seal.Tree
	offset int64
}

// add advances the end past a record. The state must not have been published yet.
func (s *state) add(record []byte) {
	s.end.tree.Add(record)
	s.end.offset += int64(len(record)) + 1
	s.last = append(s.last[:0], record...)
	if s.end.tree.Size()%indexStride == 0 {
		s.index = append(s.index, position{s.end.tree.Clone(), s.end.offset})
	}
}

// next returns a copy of s that can be appended to.
func (s *state) next() *state {
	if s == nil {
		return &state{index: []position{{}}}
	}
	return &state{end: position{s.end.tree.Clone(), s.end.offset}, index: slices.Clip(s.index), last: bytes.Clone(s.last)}
}

// size returns the number of records.
func (s *state) size() int64 {
	if s == nil {
		return 0
	}
	return s.head.Size
}

// withNewCosignatures returns h, a head of this log, with only the cosignatures that would add information.
func (s *state) withNewCosignatures(h seal.Head) seal.Head {
	if s != nil && s.cosignedHead.IsCosigned() && h.Size <= s.cosignedHead.Size {
		news := slices.DeleteFunc(slices.Clone(h.Sigs[1:]), func(sig note.Signature) bool { return h.Size < s.cosignedHead.Size || s.cosignedHead.Has(sig) })
		h.Sigs = append(h.Sigs[:1:1], news...)
	}
	return h
}

// signed is a head with its signer's key, as it is stored and sent.
type signed struct {
	Key  string `json:"key"`
	Head string `json:"head"`
}

// open verifies only the owner's signature. It skips that if find returns a log with the same head: members exchange
// all their heads whenever one is new, and verifying them each time would be a quarter of a busy daemon's work.
func (s signed) open(find func(seal.Name) *sealedLog) (seal.Key, seal.Head, error) {
	key, err := seal.ParseKey(s.Key)
	if err != nil {
		return key, seal.Head{}, err
	}
	head, err := seal.ParseHead([]byte(s.Head))
	if err == nil && (!key.Owns(head.Log) || !find(head.Log).endsAt(key, head) && !key.HasSigned(head.Signed)) {
		err = fmt.Errorf("a head of %s is not signed by its owner", head.Log.Dir())
	}
	return key, head, err
}

// endsAt reports whether b is not nil and its newest head is h, with the same signature by the same owner.
func (b *sealedLog) endsAt(key seal.Key, h seal.Head) bool {
	if b == nil || b.key != key {
		return false
	}
	newest := b.state().head
	return newest.Text == h.Text && newest.Sigs[0] == h.Sigs[0]
}

func (b *sealedLog) signed(h seal.Head) signed { return signed{b.key.String(), string(h.Bytes())} }

func newSealedLog(parent string, name seal.Name, key seal.Key) *sealedLog {
	return &sealedLog{name: name, key: key, dir: filepath.Join(parent, name.Dir()), appendLock: make(chan struct{}, 1)}
}

// loadSealedLog reads all records in a directory and verifies them against its head. It returns fs.ErrNotExist if no
// head was written yet.
func loadSealedLog(ctx context.Context, dir string) (*sealedLog, error) {
	text, err := os.ReadFile(filepath.Join(dir, headFile))
	if err != nil {
		return nil, err
	}
	var stored signed
	if err := json.Unmarshal(text, &stored); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	key, head, err := stored.open(func(seal.Name) *sealedLog { return nil })
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	b := newSealedLog(filepath.Dir(dir), head.Log, key)
	if b.dir != dir {
		return nil, fmt.Errorf("%w: it has the head of %s", errDamaged, head.Log.Dir())
	}
	s := b.current.next()
	for record, err := range b.read(0, 1<<62) {
		if s.end.tree.Size() == head.Size {
			break
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return nil, err
		}
		s.add(record)
	}
	if s.end.tree.Root() != head.Root {
		return nil, fmt.Errorf("%w: it does not have the %d records of its head", errDamaged, head.Size)
	}
	b.publish(s, head)
	if info, err := os.Stat(filepath.Join(dir, seal.HeadsFile)); err == nil && info.ModTime().Before(time.Now()) {
		b.keptSize, b.keptAt = head.Size, info.ModTime()
	}
	if !head.IsCosigned() { // this member's own log, whose next cosignature may take long
		if kept, _ := b.keptHeads(); len(kept) > 0 && kept[len(kept)-1].Size <= head.Size {
			b.addCosignatures(kept[len(kept)-1])
		}
	}
	return b, nil
}

func (b *sealedLog) state() *state {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.current
}

func (b *sealedLog) publish(s *state, head seal.Head) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if s.head = head; head.IsCosigned() {
		s.cosignedHead = head
	} else if b.current != nil {
		s.cosignedHead = b.current.cosignedHead
	}
	b.current = s
}

// addCosignatures merges the verified cosignatures of a head of this log. They are persisted only by keepHead, because
// their signers send them again.
func (b *sealedLog) addCosignatures(h seal.Head) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := *b.current
	switch {
	case h.Size == s.head.Size:
		s.head = s.head.With(h.Sigs...)
		s.cosignedHead = s.head
	case !s.cosignedHead.IsCosigned() || h.Size > s.cosignedHead.Size:
		s.cosignedHead = h
	case h.Size == s.cosignedHead.Size:
		s.cosignedHead = s.cosignedHead.With(h.Sigs...)
	}
	b.current = &s
}

// read yields the records between two offsets.
func (b *sealedLog) read(from, to int64) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		f, err := os.Open(filepath.Join(b.dir, seal.RecordsFile))
		if err != nil {
			yield(nil, classifyError(err))
			return
		}
		defer f.Close()
		for record, err := range seal.Records(io.NewSectionReader(f, from, to-from)) {
			if !yield(record, classifyError(err)) {
				return
			}
		}
	}
}

// classifyError wraps err in errDamaged, unless it is an I/O error of the disk.
func classifyError(err error) error {
	var ofDisk *fs.PathError
	if err == nil || errors.As(err, &ofDisk) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%w: %w", errDamaged, err)
}

// records yields the records of a state starting at index from, counted from 0.
func (b *sealedLog) records(s *state, from int64) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		if from >= s.size() {
			return
		}
		m := s.index[from/indexStride]
		n := m.tree.Size()
		for record, err := range b.read(m.offset, s.end.offset) {
			if n++; (n > from || err != nil) && !yield(record, err) || err != nil {
				return
			}
		}
		if n != s.size() {
			yield(nil, fmt.Errorf("%w: it has %d records in place of %d", errDamaged, n, s.size()))
		}
	}
}

// check reads all records, and compares them with the head.
func (b *sealedLog) check(ctx context.Context) error {
	s := b.state()
	var t seal.Tree
	for record, err := range b.read(0, s.end.offset) {
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		t.Add(record)
	}
	if t.Root() != s.head.Root {
		return fmt.Errorf("%w: it does not have the %d records of its head", errDamaged, s.size())
	}
	return nil
}

// hasPrefix reports whether a state begins with the records of a point.
func (b *sealedLog) hasPrefix(s *state, p seal.Point) (bool, error) {
	if p.Size >= s.size() {
		return s != nil && p == s.head.Point, nil
	}
	// Also verify up to the next known hash, so that damage to this copy is not blamed on another member.
	i := p.Size / indexStride
	t, known := s.index[i].tree.Clone(), s.end
	if int(i+1) < len(s.index) {
		known = s.index[i+1]
	}
	has := false
	for record, err := range b.read(s.index[i].offset, known.offset) {
		if err != nil {
			return false, err
		}
		has = has || t.Size() == p.Size && t.Root() == p.Root
		t.Add(record)
	}
	if t.Root() != known.tree.Root() {
		return false, fmt.Errorf("%w: a record near number %d has changed", errDamaged, p.Size)
	}
	return has, nil
}

// acquire acquires a semaphore, and returns the function that releases it.
func acquire(ctx context.Context, turn chan struct{}) (done func(), err error) {
	select {
	case turn <- struct{}{}:
		return func() { <-turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// grow atomically appends the records that fill adds, under the head that sign returns for them. was is nil for a new
// log.
func (b *sealedLog) grow(ctx context.Context, fill func(was *state, add func(record []byte) error) error, sign func(*seal.Tree) (seal.Head, error)) error {
	done, err := acquire(ctx, b.appendLock)
	if err != nil {
		return err
	}
	defer done()
	if b.discarded {
		return fmt.Errorf("the copy of %s was put aside just now", b.name.Dir())
	}
	was := b.state()
	w := &writer{sealedLog: b, fresh: was == nil, s: was.next()}
	w.begin = w.s.end.offset
	err = fill(was, w.add)
	if err == nil && was != nil && w.f == nil {
		return nil
	}
	var head seal.Head
	if err == nil {
		head, err = sign(&w.s.end.tree)
	}
	if err = w.close(err); err != nil {
		return err
	}
	text, err := json.Marshal(b.signed(head))
	if err == nil {
		err = durable.Rewrite(filepath.Join(b.dir, headFile), append(text, '\n'), 0o600)
	}
	if err != nil {
		return err
	}
	b.publish(w.s, head)
	return nil
}

// writer appends records to a sealedLog. It opens the file on the first one.
type writer struct {
	*sealedLog
	fresh          bool
	s              *state
	begin          int64
	f              *os.File
	out            *bufio.Writer
	spaceCheckedAt int64 // offset of the last free space check
}

func (w *writer) open() (err error) {
	flags := os.O_WRONLY | os.O_APPEND | unix.O_NOFOLLOW
	if w.fresh {
		flags |= os.O_CREATE
		if err := durable.MkdirAll(w.dir, 0o700); err != nil {
			return err
		}
	}
	if w.f, err = os.OpenFile(filepath.Join(w.dir, seal.RecordsFile), flags, 0o600); err != nil {
		return classifyError(err)
	}
	w.out = bufio.NewWriter(w.f)
	switch info, err := w.f.Stat(); {
	case err != nil:
		return err
	case info.Size() < w.begin:
		w.begin = info.Size()
		return fmt.Errorf("%w: its file was truncated", errDamaged)
	case info.Size() > w.begin:
		if err := w.f.Truncate(w.begin); err != nil {
			return err
		}
	}
	return w.checkSpace()
}

func (w *writer) checkSpace() error {
	w.spaceCheckedAt = w.s.end.offset
	b, err := space.OfFile(w.f)
	if err != nil {
		return err
	}
	if reserve := space.Floor(b.TotalBytes); b.FreeBytes < reserve {
		return fmt.Errorf("less than %d MiB are free in %s, which are reserved for the cluster and its guests", reserve>>20, filepath.Dir(w.dir))
	}
	return nil
}

func (w *writer) add(record []byte) (err error) {
	switch {
	case len(record) > seal.MaxRecordBytes:
		err = fmt.Errorf("a record has more than %d MiB", seal.MaxRecordBytes>>20)
	case w.f == nil:
		err = w.open()
	case w.s.end.offset-w.spaceCheckedAt >= spaceCheckBytes:
		err = w.checkSpace()
	}
	if err != nil {
		return err
	}
	w.s.add(record)
	_, _ = w.out.Write(record) // the next call returns any error
	return w.out.WriteByte('\n')
}

// close makes the records durable, or truncates them after an error.
func (w *writer) close(err error) error {
	if err == nil && w.f == nil {
		err = w.open()
	}
	if w.f == nil {
		return err
	}
	defer w.f.Close()
	if err == nil {
		err = w.out.Flush()
	}
	if err == nil {
		err = w.f.Sync()
	}
	if err == nil && w.fresh {
		err = durable.SyncDir(w.dir)
	}
	if err != nil {
		_ = w.f.Truncate(w.begin) // if this fails, the next writer truncates
	}
	return err
}

// keepHead appends a head to those that are kept permanently.
func (b *sealedLog) keepHead(h seal.Head) error {
	f, err := os.OpenFile(filepath.Join(b.dir, seal.HeadsFile), os.O_WRONLY|os.O_APPEND|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return classifyError(err)
	}
	_, err = f.Write(h.Bytes())
	return errors.Join(err, f.Sync(), f.Close())
}

// keptHeads returns the heads that keepHead has written, ignoring one torn by a crash. Their signatures are not
// verified.
func (b *sealedLog) keptHeads() ([]seal.Head, error) {
	text, err := os.ReadFile(filepath.Join(b.dir, seal.HeadsFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	heads, _ := seal.ParseHeads(b.name, text)
	return heads, nil
}
