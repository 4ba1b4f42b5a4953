package shim

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
)

// Volume is a directory of a mounted file system that stands for all disks of one host: it has its own tape and loses
// power independently. What a loss of power, or a killed process, has left is another Volume. The old one's open files
// become unusable, so a process that still has them can neither write nor keep a lock.
type Volume struct {
	fs   *FS
	path string
	name string
	root uint64
	off  atomic.Bool
	fail atomic.Int32 // the error that changes fail with; 0: they succeed
	full atomic.Bool

	// Guarded by the FS's mutex.
	tape Tape
	left int // operations after which the power goes; 0: it stays
}

// NewVolume makes an empty one in the file system that is mounted at dir.
func (f *FS) NewVolume(dir string) *Volume {
	f.mu.Lock()
	defer f.mu.Unlock()
	v := f.volume(dir)
	v.root = f.put(v, &node{names: map[string]uint64{}})
	f.nodes[rootNode].names[v.name] = v.root
	return v
}

// volume makes one without a root; the lock is held.
func (f *FS) volume(dir string) *Volume {
	f.volumes++
	name := fmt.Sprint("volume", f.volumes)
	return &Volume{fs: f, path: filepath.Join(dir, name), name: name}
}

// put adds a node to a volume; the lock is held.
func (f *FS) put(v *Volume, n *node) (id uint64) {
	id = f.next
	f.next++
	if n.vol = v; n.ino == 0 {
		n.ino = id
	}
	f.nodes[id] = n
	return id
}

// Path is where the volume is mounted.
func (v *Volume) Path() string { return v.path }

// CutAfter has the power go right after so many more operations that change something, or make it durable.
func (v *Volume) CutAfter(operations int) {
	v.fs.mu.Lock()
	defer v.fs.mu.Unlock()
	v.left = operations
}

// Cut takes the power away now.
func (v *Volume) Cut() { v.off.Store(true) }

// Break has everything fail that changes something, or makes it durable; 0 ends that.
func (v *Volume) Break(errno syscall.Errno) { v.fail.Store(int32(errno)) }

// Fill takes all free space away, or gives it back, as FS.Fill does.
func (v *Volume) Fill(full bool) { v.full.Store(full) }

// Broken reports whether Break is in effect.
func (v *Volume) Broken() bool { return v.fail.Load() != 0 }

// Off reports whether the power is lost.
func (v *Volume) Off() bool { return v.off.Load() }

// Operations is how many have been recorded, and a description of the last ones.
func (v *Volume) Operations(last int) (n int, story string) {
	v.fs.mu.Lock()
	defer v.fs.mu.Unlock()
	return len(v.tape), v.tape.Story(len(v.tape)-last, len(v.tape))
}

// did records an operation; the lock is held.
func (v *Volume) did(o Op) {
	v.tape = append(v.tape, o)
	if v.left > 0 {
		if v.left--; v.left == 0 {
			v.off.Store(true)
		}
	}
}

// Survivor is what is left on the disks after a loss of power.
func (v *Volume) Survivor(loss Loss) *Image {
	v.fs.mu.Lock()
	defer v.fs.mu.Unlock()
	return v.survivor(loss)
}

func (v *Volume) survivor(loss Loss) *Image {
	img := v.tape.After(len(v.tape), loss)
	img.root = v.root
	return img
}

// Lose takes the power away and returns what is left, durably.
func (v *Volume) Lose(loss Loss) *Volume {
	v.off.Store(true)
	f := v.fs
	f.mu.Lock()
	defer f.mu.Unlock()
	img := v.survivor(loss)
	next := f.volume(filepath.Dir(v.path))
	next.Fill(v.full.Load())
	next.root = f.revive(next, img, v.root)
	f.nodes[rootNode].names[next.name] = next.root
	f.drop(v)
	return next
}

// revive puts what an image holds under a node into a new volume; the lock is held.
func (f *FS) revive(next *Volume, img *Image, at uint64) (id uint64) {
	was := f.nodes[at]
	if c, ok := img.files[at]; ok {
		n := &node{name: was.name, body: *c, ino: was.ino, allocated: was.allocated}
		id = f.put(next, n)
		next.tape = append(next.tape, Op{Kind: Resize, Node: id, Name: n.name, Len: c.size})
		for _, i := range c.data() {
			next.tape = append(next.tape, Op{Kind: Write, Node: id, Name: n.name, Off: i * page, Data: slices.Clone(c.pages[i][:min(page, c.size-i*page)])})
		}
		next.tape = append(next.tape, Op{Kind: Sync, Node: id, Name: n.name})
		return id
	}
	n := &node{name: was.name, names: map[string]uint64{}, ino: was.ino}
	id = f.put(next, n)
	for _, name := range slices.Sorted(maps.Keys(img.names[at])) {
		child := f.revive(next, img, img.names[at][name])
		kind := Create
		if n.names[name] = child; f.nodes[child].names != nil {
			kind = Mkdir
		}
		f.nodes[child].name = name
		next.tape = append(next.tape, Op{Kind: kind, Node: child, Dir: id, Name: name})
	}
	next.tape = append(next.tape, Op{Kind: SyncDir, Node: id})
	return id
}

// Leave is the end of all processes that have files open here. The kernel has all that they did; what was not made durable
// still is not.
func (v *Volume) Leave() *Volume {
	v.off.Store(true)
	f := v.fs
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.volume(filepath.Dir(v.path))
	next.Fill(v.full.Load())
	now := map[uint64]uint64{}
	for _, id := range v.nodes() {
		n := *f.nodes[id] // the old one is no longer written
		now[id] = f.put(next, &n)
	}
	for _, id := range now {
		if n := f.nodes[id]; n.names != nil {
			names := make(map[string]uint64, len(n.names))
			for name, child := range n.names {
				names[name] = now[child]
			}
			n.names = names
		}
	}
	next.root = now[v.root]
	next.tape = slices.Clone(v.tape)
	for i := range next.tape {
		o := &next.tape[i]
		o.Node, o.Dir, o.NewDir, o.Back = now[o.Node], now[o.Dir], now[o.NewDir], now[o.Back]
	}
	f.nodes[rootNode].names[next.name] = next.root
	f.drop(v)
	return next
}

// nodes are the volume's, in the order of their making; the lock is held.
func (v *Volume) nodes() (all []uint64) {
	for id, n := range v.fs.nodes {
		if n.vol == v {
			all = append(all, id)
		}
	}
	slices.Sort(all)
	return all
}

// Remove forgets all that is on the volume.
func (v *Volume) Remove() {
	v.off.Store(true)
	v.fs.mu.Lock()
	defer v.fs.mu.Unlock()
	v.fs.drop(v)
}

// drop forgets a volume's nodes; the lock is held.
func (f *FS) drop(v *Volume) {
	for _, id := range v.nodes() {
		delete(f.nodes, id)
	}
	delete(f.nodes[rootNode].names, v.name)
	v.tape = nil
}
