package backupstore

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/chacha20poly1305"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

const (
	// queuedClusters is how many clusters may wait for compression, and storingPacks how many packs for the storage.
	queuedClusters = 64
	storingPacks   = 2
	// moveBatch is how many clusters compact reads at once, with moveReaders requests in parallel.
	moveBatch, moveReaders = 64, 8
)

func compressors() int { return min(runtime.GOMAXPROCS(0), 8) }

// unknownSum matches no cluster, so the cluster is sent and stored again.
var unknownSum = [sumBytes]byte(slices.Repeat([]byte{0xff}, sumBytes))

// packWriter writes one disk of a packed backup. Its contract is that of writer. Ascending whole clusters are fast.
type packWriter struct {
	index
	file   fsproxy.File // of the index
	dir    fsproxy.Dir
	keys   encryption.Keys
	reader *packReader // of the inherited and the stored packs
	tables []uint64
	sums   []digest
	run    uint64
	// retired are the slots of inherited packs that are missing or damaged. Their clusters are stored again.
	retired map[int]bool

	current     table
	currentPart int
	dirty       bool
	last        int64 // the last cluster written

	queue   []*queuedCluster // in order; all belong to the current table
	spare   []*queuedCluster
	work    chan *queuedCluster
	workers sync.WaitGroup

	filling  []byte // the content of the pack in slot
	slot     int
	storing  []*storingPack
	recycled [][]byte
	written  []pack
	blob     []byte

	clusters int64 // number of changed clusters with data
	damage   error // why clusters were stored although they may not have changed
}

type queuedCluster struct {
	k        int64 // in its table
	data     [ClusterBytes]byte
	was, sum [sumBytes]byte
	summed   bool // sum was known beforehand
	blob     []byte
	done     chan struct{}
}

type storingPack struct {
	content []byte
	done    chan error
}

// newPackWriter begins a backup. base is the previous one, or nil. damaged are the packs that it must not rely on.
func newPackWriter(dir fsproxy.Dir, file fsproxy.File, h indexHeader, base *image, damaged map[pack]error, keys encryption.Keys) (*packWriter, error) {
	n := tables(h.Size)
	w := &packWriter{
		indexHeader: h, file: file, dir: dir, keys: keys, tables: make([]uint64, n), sums: make([]digest, n),
		retired: map[int]bool{}, currentPart: -1, last: -1,
	}
	var random [8 + chacha20poly1305.KeySize]byte
	rand.Read(random[:])
	if w.run = be.Uint64(random[:]); keys.Enabled() {
		w.Key = random[8:]
	}
	if base != nil {
		w.Previous, w.Key, w.slots = base.index.Number, base.index.Key, slices.Clone(base.index.slots)
		copy(w.tables, base.l1)
		copy(w.sums, base.sums)
	}
	for p, why := range damaged {
		w.retired[int(p.slot)], w.damage = true, why
	}
	if err := cmp.Or(w.useKey(), dir.MkdirAll(h.Series+packsSuffix, 0o700)); err != nil {
		return nil, err
	}
	w.reader = newPackReader(dir, &w.index)
	return w, nil
}

// enqueue has a cluster hashed and compressed. The workers start with the first one.
func (w *packWriter) enqueue(q *queuedCluster) {
	if w.work == nil {
		work := make(chan *queuedCluster, queuedClusters)
		for range compressors() {
			w.workers.Go(func() { w.compress(work) })
		}
		w.work = work
	}
	w.queue = append(w.queue, q)
	w.work <- q
}

func (w *packWriter) compress(work <-chan *queuedCluster) {
	giveWay, end := cpuyield.Begin()
	defer end()
	for q := range work {
		if !q.summed {
			q.sum = sumOf(q.data[:])
		}
		if q.sum != q.was && q.sum != [sumBytes]byte{} {
			q.blob = w.encodeBlob(q.blob, q.data[:])
		}
		q.done <- struct{}{}
		giveWay()
	}
}

// release ends the writer's goroutines and frees its buffers. Nothing can be written afterwards.
func (w *packWriter) release() {
	if w.work != nil {
		close(w.work)
	}
	w.workers.Wait()
	_ = w.awaitStored(0) // it has been reported, or the backup has failed anyway
	w.reader.close()
	w.work, w.filling, w.recycled, w.spare = nil, nil, nil, nil
}

// close releases the writer. Unless keep is true, it removes the packs that it has written. It returns the
// files that may be left because the session has ended.
func (w *packWriter) close(keep bool) (left []string) {
	w.release()
	for _, p := range w.written {
		if !keep && w.dir.Err() == nil {
			_ = w.dir.Remove(p.path(w.Series)) // the next backup tries again
		}
		if !keep && w.dir.Err() != nil {
			left = append(left, p.path(w.Series), p.path(w.Series)+partial)
		}
	}
	return left
}

// read reads blobs, also those that this writer has added.
func (w *packWriter) read(blobs ...blobRead) error {
	if ref := blobs[0].ref; len(blobs) == 1 && len(w.filling) > 0 && ref.slot() == w.slot {
		if !w.decodeBlob(blobs[0].to, slices.Clone(w.filling[ref.offset():][:ref.length()])) {
			return errInconsistent
		}
		return nil
	}
	if w.packOf(blobs[0].ref).run == w.run {
		if err := w.awaitStored(0); err != nil {
			return err
		}
	}
	return w.reader.read(blobs)
}

// readTable reads a table. The checksums of clusters that must be stored again are unknownSum.
func (w *packWriter) readTable(part int, t *table) error {
	if w.tables[part] == 0 {
		clear(t[:])
		return nil
	}
	err := w.read(tableRead(w.tables[part], w.sums[part], t))
	if IsDamage(err) {
		w.damage = err
		clear(t[:])
	} else if err != nil {
		return err
	}
	for k := range min(clustersPerTable, clusters(w.Size)-int64(part)*clustersPerTable) {
		if ref := blobRef(t.entry(k)); err != nil || ref != 0 && w.retired[ref.slot()] {
			copy(t.sum(k), unknownSum[:])
		}
	}
	return nil
}

func tableRead(ref uint64, sum digest, t *table) blobRead {
	return blobRead{blobRef(ref), t[:], func(plain []byte) bool { return sha256.Sum256(plain) == sum }}
}

// baseline is a cbt.Baseline.
func (w *packWriter) baseline(segment int64, into *cbt.Sums) error {
	if segment >= int64(len(w.tables)) {
		clear(into[:])
		return nil
	}
	if err := w.loadTable(int(segment)); err != nil {
		return err
	}
	copy(into[:], w.current[ClusterBytes:])
	return nil
}

// loadTable makes a table the current one.
func (w *packWriter) loadTable(part int) error {
	if w.currentPart == part {
		return nil
	}
	if err := w.flushTable(); err != nil {
		return err
	}
	w.currentPart = -1
	if err := w.readTable(part, &w.current); err != nil {
		return err
	}
	w.currentPart = part
	return nil
}

// flushTable stores the current table if it has changed.
func (w *packWriter) flushTable() error {
	if err := w.commit(0); err != nil || !w.dirty {
		return err
	}
	if w.dirty = false; w.current == (table{}) {
		w.tables[w.currentPart], w.sums[w.currentPart] = 0, digest{}
		return nil
	}
	w.blob = w.encodeBlob(w.blob, w.current[:])
	ref, err := w.add(w.blob)
	w.tables[w.currentPart], w.sums[w.currentPart] = uint64(ref), sha256.Sum256(w.current[:])
	return err
}

// seek prepares a change of cluster n, and returns its position in the current table.
func (w *packWriter) seek(n int64) (k int64, err error) {
	if n <= w.last { // it may be in the queue
		err = w.commit(0)
	}
	w.last = n
	return n % clustersPerTable, cmp.Or(err, w.loadTable(int(n/clustersPerTable)))
}

// write writes data of the disk. sums are those of its clusters if it begins with one and they are known, or nil.
func (w *packWriter) write(data []byte, off int64, sums []cbt.Sum) error {
	for len(data) > 0 {
		within := off % ClusterBytes
		length := min(ClusterBytes-within, int64(len(data)))
		k, err := w.seek(off / ClusterBytes)
		if err = cmp.Or(err, w.commit(queuedClusters-1)); err != nil {
			return err
		}
		var q *queuedCluster
		if n := len(w.spare); n > 0 {
			q, w.spare = w.spare[n-1], w.spare[:n-1]
		} else {
			q = &queuedCluster{done: make(chan struct{}, 1)}
		}
		q.k, q.was, q.summed = k, [sumBytes]byte(w.current.sum(k)), false
		switch ref := blobRef(w.current.entry(k)); {
		case within == 0 && length == min(ClusterBytes, w.Size-off):
			clear(q.data[length:]) // beyond the disk's end
			if q.summed = len(sums) > 0; q.summed {
				q.sum, sums = sums[0], sums[1:]
			}
		case ref == 0 || q.was == unknownSum:
			clear(q.data[:])
		default:
			if err := w.read(clusterRead(ref, q.was, q.data[:])); err != nil {
				return err
			}
		}
		copy(q.data[within:], data[:length])
		w.enqueue(q)
		off, data = off+length, data[length:]
	}
	return nil
}

// Zero writes a range of zeros. It must start at a cluster boundary, and end at one or at the disk's end.
func (w *packWriter) Zero(off, bytes int64) error {
	for n, end := off/ClusterBytes, clusters(off+bytes); n < end; n++ {
		if part := int(n / clustersPerTable); part != w.currentPart && w.tables[part] == 0 {
			n = int64(part+1)*clustersPerTable - 1
			continue
		}
		k, err := w.seek(n)
		if err != nil {
			return err
		}
		if [sumBytes]byte(w.current.sum(k)) != [sumBytes]byte{} {
			w.set(k, 0, [sumBytes]byte{})
		}
	}
	return nil
}

func (w *packWriter) set(k int64, ref blobRef, sum [sumBytes]byte) {
	w.current.setEntry(k, uint64(ref))
	copy(w.current.sum(k), sum[:])
	w.dirty = true
}

// commit adds queued clusters to the current table, until at most left remain.
func (w *packWriter) commit(left int) error {
	for len(w.queue) > left {
		q := w.queue[0]
		<-q.done
		w.queue, w.spare = slices.Delete(w.queue, 0, 1), append(w.spare, q)
		switch q.sum {
		case q.was:
		case [sumBytes]byte{}:
			w.set(q.k, 0, q.sum)
		default:
			ref, err := w.add(q.blob)
			if err != nil {
				return err
			}
			w.set(q.k, ref, q.sum)
			w.clusters++
		}
	}
	return nil
}

// add appends a blob to the pack that is being filled.
func (w *packWriter) add(blob []byte) (blobRef, error) {
	if len(w.filling) == 0 {
		for w.slot < len(w.slots) && w.slots[w.slot].number != 0 {
			w.slot++
		}
		if w.slot == 1<<slotBits {
			return 0, fmt.Errorf("a disk's backup has at most %d packs", 1<<slotBits)
		}
		if w.slot == len(w.slots) {
			w.slots = append(w.slots, pack{})
		}
		w.slots[w.slot] = pack{number: uint32(w.Number), run: w.run, slot: uint32(w.slot)}
	}
	ref := newBlobRef(w.slot, len(w.filling), len(blob))
	if len(w.filling)+len(blob) > max(cap(w.filling), 1<<20) {
		w.filling = slices.Grow(w.filling, packBytes+maxBlobBytes-len(w.filling))
	}
	w.filling = append(w.filling, blob...)
	if w.slots[w.slot].bytes = uint32(len(w.filling)); len(w.filling) < packBytes {
		return ref, nil
	}
	return ref, w.store()
}

// store writes the pack that is being filled, in the background.
func (w *packWriter) store() error {
	if len(w.filling) == 0 {
		return nil
	}
	if err := w.awaitStored(storingPacks - 1); err != nil {
		return err
	}
	p, s := w.slots[w.slot], &storingPack{w.filling, make(chan error, 1)}
	w.written, w.storing, w.filling = append(w.written, p), append(w.storing, s), nil
	if n := len(w.recycled); n > 0 {
		w.filling, w.recycled = w.recycled[n-1], w.recycled[:n-1]
	}
	go func() { s.done <- storePack(w.dir, p.path(w.Series), s.content) }()
	return nil
}

func storePack(dir fsproxy.Dir, name string, content []byte) error {
	file, err := dir.OpenFile(name+partial, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err = file.Write(content); err == nil {
		err = file.Sync()
	}
	fsproxy.Fadvise(file, 0, 0, unix.FADV_DONTNEED) // backups must not displace the guests' cached data
	if err = cmp.Or(err, file.Close()); err == nil {
		err = dir.Rename(name+partial, name)
	}
	if err != nil {
		_ = dir.Remove(name + partial) // the next backup tries again
	}
	return err
}

// awaitStored waits until at most left packs are being stored.
func (w *packWriter) awaitStored(left int) (err error) {
	for len(w.storing) > left {
		s := w.storing[0]
		err = cmp.Or(err, <-s.done)
		w.storing, w.recycled = w.storing[1:], append(w.recycled, s.content[:0])
	}
	return err
}

// countLive returns how many bytes of each slot's pack the disk needs. It also moves tables out of retired packs.
func (w *packWriter) countLive() (live map[int]int64, err error) {
	live = map[int]int64{}
	for part := range w.tables {
		if w.tables[part] == 0 && part != w.currentPart {
			continue
		}
		if err := w.loadTable(part); err != nil {
			return nil, err
		}
		for k := range int64(clustersPerTable) {
			if [sumBytes]byte(w.current.sum(k)) == unknownSum {
				return nil, fmt.Errorf("the previous backup could not be read, so changes may be missing: %w", cmp.Or(w.damage, errInconsistent))
			}
			if ref := blobRef(w.current.entry(k)); ref != 0 {
				live[ref.slot()] += ref.length()
			}
		}
		w.dirty = w.dirty || w.retired[blobRef(w.tables[part]).slot()]
		if err := w.flushTable(); err != nil {
			return nil, err
		}
		if ref := blobRef(w.tables[part]); ref != 0 {
			live[ref.slot()] += ref.length()
		}
	}
	return live, nil
}

// sparse selects the inherited packs that are more than half unused, emptiest first. To spread the work, their data may
// exceed that of the backup's changes by only half a pack.
func (w *packWriter) sparse(live map[int]int64) map[int]bool {
	candidates := slices.DeleteFunc(w.packs(), func(p pack) bool {
		return p.run == w.run || live[int(p.slot)] == 0 || 2*live[int(p.slot)] >= int64(p.bytes)
	})
	slices.SortFunc(candidates, func(a, b pack) int {
		return cmp.Compare(live[int(a.slot)]*int64(b.bytes), live[int(b.slot)]*int64(a.bytes))
	})
	selected, budget := map[int]bool{}, w.ownBytes()+packBytes/2
	for _, p := range candidates {
		if budget -= live[int(p.slot)]; budget < 0 {
			break
		}
		selected[int(p.slot)] = true
	}
	return selected
}

// compact copies what the disk needs of some packs into this backup, so that they expire with the earlier backups.
func (w *packWriter) compact(slots map[int]bool) error {
	buf := make([]byte, moveBatch*ClusterBytes)
	for part := range w.tables {
		if w.tables[part] == 0 {
			continue
		}
		if err := w.loadTable(part); err != nil {
			return err
		}
		var moving []int64
		for k := range int64(clustersPerTable) {
			if ref := blobRef(w.current.entry(k)); ref != 0 && slots[ref.slot()] {
				moving = append(moving, k)
			}
		}
		w.dirty = w.dirty || slots[blobRef(w.tables[part]).slot()]
		for batch := range slices.Chunk(moving, moveBatch) {
			if err := w.move(batch, buf); err != nil {
				return err
			}
		}
	}
	return w.flushTable()
}

// move stores clusters of the current table again.
func (w *packWriter) move(batch []int64, buf []byte) error {
	reads := make([]blobRead, len(batch))
	for i, k := range batch {
		reads[i] = clusterRead(blobRef(w.current.entry(k)), [sumBytes]byte(w.current.sum(k)), buf[i*ClusterBytes:][:ClusterBytes])
	}
	var readers errgroup.Group
	for some := range slices.Chunk(reads, moveBatch/moveReaders) {
		readers.Go(func() error { return w.reader.read(some) })
	}
	if err := readers.Wait(); err != nil {
		return err
	}
	for i, k := range batch {
		w.blob = w.encodeBlob(w.blob, buf[i*ClusterBytes:][:ClusterBytes])
		ref, err := w.add(w.blob)
		if err != nil {
			return err
		}
		w.set(k, ref, [sumBytes]byte(w.current.sum(k)))
	}
	return nil
}

// finish makes the packs durable, and then the index. beforeIndex is called in between.
func (w *packWriter) finish(beforeIndex func() error) (err error) {
	defer func() {
		if IsDamage(err) { // so that the next attempt stores those packs' clusters again
			markSuspects(w.dir, w.Series, w.reader.damaged)
		}
	}()
	if err := w.flushTable(); err != nil {
		return err
	}
	live, err := w.countLive()
	if err != nil {
		return err
	}
	if slots := w.sparse(live); len(slots) > 0 {
		if err := w.compact(slots); err != nil {
			return err
		}
		if live, err = w.countLive(); err != nil {
			return err
		}
	}
	if err := cmp.Or(w.store(), w.awaitStored(0)); err != nil {
		return err
	}
	for slot := range w.slots {
		if live[slot] == 0 {
			w.slots[slot] = pack{}
		}
	}
	if err := cmp.Or(w.checkStored(), fsproxy.SyncDir(w.dir, w.Series+packsSuffix), fsproxy.SyncDir(w.dir, ".")); err != nil {
		return err
	}
	if err := beforeIndex(); err != nil {
		return err
	}
	content, err := w.encode(w.tables, w.sums)
	if err != nil {
		return err
	}
	file, err := w.keys.Current.Writer(w.file)
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	return cmp.Or(err, file.Close(), w.file.Sync())
}

// checkStored fails if a pack has disappeared during the backup.
func (w *packWriter) checkStored() error {
	stored, err := listFiles(w.dir, w.Series+packsSuffix)
	for _, p := range w.packs() {
		if err == nil && stored[p.name()] != int64(p.bytes) {
			err = errors.New(p.path(w.Series) + " was removed during the backup")
		}
	}
	return err
}

// removeLeftovers removes the packs of interrupted attempts at this backup. No other attempt may be able to succeed.
func (w *packWriter) removeLeftovers() {
	stored, _ := listFiles(w.dir, w.Series+packsSuffix) // they only take space, and pruning tries again
	for name := range stored {
		if p, is := parsePack(strings.TrimSuffix(name, partial)); is && int(p.number) == w.Number && p.run != w.run {
			_ = w.dir.Remove(w.Series + packsSuffix + "/" + name)
		}
	}
}

// describe sets what the index says about its backup.
func (w *packWriter) describe(at time.Time, disks int, descriptionJSON string) {
	w.Time, w.Disks, w.Description = at, disks, descriptionJSON
}
