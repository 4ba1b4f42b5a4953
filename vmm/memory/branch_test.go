package memory

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func setOf(r *RAM, pages ...int) *PageSet {
	s := NewPageSet(r.Pages())
	for _, p := range pages {
		s.Add(p/64, 1<<(p%64))
	}
	return s
}

// Whatever a branch and its image are given in turn, neither sees the other's writes, and a rewind leaves nothing of the branch's.
func TestABranchAndItsImage(t *testing.T) {
	const pages, used = 256, 32
	r, chance := newRAM(t, pages*PageSize), rand.New(rand.NewPCG(1, 0))
	image := make([]byte, pages*PageSize)
	scribble := func(views ...[]byte) (written []int) {
		for range chance.IntN(6) {
			p, at, b := chance.IntN(used), chance.IntN(PageSize), byte(1+chance.IntN(255))
			for _, v := range views {
				v[p*PageSize+at] = b
			}
			written = append(written, p)
		}
		return written
	}
	must(t, r.SplitImage())
	for round := range 300 {
		if round%20 == 0 {
			must(t, r.Branch())
		}
		run := bytes.Clone(image)
		written := setOf(r, scribble(run, r.Bytes())...)
		must(t, r.Discard(uint64(chance.IntN(used))*PageSize, PageSize)) // a balloon
		if !bytes.Equal(r.ImageBytes(), image) || !bytes.Equal(r.Bytes(), run) {
			t.Fatalf("round %d: the branch has changed the image, or lacks its own writes", round)
		}
		if round%20 == 19 {
			must(t, r.Merge(written), r.Unbranch())
			image = run
			scribble(image, r.Bytes())
		} else {
			gone := chance.IntN(used)
			must(t, r.Image().DiscardPages(gone, 1))
			clear(image[gone*PageSize : (gone+1)*PageSize])
			must(t, r.Rewind(written, setOf(r, append(scribble(image, r.ImageBytes()), gone)...)))
		}
		if !bytes.Equal(r.ImageBytes(), image) || !bytes.Equal(r.Bytes(), image) {
			t.Fatalf("round %d: the two views are not the image", round)
		}
	}
}

// KVM may have a page copied that the guest never writes. It is in no log, and must follow the image all the same.
func TestAnUntrackedCopyFollowsTheImage(t *testing.T) {
	r := newRAM(t, 1<<20)
	must(t, r.SplitImage(), r.Branch())
	r.Page(3)[0] = 0
	r.Image().Page(3)[0] = 1
	if must(t, r.Rewind(setOf(r), setOf(r, 3))); r.Page(3)[0] != 1 {
		t.Error("the guest has its old page")
	}
}

func TestABranchKeepsFewCopies(t *testing.T) {
	r := newRAM(t, 2*maxCopies*PageSize)
	must(t, r.SplitImage(), r.Branch())
	written := setOf(r)
	for p := range maxCopies + 1 {
		r.Page(p)[0] = 1
		written.Add(p/64, 1<<(p%64))
	}
	must(t, r.Rewind(written, setOf(r)))
	// A page that has no copy shows the image at once.
	if r.Image().Page(7)[1] = 2; r.Page(7)[0] != 0 || r.Page(7)[1] != 2 {
		t.Errorf("the page begins with %v", r.Page(7)[:2])
	}
}

func TestAPageThatIsReplacedUnderABranch(t *testing.T) {
	r := newRAM(t, 1<<20)
	must(t, r.SplitImage(), r.Branch(), r.Image().Replace(5, bytes.Repeat([]byte{7}, PageSize)))
	if r.Page(5)[0] = 1; r.Image().Page(5)[0] != 7 {
		t.Error("the branch writes to the fresh page of the image")
	}
	if err := r.Rewind(setOf(r, 5), setOf(r)); !errors.Is(err, ErrPriorDamage) {
		t.Errorf("a rewind to an image that the file does not hold: %v", err)
	}
	must(t, r.Unbranch())
	if r.Page(5)[1] = 2; !bytes.Equal(r.Image().Page(5)[:3], []byte{7, 2, 7}) {
		t.Errorf("after the branch the image has %v", r.Image().Page(5)[:3])
	}
	if err := r.Branch(); !errors.Is(err, ErrPriorDamage) {
		t.Errorf("another branch: %v", err)
	}
}
