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
	// markEvery is how many records lie between two places at which reading can begin.
	markEvery = 256
	// roomEvery is after how many bytes the room is looked at again.
	roomEvery = 8 << 20
)

// errDamaged says that the files of a copy are not what was written.
var errDamaged = errors.New("the copy is not what was signed")

// sealedLog is this member's copy of one sealed log, which may be its own: a directory with the records, the newest head, and earlier heads.
//
// Records are durable before the head that covers them, and that before anybody is shown it. Records behind the head don't count.
type sealedLog struct {
	name seal.Name
	key  seal.Key
	dir  string

	turn      chan struct{} // holds one token while the book grows
	discarded bool          // another book has its directory now; guarded by turn

	// The head that was kept last, and when. They belong to the cosigner's own goroutine.
	keptSize int64
	keptAt   time.Time

	mu  sync.Mutex // never held while waiting for a disk
	now *state     // nil: it has no head yet
}

// state is a book at one moment. It is replaced, never changed.
type state struct {
	head seal.Head
	// seen is the newest head that has a cosignature. It is head, unless the log is this member's own and has just grown.
	seen  seal.Head
	end   mark
	marks []mark // of each markEvery-th record
	last  []byte // record
}

// mark is the place of a record in the file, with the tree of those before it.
type mark struct {
	tree   seal.Tree
	offset int64
}

// add moves the end past a record. Only a state that nobody else has yet may grow.
func (s *state) add(record []byte) {
	s.end.tree.Add(record)
	s.end.offset += int64(len(record)) + 1
	s.last = append(s.last[:0], record...)
	if s.end.tree.Size()%markEvery == 0 {
		s.marks = append(s.marks, mark{s.end.tree.Clone(), s.end.offset})
	}
}

// next is a state that may grow.
func (s *state) next() *state {
	if s == nil {
		return &state{marks: []mark{{}}}
	}
	return &state{end: mark{s.end.tree.Clone(), s.end.offset}, marks: slices.Clip(s.marks), last: bytes.Clone(s.last)}
}

// size is the number of records.
func (s *state) size() int64 {
	if s == nil {
		return 0
	}
	return s.head.Size
}

// unseen is a head that the book has, with only those cosignatures that would be news.
func (s *state) unseen(h seal.Head) seal.Head {
	if s != nil && s.seen.IsCosigned() && h.Size <= s.seen.Size {
		news := slices.DeleteFunc(slices.Clone(h.Sigs[1:]), func(sig note.Signature) bool { return h.Size < s.seen.Size || s.seen.Has(sig) })
		h.Sigs = append(h.Sigs[:1:1], news...)
	}
	return h
}

// signed is a head with the key that has signed it, as it is stored and sent.
type signed struct {
	Key  string `json:"key"`
	Head string `json:"head"`
}

// open checks the owner's signature, and no other. Where find has a book with the same head, that was checked before: members show each other
// all their heads whenever one is new, and checking them each time would be a quarter of what a busy daemon does.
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

// endsAt says whether there is a book, and its newest head is that one, with the same signature by the same owner.
func (b *sealedLog) endsAt(key seal.Key, h seal.Head) bool {
	if b == nil || b.key != key {
		return false
	}
	newest := b.state().head
	return newest.Text == h.Text && newest.Sigs[0] == h.Sigs[0]
}

func (b *sealedLog) signed(h seal.Head) signed { return signed{b.key.String(), string(h.Bytes())} }

func newBook(parent string, name seal.Name, key seal.Key) *sealedLog {
	return &sealedLog{name: name, key: key, dir: filepath.Join(parent, name.Dir()), turn: make(chan struct{}, 1)}
}

// loadBook reads all records of a directory, and compares them with its head. fs.ErrNotExist: it has not come as far as a head.
func loadBook(ctx context.Context, dir string) (*sealedLog, error) {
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
	b := newBook(filepath.Dir(dir), head.Log, key)
	if b.dir != dir {
		return nil, fmt.Errorf("%w: it has the head of %s", errDamaged, head.Log.Dir())
	}
	s := b.now.next()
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
	if !head.IsCosigned() { // this member's own, whose cosignatures may be a long time coming
		if kept, _ := b.kept(); len(kept) > 0 && kept[len(kept)-1].Size <= head.Size {
			b.cosigned(kept[len(kept)-1])
		}
	}
	return b, nil
}

func (b *sealedLog) state() *state {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.now
}

func (b *sealedLog) publish(s *state, head seal.Head) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if s.head = head; head.IsCosigned() {
		s.seen = head
	} else if b.now != nil {
		s.seen = b.now.seen
	}
	b.now = s
}

// cosigned takes in the checked cosignatures of a head that the book has. They reach the disk with keep: their signers show them again.
func (b *sealedLog) cosigned(h seal.Head) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := *b.now
	switch {
	case h.Size == s.head.Size:
		s.head = s.head.With(h.Sigs...)
		s.seen = s.head
	case !s.seen.IsCosigned() || h.Size > s.seen.Size:
		s.seen = h
	case h.Size == s.seen.Size:
		s.seen = s.seen.With(h.Sigs...)
	}
	b.now = &s
}

// read yields the records between two offsets.
func (b *sealedLog) read(from, to int64) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		f, err := os.Open(filepath.Join(b.dir, seal.RecordsFile))
		if err != nil {
			yield(nil, damageOr(err))
			return
		}
		defer f.Close()
		for record, err := range seal.Records(io.NewSectionReader(f, from, to-from)) {
			if !yield(record, damageOr(err)) {
				return
			}
		}
	}
}

// damageOr tells what somebody has done to the files from a disk that fails.
func damageOr(err error) error {
	var ofDisk *fs.PathError
	if err == nil || errors.As(err, &ofDisk) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%w: %w", errDamaged, err)
}

// records yields those of a state from one on, counted from 0.
func (b *sealedLog) records(s *state, from int64) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		if from >= s.size() {
			return
		}
		m := s.marks[from/markEvery]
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

// has says whether a state begins with the records of a point.
func (b *sealedLog) has(s *state, p seal.Point) (bool, error) {
	if p.Size >= s.size() {
		return s != nil && p == s.head.Point, nil
	}
	// The records up to the next known hash are read as well. So a damaged copy does not pass for the fault of somebody else.
	i := p.Size / markEvery
	t, known := s.marks[i].tree.Clone(), s.end
	if int(i+1) < len(s.marks) {
		known = s.marks[i+1]
	}
	has := false
	for record, err := range b.read(s.marks[i].offset, known.offset) {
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

// take waits for a token.
func take(ctx context.Context, turn chan struct{}) (done func(), err error) {
	select {
	case turn <- struct{}{}:
		return func() { <-turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// grow appends the records that fill adds, all of them or none, under the head that sign gives for them. was is nil for a new book.
func (b *sealedLog) grow(ctx context.Context, fill func(was *state, add func(record []byte) error) error, sign func(*seal.Tree) (seal.Head, error)) error {
	done, err := take(ctx, b.turn)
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

// writer appends to the records of a book. It opens the file for the first one.
type writer struct {
	*sealedLog
	fresh  bool
	s      *state
	begin  int64
	f      *os.File
	out    *bufio.Writer
	looked int64 // the offset at which the room was looked at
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
		return damageOr(err)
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
	return w.room()
}

func (w *writer) room() error {
	w.looked = w.s.end.offset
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
	case len(record) > seal.RecordMax:
		err = fmt.Errorf("a record has more than %d MiB", seal.RecordMax>>20)
	case w.f == nil:
		err = w.open()
	case w.s.end.offset-w.looked >= roomEvery:
		err = w.room()
	}
	if err != nil {
		return err
	}
	w.s.add(record)
	_, _ = w.out.Write(record) // the next call tells of an error
	return w.out.WriteByte('\n')
}

// close makes the records durable, or takes them back after an error.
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
		_ = w.f.Truncate(w.begin) // else the next writer does it
	}
	return err
}

// keep adds a head to those that stay for good.
func (b *sealedLog) keep(h seal.Head) error {
	f, err := os.OpenFile(filepath.Join(b.dir, seal.HeadsFile), os.O_WRONLY|os.O_APPEND|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return damageOr(err)
	}
	_, err = f.Write(h.Bytes())
	return errors.Join(err, f.Sync(), f.Close())
}

// kept are the heads that keep has written, without what a crash has left of one. Nobody has checked their signatures.
func (b *sealedLog) kept() ([]seal.Head, error) {
	text, err := os.ReadFile(filepath.Join(b.dir, seal.HeadsFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	heads, _ := seal.ParseHeads(b.name, text)
	return heads, nil
}
